//! `POST /api/v1/scheduler`: calls of schedulers, and the event stream that SUBSCRIBE opens.
//!
//! The checks run in Mesos's order, because clients tell failures apart by status: first the
//! request and the call here, then the subscription in the core, which answers each call.

use std::sync::Arc;

use http::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use http::{Method, StatusCode};
use meros_master_core::{
    Answer, Call, ExtensionCall, FetchRequest, Input, Refusal, SchedulerCall, Subscribe,
};
use meros_master_term::request::Request;
use meros_master_term::respond::{self, Rejection};
use meros_plugin_api::authz::{Action, Object};
use meros_proto::bulk::Shaped;
use meros_proto::caller::Caller;
use meros_proto::ids::{FrameworkId, StreamId};
use meros_proto::resources::Role;
use meros_proto::subscription;
use meros_proto::v1::ContainerInfo;
use meros_proto::v1::scheduler as v1;
use meros_proto::wire::{Encoding, Wire};
use meros_runtime::http::media::{self, ContentType};
use meros_runtime::http::{Allowance, CallError, MemoryPermit, decode_call_within};
use meros_services::readiness::{self, Report};
use warp::reply::{Reply, Response};

use crate::api::calls::{self, CheckedCall};
use crate::api::{Api, extension_json, framework_spec, scheduler_batches, scheduler_stream};

/// Identifies the event stream that a call belongs to.
pub(super) const STREAM_ID: HeaderName = HeaderName::from_static("mesos-stream-id");

pub(crate) async fn answer(api: &Arc<Api>, mut request: Request) -> Response {
    if let Some(answer) = scheduler_batches::answer(api, &mut request).await {
        return answer.unwrap_or_else(Rejection::into_response);
    }
    let (checked, report, _room) = match receive(api, &mut request).await {
        Ok(received) => received,
        Err(rejection) => return rejection.into_response(),
    };
    match checked {
        CheckedCall::Subscribe { framework, subscribe } => {
            match open_stream(api, request, framework, *subscribe) {
                Ok(response) => response,
                Err(rejection) => rejection.into_response(),
            }
        }
        CheckedCall::UpdateFramework { framework, update } => {
            let framework_spec = framework_spec::updated(api, &request.caller, &update);
            let call = SchedulerCall::UpdateFramework { framework: framework_spec.map(Box::new) };
            forward(api, &request, &framework, call).await
        }
        CheckedCall::Other {
            framework,
            call: call @ (SchedulerCall::Request | SchedulerCall::Extension(_)),
        } if !report.is_empty() => {
            // The core checks that the caller is this framework's scheduler.
            let response = forward(api, &request, &framework, call).await;
            if let (true, Ok(framework)) =
                (response.status().is_success(), FrameworkId::parse(&framework))
            {
                api.readiness.send(framework, report).await;
            }
            response
        }
        CheckedCall::Other { framework, call } => forward(api, &request, &framework, call).await,
    }
}

/// Checks 5 to 10: the request, the call in it, and the report of readiness that a REQUEST may
/// carry. The permit accounts for the call's memory.
async fn receive(
    api: &Api,
    request: &mut Request,
) -> Result<(CheckedCall, Report, MemoryPermit), Rejection> {
    if request.method != Method::POST {
        return Err(Rejection::method("POST", &request.method));
    }
    let encoding = encoding(&request.headers)?;
    if request.path.ends_with(extension_json::PATH_END) {
        let body = request.take_body_up_to(meros_proto::extension::CALL_BYTES_MAX).await?;
        return check(api, request, Encoding::Protobuf, &extension_json::request_of(&body)?).await;
    }
    let body = request.take_body().await?;
    check(api, request, encoding, &body).await
}

/// The checks of one call in `request`.
pub(super) async fn check(
    api: &Api,
    request: &Request,
    encoding: Encoding,
    body: &[u8],
) -> Result<(CheckedCall, Report, MemoryPermit), Rejection> {
    let is_subscribed =
        api.subscriptions.is_subscribed(request.headers.get(STREAM_ID), &request.caller);
    let allowance = if is_subscribed { Allowance::Launches } else { Allowance::Ordinary };
    let (call, permit) = read_within::<v1::Call>(allowance, encoding, body)?;
    super::call_limits::scheduler(&call)?;
    let report = call.request.as_ref().map(readiness::from_request).unwrap_or_default();
    let answers_with_stream =
        matches!(call.r#type(), v1::call::Type::Subscribe | v1::call::Type::ReconcileOperations);
    api.namespaces.flush().await;
    let refusals = match &call.accept {
        Some(accept) => api.secrets.check_launches(accept).await,
        None => Default::default(),
    };
    let may_not_run_tasks = api.subscriptions.may_not_run_tasks(request.headers.get(STREAM_ID));
    let may_run = |user: Option<&str>| match user {
        Some(user) => may_run_as(api, &request.caller, user),
        None => !may_not_run_tasks,
    };
    let mut checked = calls::check(call, &request.caller, &may_run).map_err(|error| {
        let message = format!("Failed to validate scheduler::Call: {error}");
        Rejection::new(StatusCode::BAD_REQUEST, message)
    })?;
    if let CheckedCall::Other { call: SchedulerCall::Accept { operations, .. }, .. } = &mut checked
    {
        super::authorize::reject_unauthorized(&api.guard, &request.caller, operations);
        meros_master_secrets::refuse(&refusals, operations);
    }
    if let CheckedCall::Other { call: SchedulerCall::Extension(call), .. } = &mut checked
        && let ExtensionCall::Fetch(fetch) = &mut **call
    {
        check_fetch(api, request, fetch).await?;
    }
    if answers_with_stream && media::accepted(&request.headers).is_none() {
        let message = "Expecting 'Accept' to allow application/json or application/x-protobuf";
        return Err(Rejection::new(StatusCode::NOT_ACCEPTABLE, message));
    }
    Ok((checked, report, permit))
}

/// Finds the role of a request to fetch ahead, and prepares its grants.
async fn check_fetch(
    api: &Api,
    request: &Request,
    fetch: &mut FetchRequest,
) -> Result<(), Rejection> {
    // Only its framework marks a request as confined.
    if api.guard.is_confined(&request.caller) {
        fetch.refusal = Some("A namespace's framework can't fetch ahead".to_owned());
        return Ok(());
    }
    let (allowance, encoding) = (Allowance::Ordinary, Encoding::Protobuf);
    let (command, _) = read_within(allowance, encoding, &fetch.fetch.command_info)?;
    fetch.role = meros_secrets::fetches::role_of(&command).and_then(|it| Role::parse(it).ok());
    if fetch.role.is_some() {
        // Adding the grants decodes it without a limit.
        read_within::<ContainerInfo>(allowance, encoding, &fetch.fetch.container_info)?;
        if let Err(error) = api.secrets.prepare_grants().await {
            fetch.refusal = Some(format!("Cannot look up secrets: {error}"));
        }
    }
    Ok(())
}

/// Decodes a call.
///
/// # Errors
/// 400 when it is malformed, 503 when calls in progress use too much memory.
pub(crate) fn read<T: Wire + Shaped>(
    encoding: Encoding,
    body: &[u8],
) -> Result<(T, MemoryPermit), Rejection> {
    read_within(Allowance::Ordinary, encoding, body)
}

fn read_within<T: Wire + Shaped>(
    allowance: Allowance,
    encoding: Encoding,
    body: &[u8],
) -> Result<(T, MemoryPermit), Rejection> {
    decode_call_within(allowance, encoding, body).map_err(|error| match error {
        CallError::Busy => Rejection::new(StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
        CallError::Unreadable(error) => {
            Rejection::new(StatusCode::BAD_REQUEST, media::unparsable(encoding, &error))
        }
    })
}

/// The encoding of a request's body.
///
/// # Errors
/// 400 without `Content-Type`, 415 when it isn't one of the v1 API's.
pub(crate) fn encoding(headers: &HeaderMap) -> Result<Encoding, Rejection> {
    match media::content_type(headers) {
        ContentType::Known(encoding) => Ok(encoding),
        ContentType::Absent => {
            Err(Rejection::new(StatusCode::BAD_REQUEST, "Expecting 'Content-Type' to be present"))
        }
        ContentType::Other => Err(Rejection::new(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            "Expecting 'Content-Type' of application/json or application/x-protobuf",
        )),
    }
}

fn may_run_as(api: &Api, caller: &Caller, user: &str) -> bool {
    api.guard.permits(caller, Action::RunTask, Object::User(user))
}

/// Check 11, then opens the stream. Errors in the framework's description are sent as an event.
fn open_stream(
    api: &Arc<Api>,
    request: Request,
    framework: Option<String>,
    subscribe: v1::call::Subscribe,
) -> Result<Response, Rejection> {
    if request.headers.contains_key(STREAM_ID) {
        let message = "Subscribe calls should not include the 'Mesos-Stream-Id' header";
        return Err(Rejection::new(StatusCode::BAD_REQUEST, message));
    }
    let encoding = media::accepted(&request.headers).expect("an unusable Accept was refused");
    let stream_id = uuid::Uuid::new_v4().to_string();
    let (framework_id, spec) =
        framework_spec::subscribed(api, &request.caller, framework, &subscribe);
    let may_run = spec.as_ref().is_ok_and(|spec| may_run_as(api, &request.caller, &spec.user));
    if let (Ok(_), Some(framework)) = (&spec, &subscribe.framework_info) {
        api.directory.subscribed(framework, &request);
    }
    let (stream, outgoing) = api.connections.open_stream();
    let open = api.subscriptions.open(stream_id.clone(), stream, &request.caller, may_run);
    let attempt = request.headers.get(subscription::HEADER).and_then(|it| it.to_str().ok());
    let input = Input::Subscribe(Box::new(Subscribe {
        caller: request.caller.clone(),
        may_claim: meros_access::Subject::of(&request.caller)
            .is_some_and(|it| it.holds(meros_objects::Policy::SystemFramework)),
        stream,
        stream_id: StreamId::parse(&stream_id).expect("a UUID breaks no rule for ids"),
        attempt: attempt.and_then(|attempt| attempt.parse().ok()),
        framework_id,
        framework: spec,
    }));
    if let Err(refused) = api.inbox.try_send(input) {
        api.connections.remove_stream(stream);
        return Err(api.unavailable(refused));
    }
    let body = scheduler_stream::start(
        api,
        (request.connection, request.caller),
        (stream, outgoing),
        open,
        encoding,
    );
    let wants_json = subscribe.framework_info.as_ref().is_some_and(extension_json::is_wanted);
    let body = body.with_json_extension(wants_json && encoding == Encoding::Json);
    let response = warp::reply::stream(body).into_response();
    let media_type = HeaderValue::from_static(encoding.media_type());
    let response = respond::with_header(response, CONTENT_TYPE, media_type);
    let stream_id = HeaderValue::try_from(stream_id).expect("a UUID is plain ASCII");
    Ok(respond::with_header(response, STREAM_ID, stream_id))
}

/// Sends a call to the core and waits for the answer: checks 12 to 19.
pub(super) async fn forward(
    api: &Api,
    request: &Request,
    framework: &str,
    call: SchedulerCall,
) -> Response {
    let Ok(framework) = FrameworkId::parse(framework) else {
        return refusal_response(&Refusal::FrameworkNotFound);
    };
    let urgent = matches!(call, SchedulerCall::Kill { .. } | SchedulerCall::Acknowledge { .. });
    let stream_id = request.headers.get(STREAM_ID);
    let subscribed = || api.subscriptions.subscribed(stream_id, &framework, &request.caller);
    let answer_now = matches!(call, SchedulerCall::Acknowledge { .. })
        && subscribed().is_some_and(|stream| api.connections.has_stream(stream));
    let stream_id = stream_id.map(|id| String::from_utf8_lossy(id.as_bytes()).into_owned());
    let caller = request.caller.clone();
    let input = |reply| Input::Call(Box::new(Call { caller, reply, framework, stream_id, call }));
    if answer_now {
        // Not waiting for the core is safe: if the scheduler is replaced before the core handles
        // this, the agent resends the status.
        return match api.inbox.send_urgent(input(None)) {
            Ok(()) => respond::empty(StatusCode::ACCEPTED),
            Err(refused) => api.unavailable(refused).into_response(),
        };
    }
    respond_with(api.ask(urgent, |reply| input(Some(reply))).await)
}

pub(crate) fn respond_with(answer: Result<Answer, Rejection>) -> Response {
    match answer {
        Ok(Answer::Accepted) => respond::empty(StatusCode::ACCEPTED),
        Ok(
            Answer::Done
            | Answer::View(_)
            | Answer::Agent(_)
            | Answer::Maintenance(_)
            | Answer::Explanation(_)
            | Answer::PriorityClasses(_),
        ) => respond::empty(StatusCode::OK),
        Ok(Answer::Refused(refusal)) => refusal_response(&refusal),
        Err(rejection) => rejection.into_response(),
    }
}

fn refusal_response(refusal: &Refusal) -> Response {
    let status = StatusCode::from_u16(refusal.status()).unwrap_or(StatusCode::BAD_REQUEST);
    respond::text(status, refusal.to_string())
}
