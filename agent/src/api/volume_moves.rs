//! `/volumes/incoming`: another agent sends a volume. Its ticket is its only credential.

use std::future::ready;

use futures_util::StreamExt;
use http::{Method, StatusCode};
use meros_agent_storage::volumes::{MOVE_MEDIA_TYPE, TICKET_HEADER};
use meros_link::volumes::{Ticket, Volume};

use super::answer::invalid;
use super::sessions::RECORDIO;
use super::transfers::required;
use super::{Answer, Api, Request};

impl Api {
    pub(super) async fn receive_volume(&self, request: &Request) -> Result<Answer, Answer> {
        let refusal = |why: String| Answer::text(StatusCode::UNAUTHORIZED, why);
        let secret =
            request.header(TICKET_HEADER).filter(|it| meros_volumes::check_name(it).is_ok());
        let secret = secret.ok_or_else(|| refusal("It needs the ticket of a move".to_owned()))?;
        let volumes = self.volumes.as_ref().ok_or_else(|| invalid("This agent has no volumes"))?;
        let body = request.records.as_ref().filter(|_| request.method == Method::POST);
        let body = body.ok_or_else(|| invalid(format!("Expecting a POST of {MOVE_MEDIA_TYPE}")))?;
        let [id, namespace, name] = ["copy", "namespace", "name"].map(|key| {
            let value = required(request, key)?;
            meros_volumes::check_name(value).map(|()| value.to_owned()).map_err(invalid)
        });
        let copy = Volume { id: id?, namespace: namespace?, name: name?, ..Volume::default() };
        let ticket = Ticket { agent: None, copy: Some(copy), secret: secret.to_owned() };
        let pieces = body.take_chunks().await.scan((), |(), piece| ready(piece.ok()));
        Ok(Answer::events(
            RECORDIO,
            volumes.receive(ticket, pieces.boxed()).await.map_err(refusal)?,
        ))
    }
}
