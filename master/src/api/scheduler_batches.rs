//! Several calls of a scheduler in one request, which saves a round trip for each.

use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{Method, StatusCode};
use meros_master_core::{Answer, Call, Input, SchedulerCall};
use meros_master_term::request::Request;
use meros_master_term::respond::{self, Rejection};
use meros_proto::ids::FrameworkId;
use meros_proto::recordio;
use meros_proto::v1::scheduler as v1;
use meros_proto::wire::Encoding;
use warp::reply::Response;

use crate::api::Api;
use crate::api::calls::{self, CheckedCall};
use crate::api::scheduler::{STREAM_ID, check, forward, read};

/// Enough for three ids of the greatest length.
const ACKNOWLEDGEMENT_BYTES_MAX: usize = 4_096;
const CALL_BYTES_MAX: usize = 1 << 20;

/// `None` if the request is no batch.
pub(super) async fn answer(
    api: &Api,
    request: &mut Request,
) -> Option<Result<Response, Rejection>> {
    let kind = request.headers.get(CONTENT_TYPE).filter(|_| request.method == Method::POST)?;
    let kind = kind.to_str().ok()?;
    let (kind, encoding) =
        kind.strip_suffix("+json").map_or((kind, Encoding::Protobuf), |it| (it, Encoding::Json));
    match kind {
        recordio::ACKNOWLEDGEMENTS_TYPE => {
            Some(Box::pin(acknowledge_all(api, request, encoding)).await)
        }
        recordio::CALLS_TYPE => Some(Box::pin(take_all(api, request, encoding)).await),
        _ => None,
    }
}

/// Handles several acknowledgements in order, up to the first that the core refuses.
async fn acknowledge_all(
    api: &Api,
    request: &mut Request,
    encoding: Encoding,
) -> Result<Response, Rejection> {
    let (invalid, mut all) = (|| invalid("ACKNOWLEDGE"), Vec::new());
    for record in
        split(&request.take_body().await?, ACKNOWLEDGEMENT_BYTES_MAX).ok_or_else(invalid)?
    {
        let (call, _permit) = read::<v1::Call>(encoding, &record)?;
        match calls::check(call, &request.caller, &|_| false) {
            Ok(CheckedCall::Other {
                framework,
                call: call @ SchedulerCall::Acknowledge { .. },
            }) => all.push((framework, call)),
            _ => return Err(invalid()),
        }
    }
    for (framework, call) in all {
        let response = forward(api, request, &framework, call).await;
        if !response.status().is_success() {
            return Ok(response);
        }
    }
    Ok(respond::empty(StatusCode::ACCEPTED))
}

/// Queues all calls before it waits for an answer. The core refuses these kinds only for their
/// subscription, so it takes none after one that it has refused.
async fn take_all(
    api: &Api,
    request: &mut Request,
    encoding: Encoding,
) -> Result<Response, Rejection> {
    use SchedulerCall::{Accept, Decline, Kill};
    let (invalid, mut all) = (|| invalid("ACCEPT, DECLINE or KILL"), Vec::new());
    let records = split(&request.take_body().await?, CALL_BYTES_MAX).ok_or_else(invalid)?;
    let mut first = None;
    for record in records {
        match check(api, request, encoding, &record).await? {
            (
                CheckedCall::Other {
                    framework,
                    call: call @ (Accept { .. } | Decline { .. } | Kill { .. }),
                },
                _,
                permit,
            ) if *first.get_or_insert_with(|| framework.clone()) == framework => {
                all.push((call, permit));
            }
            _ => return Err(invalid()),
        }
    }
    let framework = first.and_then(|it| FrameworkId::parse(&it).ok()).ok_or_else(invalid)?;
    let stream_id = request.headers.get(STREAM_ID).and_then(|it| it.to_str().ok());
    let queued = Vec::from_iter(all.into_iter().map_while(|(call, permit)| {
        let (caller, framework, stream_id) =
            (request.caller.clone(), framework.clone(), stream_id.map(str::to_owned));
        let is_urgent = matches!(call, Kill { .. });
        let input = |to| {
            Input::Call(Box::new(Call { caller, reply: Some(to), framework, stream_id, call }))
        };
        Some((api.queue(is_urgent, input).ok()?, permit))
    }));
    let mut taken = 0;
    for (answer, _permit) in queued {
        taken += usize::from(matches!(answer.await, Ok(Answer::Accepted)));
    }
    Ok(respond::text(StatusCode::ACCEPTED, taken.to_string()))
}

fn split(body: &[u8], record_bytes_max: usize) -> Option<Vec<Bytes>> {
    let (mut records, mut all) = (recordio::Decoder::new(record_bytes_max), Vec::new());
    records.push(body);
    while let Some(record) = records.next().ok()? {
        all.push((all.len() < recordio::ACKNOWLEDGEMENTS_MAX).then_some(record)?);
    }
    records.finish().ok().map(|()| all)
}

fn invalid(kinds: &str) -> Rejection {
    let message = format!(
        "Expecting up to {} valid {kinds} calls in RecordIO",
        recordio::ACKNOWLEDGEMENTS_MAX
    );
    Rejection::new(StatusCode::BAD_REQUEST, message)
}
