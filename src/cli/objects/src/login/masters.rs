//! Requests that have no credential but the one that is given.

use meros_api::sessions::Order;
use meros_cli_shared::client::servers::{Request, SendError, Servers};
use meros_cli_shared::failure::Failure;
use meros_runtime::host_name::MASTER_PORT;
use meros_sdk::http::{Method, StatusCode};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

pub(super) const ANSWER_BYTES_MAX: usize = 64 << 10;

pub(super) struct Masters(Servers);

impl Masters {
    pub(super) fn new(addresses: &str) -> Self {
        Self(Servers::new(addresses, MASTER_PORT, "/health", true))
    }

    pub(super) async fn get<T: DeserializeOwned>(
        &self,
        path: &str,
        token: Option<&str>,
    ) -> Result<T, Failure> {
        let bearer = token.map(|it| format!("Bearer {it}"));
        let headers = &Vec::from_iter(bearer.as_deref().map(|it| ("Authorization", it)));
        self.send(&Request { method: Method::GET, path, headers, body: "".into() }).await
    }

    pub(super) async fn post<T: DeserializeOwned>(
        &self,
        path: &str,
        order: &Order,
    ) -> Result<T, Failure> {
        let headers = &[("Content-Type", "application/json")];
        let body = json!(order).to_string().into();
        self.send(&Request { method: Method::POST, path, headers, body }).await
    }

    async fn send<T: DeserializeOwned>(&self, request: &Request<'_>) -> Result<T, Failure> {
        let error = match self.0.send(request).await {
            Ok(answer) => match answer.whole(ANSWER_BYTES_MAX).await {
                Ok(answer) => return answer.json().map_err(|it| Failure::new(it.to_string())),
                Err(error) => error,
            },
            Err(SendError::Refused(answer)) if answer.status == StatusCode::NOT_FOUND => {
                return Err(Failure::new("signing in needs masters with --access cluster"));
            }
            Err(SendError::Refused(answer)) => {
                return Err(Failure::from_answer(answer.status, answer.text(), &Value::Null));
            }
            Err(
                SendError::Unreachable(it)
                | SendError::Silent(it)
                | SendError::LeaderUnreachable(it),
            ) => it,
        };
        Err(Failure::from_http(&error))
    }
}
