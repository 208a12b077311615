//! `/gateways`.

use serde::{Deserialize, Serialize};

/// On `/gateways/requests`: the number of gateways whose earlier requests are missing.
pub const SILENT_GATEWAYS_HEADER: &str = "meros-silent-gateways";

pub const NO_GATEWAY: &str = "no gateway is connected: start one with `meros gateway`, or wait 15 s if the leader has just changed";

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct View {
    pub gateways: Vec<GatewayView>,
    pub routes: Vec<RouteView>,
    pub domains: Vec<DomainView>,
    pub certificates: Vec<CertificateView>,
    /// What won't get better by itself.
    pub attention: Vec<Trouble>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct GatewayView {
    pub hostname: String,
    pub version: String,
    pub groups: Vec<String>,
    pub state: String,
    pub http_address: String,
    pub https_address: String,
    /// It has applied all routes and certificates.
    pub current: bool,
    pub problems: Vec<String>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct RouteView {
    pub name: String,
    pub namespace: String,
    pub owner: String,
    /// `active`, `degraded`, `no gateway`, or `failed` if it gets no request for another reason.
    pub state: String,
    /// Those at which a gateway takes its requests.
    pub addresses: Vec<AddressView>,
    pub backends: Vec<BackendView>,
    pub problems: Vec<String>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct AddressView {
    pub url: String,
    /// The state of the domain's certificate, or `none`.
    pub certificate: String,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct BackendView {
    pub framework: String,
    pub app: String,
    pub weight: u32,
    pub instances: usize,
    pub ready: usize,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct DomainView {
    pub name: String,
    pub namespace: String,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct CertificateView {
    pub name: String,
    pub namespace: String,
    /// `secret` or `acme`.
    pub source: String,
    pub state: String,
    /// Those for which gateways show it.
    pub domains: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub expires: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub next_order: Option<String>,
    pub failures: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Trouble {
    pub kind: String,
    pub name: String,
    pub state: String,
    pub detail: String,
}
