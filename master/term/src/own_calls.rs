//! Requests that the leader sends to other roles in its own name.

use http::header;
use meros_access::Subject;
use meros_runtime::client::role::{self, Answer, RoleError};

use crate::directory::Route;
use crate::term::Term;

/// Sends GET to a framework, with the rights of `subject`. `None`: there is no such framework.
pub fn ask_as(
    term: &Term,
    subject: Subject,
    name: &str,
    path: &str,
) -> Option<impl Future<Output = Result<Answer, RoleError>> + use<>> {
    let Route { peer, address, audience } = term.directory.framework(name)?;
    let mut sent = http::Request::get(path).body(role::whole("")).ok()?;
    let assertion = term.guard.assertion(audience, &subject.into_caller(None));
    sent.headers_mut()
        .extend(assertion.and_then(|it| Some((header::AUTHORIZATION, it.try_into().ok()?))));
    Some(term.roles.send(&peer, &address, sent))
}

/// Sends an agent an order, with all rights.
pub async fn post_to_agent(
    term: &Term,
    id: &str,
    path: &str,
    body: String,
) -> Result<Answer, String> {
    let Route { peer, address, audience } = term.directory.agent(term, id).await?;
    let mut sent = http::Request::post(path);
    let master = Subject::key_holder().into_caller(None);
    if let Some(assertion) = term.guard.assertion(audience, &master) {
        sent = sent.header(header::AUTHORIZATION, assertion);
    }
    let sent = sent.body(role::whole(body)).map_err(|it| it.to_string())?;
    term.roles.send(&peer, &address, sent).await.map_err(|it| it.to_string())
}
