//! A rule of an app's `routes`, as it is written. Null and an empty list remove what Marathon would keep.

use std::collections::BTreeMap;

use super::Amount;
use super::field::part;

part! {
    Rule {
        domains: Vec<String>,
        paths: Vec<String>,
        port_index: usize,
        port_name: String,
        login: Login,
        allow: Vec<String>,
        redirect_to: String,
        redirect_to_https: bool,
        hsts: bool,
        sticky: bool,
        http2: bool,
        compress: bool,
        maintenance: bool,
        maintenance_page: String,
        error_page: String,
        strip_prefix: String,
        location_prefix: String,
        request_headers: BTreeMap<String, String>,
        response_headers: BTreeMap<String, String>,
        max_body_bytes: u64,
        max_requests_per_second: u32,
        timeout_seconds: Amount,
    }
}

part! {
    Login {
        users: Vec<String>,
        secret: String,
        app: String,
        path: String,
        headers: Vec<String>,
    }
}

impl Rule {
    /// Whether it keeps some visitors out.
    pub fn is_protected(&self) -> bool {
        self.login.is_given() || !self.allow.is_empty()
    }
}
