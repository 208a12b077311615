//! What the HTTP API knows about open scheduler streams, by stream ID, to avoid asking the core.
//!
//! Whether the scheduler may run tasks as its framework's user is checked on SUBSCRIBE and stored
//! here: a later call with a task that names no user doesn't contain it.
//!
//! Acknowledgements are as frequent as status updates and the answer hardly ever depends on the
//! core, so they are answered at once if the scheduler is subscribed here. Otherwise each would
//! wake a thread, and a scheduler's pipelined acknowledgements would be handled one by one.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard};

use http::HeaderValue;
use meros_master_core::StreamRef;
use meros_proto::caller::Caller;
use meros_proto::ids::FrameworkId;
use meros_runtime::sync::lock;

#[derive(Debug, Clone, Default)]
pub(crate) struct Subscriptions(Arc<Mutex<HashMap<String, Subscription>>>);

#[derive(Debug)]
struct Subscription {
    stream: StreamRef,
    principal: Option<String>,
    /// Whether it may run tasks as its framework's user.
    may_run: bool,
    /// Set once the framework is subscribed.
    framework: Option<FrameworkId>,
}

/// Removes the stream when dropped.
#[derive(Debug)]
pub(crate) struct Open {
    all: Subscriptions,
    id: String,
}

impl Subscriptions {
    pub(crate) fn open(
        &self,
        id: String,
        stream: StreamRef,
        caller: &Caller,
        may_run: bool,
    ) -> Open {
        let principal = caller.principal.clone();
        self.lock()
            .insert(id.clone(), Subscription { stream, principal, may_run, framework: None });
        Open { all: self.clone(), id }
    }

    /// Whether the stream's scheduler may not run tasks as its framework's user. False without a
    /// stream ID, since such a call fails anyway.
    pub(crate) fn may_not_run_tasks(&self, id: Option<&HeaderValue>) -> bool {
        let all = self.lock();
        find(&all, id).is_some_and(|subscription| !subscription.may_run)
    }

    /// Whether any framework is subscribed through the stream, with the caller's principal.
    pub(crate) fn is_subscribed(&self, id: Option<&HeaderValue>, caller: &Caller) -> bool {
        find(&self.lock(), id)
            .is_some_and(|it| it.framework.is_some() && it.principal == caller.principal)
    }

    /// Returns the stream of a call if the framework is subscribed through it with the same
    /// principal.
    pub(crate) fn subscribed(
        &self,
        id: Option<&HeaderValue>,
        framework: &FrameworkId,
        caller: &Caller,
    ) -> Option<StreamRef> {
        let all = self.lock();
        let subscription = find(&all, id)?;
        let is_its = subscription.framework.as_ref() == Some(framework);
        (is_its && subscription.principal == caller.principal).then_some(subscription.stream)
    }

    /// Valid after a panic: each change is one operation.
    fn lock(&self) -> MutexGuard<'_, HashMap<String, Subscription>> {
        lock(&self.0)
    }
}

fn find<'a>(
    all: &'a HashMap<String, Subscription>,
    id: Option<&HeaderValue>,
) -> Option<&'a Subscription> {
    all.get(id?.to_str().ok()?)
}

impl Open {
    pub(crate) fn subscribed(&self, framework: FrameworkId) {
        if let Some(subscription) = self.all.lock().get_mut(&self.id) {
            subscription.framework = Some(framework);
        }
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        self.all.lock().remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subscription_exists_as_long_as_its_stream() {
        let subscriptions = Subscriptions::default();
        let (own, other) = (HeaderValue::from_static("a"), HeaderValue::from_static("b"));
        let open = subscriptions.open("a".to_owned(), StreamRef(1), &Caller::default(), false);
        assert!(subscriptions.may_not_run_tasks(Some(&own)));
        assert!(
            !subscriptions.may_not_run_tasks(Some(&other))
                && !subscriptions.may_not_run_tasks(None)
        );
        drop(open);
        assert!(!subscriptions.may_not_run_tasks(Some(&own)));
    }

    #[test]
    fn only_the_subscribed_framework_and_principal_match() {
        let framework = |id| FrameworkId::parse(id).expect("an id");
        let caller = |principal: Option<&str>| Caller {
            principal: principal.map(str::to_owned),
            ..Caller::default()
        };
        let id = HeaderValue::from_static("a");
        let subscriptions = Subscriptions::default();
        let open = subscriptions.open("a".to_owned(), StreamRef(7), &caller(Some("ops")), true);
        let ask = |id: Option<&HeaderValue>, of, principal| {
            subscriptions.subscribed(id, &framework(of), &caller(principal))
        };
        assert_eq!(ask(Some(&id), "f", Some("ops")), None, "it isn't subscribed yet");
        open.subscribed(framework("f"));
        assert_eq!(ask(Some(&id), "f", Some("ops")), Some(StreamRef(7)));
        assert_eq!(ask(Some(&id), "g", Some("ops")), None);
        assert_eq!(ask(Some(&id), "f", Some("dev")), None);
        assert_eq!(ask(Some(&id), "f", None), None);
        assert_eq!(ask(None, "f", Some("ops")), None);
    }
}
