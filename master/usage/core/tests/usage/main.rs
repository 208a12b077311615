//! The history and the load at gateways, over simulated time.

mod gateways;
mod history;

use meros_master_usage_core::App;

fn app(namespace: &str, framework: &str, name: &str) -> App {
    App { namespace: namespace.into(), framework: framework.into(), name: name.into() }
}

fn web() -> App {
    app("shop", "marathon", "/shop/web")
}
