//! What the periodic jobs for sandboxes have in common.

use std::thread;

use meros_agent_core::Input;
use meros_agent_core::input::Reply;
use meros_agent_core::view::View;
use meros_proto::caller::Caller;
use tokio::sync::oneshot;

use crate::mailbox::Mailbox;

/// Removal recurses as deep as a container has nested its directories.
const STACK_BYTES: usize = 256 << 20;

/// Runs work that may take long on a thread that the agent doesn't wait for when it stops.
pub async fn aside<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    let (done, outcome) = oneshot::channel();
    let thread = thread::Builder::new().name(name.to_owned()).stack_size(STACK_BYTES);
    thread.spawn(move || drop(done.send(work()))).ok()?;
    outcome.await.ok()
}

/// The agent's state. `None`: it stops.
pub async fn view(inbox: &Mailbox) -> Option<View> {
    let (sender, receiver) = oneshot::channel();
    let reply = Reply::new(move |view: View| drop(sender.send(view)));
    inbox.send(Input::View { caller: Caller::default(), reply }).await.ok()?;
    receiver.await.ok()
}
