//! `POST /api/v1`: the operator API. What isn't built answers 501, so that clients don't try again.

use std::time::Duration;

use http::{Method, StatusCode};
use meros_plugin_api::authz::{Action, Object};
use meros_proto::bulk::Shaped;
use meros_proto::v1;
use meros_proto::v1::agent::{Call, Response, call, response};
use meros_proto::versions::MESOS_VERSION;
use meros_proto::wire::{self, Encoding, Wire};
use meros_runtime::files::Entry;
use meros_runtime::http::media::{self, ContentType};
use meros_runtime::http::{CallError, MemoryPermit, decode_call};
use meros_runtime::logging;

use super::answer::{Answer, lacks};
use super::reads::Reader;
use super::{Api, Request, containers};
use crate::api::Route;

/// What a call is written in, once the checks are passed that Mesos makes first of every call.
pub(super) fn call_encoding(request: &Request) -> Result<Encoding, Answer> {
    if request.method != Method::POST {
        let refusal = media::unexpected_method("POST", &request.method);
        return Err(Answer::text(StatusCode::METHOD_NOT_ALLOWED, refusal).with("allow", "POST"));
    }
    match media::content_type(&request.headers) {
        ContentType::Known(encoding) => Ok(encoding),
        ContentType::Absent => {
            Err(Answer::text(StatusCode::BAD_REQUEST, "Expecting 'Content-Type' to be present"))
        }
        ContentType::Other => {
            let refusal = "Expecting 'Content-Type' of application/json or application/x-protobuf";
            Err(Answer::text(StatusCode::UNSUPPORTED_MEDIA_TYPE, refusal))
        }
    }
}

/// The call in a body, with the memory that it takes.
///
/// # Errors
/// The answer when it is none (400), or when others take too much memory (503).
pub(super) fn read<T: Wire + Shaped>(
    encoding: Encoding,
    body: &[u8],
) -> Result<(T, MemoryPermit), Answer> {
    decode_call(encoding, body).map_err(|error| match error {
        CallError::Busy => Answer::text(StatusCode::SERVICE_UNAVAILABLE, error.to_string()),
        CallError::Unreadable(error) => {
            Answer::text(StatusCode::BAD_REQUEST, media::unparsable(encoding, &error))
        }
    })
}

/// What the answer is written in, if there is something that the caller takes.
pub(super) fn answer_encoding(request: &Request) -> Result<Encoding, Answer> {
    media::accepted(&request.headers).ok_or_else(|| {
        let refusal = "Expecting 'Accept' to allow application/json or application/x-protobuf";
        Answer::text(StatusCode::NOT_ACCEPTABLE, refusal)
    })
}

impl Api {
    pub(super) async fn operator(&self, request: &Request) -> Answer {
        match self.try_operator(request).await {
            Ok(answer) | Err(answer) => answer,
        }
    }

    /// The checks in the order in which Mesos makes them.
    async fn try_operator(&self, request: &Request) -> Result<Answer, Answer> {
        // The only call that is sent as a stream.
        if request.method == Method::POST
            && let Some(records) = &request.records
        {
            return self.attach_input(request, records).await;
        }
        let encoding = call_encoding(request)?;
        let (mut call, _room) = read::<Call>(encoding, &request.body)?;
        if call.r#type.is_none() {
            return Err(missing("type"));
        }
        request.call.get_or_init(|| meros_access::audit::Call(call.r#type().as_str_name()));
        if let Some(answer) = Box::pin(self.container_call(request, &mut call)).await? {
            return Ok(answer);
        }
        let answer = answer_encoding(request)?;
        let response = match call.r#type() {
            call::Type::SetLoggingLevel => {
                let set = call.set_logging_level.ok_or_else(|| missing("set_logging_level"))?;
                return self.set_logging_level(request, &set);
            }
            call::Type::ListFiles => {
                let list = call.list_files.ok_or_else(|| missing("list_files"))?;
                self.list_files(request, list.path()).await?
            }
            call::Type::ReadFile => {
                let read = call.read_file.ok_or_else(|| missing("read_file"))?;
                self.read_file(request, &read).await?
            }
            asked => match self.fact(request, asked)? {
                Some(fact) => fact,
                None => self.show(request, &call).await?,
            },
        };
        Ok(Answer::of(StatusCode::OK, answer.media_type(), wire::encode(answer, &response)))
    }

    /// What is known without asking the core.
    fn fact(&self, request: &Request, asked: call::Type) -> Result<Option<Response>, Answer> {
        use response::Type;
        Ok(Some(match asked {
            call::Type::GetHealth => Response {
                get_health: Some(response::GetHealth { healthy: Some(true) }),
                ..of(Type::GetHealth)
            },
            call::Type::GetVersion => {
                let version = v1::VersionInfo {
                    version: Some(MESOS_VERSION.to_owned()),
                    ..v1::VersionInfo::default()
                };
                Response {
                    get_version: Some(response::GetVersion { version_info: Some(version) }),
                    ..of(Type::GetVersion)
                }
            }
            call::Type::GetFlags => {
                if !self.may(request, Action::ViewFlags, &Object::Any) {
                    return Err(lacks(Action::ViewFlags, "see the flags"));
                }
                let flags = self.host.flags.iter().map(|(name, value)| v1::Flag {
                    name: Some((*name).to_owned()),
                    value: Some(value.clone()),
                });
                Response {
                    get_flags: Some(response::GetFlags { flags: flags.collect() }),
                    ..of(Type::GetFlags)
                }
            }
            call::Type::GetLoggingLevel => Response {
                get_logging_level: Some(response::GetLoggingLevel {
                    level: Some(logging::level()),
                }),
                ..of(Type::GetLoggingLevel)
            },
            call::Type::GetResourceProviders => Response {
                // This agent takes none, so it has none.
                get_resource_providers: Some(response::GetResourceProviders::default()),
                ..of(Type::GetResourceProviders)
            },
            _ => return Ok(None),
        }))
    }

    /// What the core knows.
    async fn show(&self, request: &Request, call: &Call) -> Result<Response, Answer> {
        use response::Type;
        let asked = call.r#type();
        let is_built = matches!(
            asked,
            call::Type::GetMetrics
                | call::Type::GetState
                | call::Type::GetContainers
                | call::Type::GetFrameworks
                | call::Type::GetExecutors
                | call::Type::GetOperations
                | call::Type::GetTasks
                | call::Type::GetAgent
        );
        if !is_built {
            return Err(not_implemented(asked));
        }
        let view = self.view(request).await?;
        let reader = Reader { host: &self.host, view: &view, viewer: self.viewer(request) };
        Ok(match asked {
            call::Type::GetMetrics => {
                let endpoint = Object::Path(Route::MetricsSnapshot.path());
                if !self.may(request, Action::GetEndpoint, &endpoint) {
                    return Err(lacks(Action::GetEndpoint, "see the metrics"));
                }
                let metrics = self.numbers(&view).into_iter();
                let metrics = metrics
                    .map(|(name, value)| v1::Metric { name: Some(name), value: Some(value) })
                    .collect();
                let get_metrics = Some(response::GetMetrics { metrics });
                Response { get_metrics, ..of(Type::GetMetrics) }
            }
            call::Type::GetState => {
                Response { get_state: Some(reader.state()), ..of(Type::GetState) }
            }
            call::Type::GetContainers => {
                let wanted = call.get_containers.unwrap_or_default();
                let mut all = containers::message(
                    self.containers(request, &view, wanted.show_nested()).await,
                );
                all.containers.extend(self.launched_containers(request, wanted).await);
                Response { get_containers: Some(all), ..of(Type::GetContainers) }
            }
            call::Type::GetFrameworks => {
                Response { get_frameworks: Some(reader.frameworks()), ..of(Type::GetFrameworks) }
            }
            call::Type::GetExecutors => {
                Response { get_executors: Some(reader.executors()), ..of(Type::GetExecutors) }
            }
            call::Type::GetOperations => {
                Response { get_operations: Some(reader.operations()), ..of(Type::GetOperations) }
            }
            call::Type::GetTasks => {
                Response { get_tasks: Some(reader.tasks()), ..of(Type::GetTasks) }
            }
            _ => Response { get_agent: Some(reader.agent()), ..of(Type::GetAgent) },
        })
    }

    fn set_logging_level(
        &self,
        request: &Request,
        set: &call::SetLoggingLevel,
    ) -> Result<Answer, Answer> {
        let nanos = set.duration.as_ref().and_then(|duration| duration.nanoseconds);
        let nanos = u64::try_from(nanos.unwrap_or_default()).map_err(|_| {
            Answer::text(StatusCode::BAD_REQUEST, "Expecting 'duration' to be non-negative")
        })?;
        self.log_at(request, set.level(), Duration::from_nanos(nanos))
    }

    /// Logs at another level for a while.
    pub(super) fn log_at(
        &self,
        request: &Request,
        level: u32,
        duration: Duration,
    ) -> Result<Answer, Answer> {
        if !self.may(request, Action::SetLogLevel, &Object::Any) {
            return Err(lacks(Action::SetLogLevel, "set the logging level"));
        }
        let refused =
            |error: logging::NoSuchLevel| Answer::text(StatusCode::BAD_REQUEST, error.to_string());
        logging::set_for(level, duration).map_err(refused)?;
        Ok(Answer::empty(StatusCode::OK))
    }

    async fn list_files(&self, request: &Request, path: &str) -> Result<Response, Answer> {
        let entries = self.with_file(request, path, |files, path| files.browse(path)).await?;
        let file_infos = entries.into_iter().map(Entry::into_proto).collect();
        let list_files = Some(response::ListFiles { file_infos });
        Ok(Response { list_files, ..of(response::Type::ListFiles) })
    }

    /// READ_FILE answers with the file's size, and with what it holds from `offset` on.
    async fn read_file(
        &self,
        request: &Request,
        read: &call::ReadFile,
    ) -> Result<Response, Answer> {
        let (offset, length) = (read.offset(), read.length);
        let read = self.with_file(request, read.path(), move |files, path| {
            files.read_file(path, offset, length)
        });
        let (size, data) = read.await?;
        let read_file = response::ReadFile { size: Some(size), data: Some(data) };
        Ok(Response { read_file: Some(read_file), ..of(response::Type::ReadFile) })
    }
}

pub(super) fn of(kind: response::Type) -> Response {
    Response { r#type: Some(kind.into()), ..Response::default() }
}

fn not_implemented(call: call::Type) -> Answer {
    let refusal = format!("{} is not implemented by this agent", call.as_str_name());
    Answer::text(StatusCode::NOT_IMPLEMENTED, refusal)
}

pub(super) fn missing(field: &str) -> Answer {
    let refusal = format!("Failed to validate agent::Call: Expecting '{field}' to be present");
    Answer::text(StatusCode::BAD_REQUEST, refusal)
}
