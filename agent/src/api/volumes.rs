//! `/sessions/volume-*`: sessions for `meros volume export` and `import`.
//!
//! The caller needs the rights to change the volume, and to run a command as root in a task of its namespace.

use http::StatusCode;
use meros_agent_storage::volumes::{Way, granted_namespace};
use meros_plugin_api::authz::{Action, Object};
use meros_volumes::Reference;
use tracing::info;

use super::answer::{invalid, lacks};
use super::sessions::output_encoding;
use super::transfers::{ROOT, required, session_id};
use super::{Answer, Api, Request};

/// Stands for a container in the ids of these sessions.
const PARENT: &str = "volumes";

impl Api {
    pub(super) async fn copy_volume(
        &self,
        kind: &str,
        request: &Request,
    ) -> Result<Answer, Answer> {
        let (access, id) = self.access(request, Some(&session_id(request)?.to_proto()))?;
        let volumes = self.volumes.as_ref().ok_or_else(|| invalid("This agent has no volumes"))?;
        if id.parent().is_none_or(|it| it.as_str() != PARENT) {
            return Err(invalid(format!("'id' must be {PARENT}.NAME")));
        }
        let name = required(request, "name")?;
        let copy = request.query.filled("copy").filter(|_| kind == "volume-out");
        let grant = copy.is_none().then(|| required(request, "grant")).transpose()?;
        let reference = Reference::parse(name, grant.map(|it| ("grant", it))).map_err(invalid)?;
        // A claim fails unless the grant is for this namespace, and a copy's record has its own.
        let namespace = match copy {
            Some(_) => required(request, "namespace")?,
            None => granted_namespace(&reference).ok_or_else(|| invalid("'grant' is none"))?,
        };
        let stored = Object::Stored { kind: "volume", namespace: Some(namespace), name };
        if !self.may(request, Action::UpdateObject, &stored) {
            return Err(lacks(Action::UpdateObject, "export or import this volume"));
        }
        for action in [Action::ExecInContainer, Action::ExecAsUser] {
            self.permit(request, action, ROOT, Some(namespace))?;
        }
        let (media_type, encoding) = output_encoding(request)?;
        let open = self.reserve(request, id, (ROOT, Some(namespace)), true)?;
        info!(namespace, name, principal = ?request.caller.principal, kind, "copy a volume");
        let first_id = access.userns_remap.filter(|_| !request.query.flag("host_owners", false));
        let way = if kind == "volume-in" { Way::In(first_id.unwrap_or(0)) } else { Way::Out };
        let session = match copy {
            Some(id) => volumes.export_copy((namespace.to_owned(), name.to_owned()), id).await,
            None => volumes.copy(namespace, reference.clone(), way, self).await,
        };
        let session = session
            .map_err(|why| Answer::text(StatusCode::CONFLICT, format!("volume '{name}': {why}")))?;
        let records = open.serve(session, false, encoding).await;
        Ok(Answer::events(media_type, records).with("message-content-type", encoding.media_type()))
    }
}
