//! The HTTP API of mesos-dns.
//!
//! Lookups show what DNS shows. Lists come from a master, which checks the caller's credential and
//! leaves out what it may not see.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use http::header::{AUTHORIZATION, CONTENT_TYPE, HeaderValue, WWW_AUTHENTICATE};
use http::{Method, Request, Response, StatusCode};
use http_body_util::Full;
use hyper::body::Incoming;
use meros_plugin_api::authz::{Action, Authorizer, Decision, Object};
use meros_proto::caller::Caller;
use meros_proto::services::Endpoint;
use meros_proto::services::endpoint::Kind;
use meros_proto::versions::MEROS_VERSION;
use meros_runtime::http::browser::BrowserPolicy;
use meros_runtime::http::percent_decoded;
use meros_runtime::server::{self, Connection};
use meros_runtime::spawn::spawn;
use meros_services::names::{MESOS_ZONE, below};
use meros_services::records::{self, Data};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tonic::Code;

use super::listener::Server;
use crate::directory::Answer;
use crate::flags::Flags;
use crate::subscription::Masters;

pub(super) struct HttpApi {
    pub(super) server: Arc<Server>,
    pub(super) flags: Flags,
    pub(super) masters: Masters,
    pub(super) authorizer: Arc<dyn Authorizer>,
}

type Refusal = (StatusCode, String);

impl HttpApi {
    pub(super) async fn start(
        self,
        address: SocketAddr,
        stopping: CancellationToken,
    ) -> io::Result<()> {
        let (listener, api) = (TcpListener::bind(address).await?, Arc::new(self));
        let service = tower::service_fn(move |request| {
            let api = Arc::clone(&api);
            async move { Ok::<_, Infallible>(response(api.answer(request).await)) }
        });
        let browsers = BrowserPolicy::new(address.ip(), "localhost");
        spawn(server::serve(listener, service, browsers, None, stopping));
        Ok(())
    }

    async fn answer(&self, request: Request<Incoming>) -> Result<Value, Refusal> {
        if request.method() != Method::GET {
            return Err((StatusCode::METHOD_NOT_ALLOWED, "Only GET is allowed".to_owned()));
        }
        let caller = Caller::anonymous(request.extensions().get::<Connection>().map(|it| it.peer));
        let path = request.uri().path().trim_end_matches('/');
        let credential = request.headers().get(AUTHORIZATION);
        let may = |action, object| match self.authorizer.authorize(&caller, action, &object) {
            Decision::Permit => Ok(()),
            Decision::Refuse => Err((StatusCode::FORBIDDEN, "Not authorized".to_owned())),
        };
        match Vec::from_iter(path.split('/').skip(1))[..] {
            ["v1", "version"] => Ok(
                json!({"Service": "Mesos-DNS", "Version": format!("Meros {MEROS_VERSION}"), "URL": ""}),
            ),
            ["v1", "config"] => may(Action::ViewFlags, Object::Any).map(|()| self.config()),
            ["v1", "hosts", name] => {
                may(Action::GetEndpoint, Object::Path("/v1/hosts"))?;
                self.hosts(&percent_decoded(name)).await
            }
            ["v1", "services", name] => {
                may(Action::GetEndpoint, Object::Path("/v1/services"))?;
                self.services(&percent_decoded(name)).await
            }
            ["v1", "hosts", _, "ports"] => {
                Err((StatusCode::NOT_IMPLEMENTED, "Use /v1/services".to_owned()))
            }
            ["v1", "enumerate"] => Ok(self.enumerate(&self.fetch_all(credential).await?)),
            ["v1", "axfr"] => Ok(self.zone(&self.fetch_all(credential).await?)),
            _ => Err((StatusCode::NOT_FOUND, "There is nothing at this path".to_owned())),
        }
    }

    fn config(&self) -> Value {
        let flags = &self.flags;
        let resolvers =
            flags.dns_upstream.iter().filter(|it| it.zone.is_empty()).map(|it| it.server);
        json!({
            "RefreshSeconds": 0,
            "TTL": flags.dns_ttl,
            "Domain": flags.dns_domain.trim_end_matches('.'),
            "Port": flags.dns_port,
            "Listener": flags.dns_address,
            "HTTPListener": flags.dns_address,
            "HttpPort": flags.dns_http_port,
            "Masters": *self.masters.addresses.borrow(),
            "Resolvers": Vec::from_iter(resolvers),
            "SOAMname": format!("ns1.{}", flags.dns_domain),
            "SOARname": format!("root.ns1.{}", flags.dns_domain),
            "DnsOn": true,
            "HttpOn": true,
            "ExternalOn": true,
            "RecurseOn": true,
            "EnumerationOn": true,
        })
    }

    async fn hosts(&self, name: &str) -> Result<Value, Refusal> {
        let (name, answer) = self.look_up(name).await?;
        let found = answer.addresses.iter().map(|address| json!({"host": name, "ip": address}));
        Ok(or_placeholder(found.collect(), json!({"host": "", "ip": ""})))
    }

    async fn services(&self, service: &str) -> Result<Value, Refusal> {
        let (_, answer) = self.look_up(service).await?;
        let found = answer.services.iter().flat_map(|((target, port), addresses)| {
            let host = self.server.zones.public_name(target);
            addresses.iter().map(move |ip| json!({"service": service, "host": host, "ip": ip, "port": port.to_string()}))
        });
        Ok(or_placeholder(
            found.collect(),
            json!({"service": "", "host": "", "ip": "", "port": ""}),
        ))
    }

    /// Also returns the name in its full form.
    async fn look_up(&self, name: &str) -> Result<(String, Arc<Answer>), Refusal> {
        let name = format!("{}.", name.trim_end_matches('.').to_ascii_lowercase());
        let Some(own) = self.server.zones.own_name(&name) else {
            return Ok((name, Arc::default()));
        };
        let answer = self.server.zones.look_up(&own).await;
        Ok((name, answer.ok_or((StatusCode::SERVICE_UNAVAILABLE, "No master answers".to_owned()))?))
    }

    async fn fetch_all(&self, credential: Option<&HeaderValue>) -> Result<Vec<Endpoint>, Refusal> {
        let credential = credential.and_then(|it| it.to_str().ok()?.parse().ok());
        self.masters.fetch_all(credential).await.map_err(|status| {
            let code = match status.code() {
                Code::Unauthenticated => StatusCode::UNAUTHORIZED,
                Code::PermissionDenied => StatusCode::FORBIDDEN,
                _ => StatusCode::SERVICE_UNAVAILABLE,
            };
            (code, status.message().to_owned())
        })
    }

    fn enumerate(&self, endpoints: &[Endpoint]) -> Value {
        let mut frameworks = BTreeMap::<(&str, &str), Vec<Value>>::new();
        for endpoint in endpoints.iter().filter(|it| !it.framework_id.is_empty()) {
            let tasks =
                frameworks.entry((&endpoint.framework_name, &endpoint.framework_id)).or_default();
            let record = |(name, rtype, host)| json!({"name": name, "host": host, "rtype": rtype});
            if endpoint.kind() == Kind::Task {
                let records = Value::from_iter(self.records(endpoint).into_iter().map(record));
                tasks.push(json!({"name": endpoint.name, "id": endpoint.id, "records": records}));
            }
        }
        let all =
            frameworks.into_iter().map(|((name, _), tasks)| json!({"name": name, "tasks": tasks}));
        json!({"frameworks": Value::from_iter(all)})
    }

    fn zone(&self, endpoints: &[Endpoint]) -> Value {
        let mut kinds =
            BTreeMap::from(["A", "AAAA", "SRV"].map(|it| (it, BTreeMap::<_, BTreeSet<_>>::new())));
        for (name, kind, value) in endpoints.iter().flat_map(|it| self.records(it)) {
            kinds.entry(kind).or_default().entry(name).or_default().insert(value);
        }
        let config = self.config();
        json!({
            "TTL": config["TTL"],
            "Serial": self.server.zones.generation() as u32,
            "RefreshSeconds": 0,
            "Mname": config["SOAMname"],
            "Rname": config["SOARname"],
            "Domain": config["Domain"],
            "Records": {"As": kinds["A"], "AAAAs": kinds["AAAA"], "SRVs": kinds["SRV"]},
        })
    }

    /// Name, type and value of an endpoint's records in the zone of mesos-dns.
    fn records(&self, endpoint: &Endpoint) -> BTreeSet<(String, &'static str, String)> {
        let public = |name: &str| self.server.zones.public_name(name);
        let all =
            records::of(endpoint).into_iter().filter(|it| below(&it.name, MESOS_ZONE).is_some());
        all.filter_map(|record| {
            let (kind, value) = match record.data {
                Data::Address(address) => {
                    (if address.is_ipv4() { "A" } else { "AAAA" }, address.to_string())
                }
                Data::Service { target, port } => ("SRV", format!("{}:{port}", public(&target))),
                Data::Virtual(_) | Data::Instance | Data::Peer | Data::Parent => return None,
            };
            Some((public(&record.name), kind, value))
        })
        .collect()
    }
}

/// Clients of mesos-dns expect one record of empty strings where nothing was found.
fn or_placeholder(found: Vec<Value>, placeholder: Value) -> Value {
    if found.is_empty() { json!([placeholder]) } else { found.into() }
}

fn response(answer: Result<Value, Refusal>) -> Response<Full<Bytes>> {
    let (status, media_type, text) = match answer {
        Ok(value) => (StatusCode::OK, "application/json", value.to_string()),
        Err((status, message)) => (status, "text/plain; charset=utf-8", message),
    };
    let challenge =
        HeaderValue::from_str(&text).ok().filter(|_| status == StatusCode::UNAUTHORIZED);
    let mut response = Response::new(Full::from(text));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
    response.headers_mut().extend(challenge.map(|challenge| (WWW_AUTHENTICATE, challenge)));
    response
}
