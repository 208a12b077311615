//! The routes to apps as the leader sees them, with their URLs and problems.

use std::time::Duration;

use meros_api::gateways::{RouteView, View};
use meros_objects::Key;
use tokio::time::{Instant, sleep};

use crate::client::api::Api;
use crate::client::session::encoded;
use crate::failure::Failure;
use crate::output::terminal::escape;

/// How long gateways get to apply a route and to open their ports.
const SETTLE_WAIT: Duration = Duration::from_secs(5);
const LOOK_AGAIN: Duration = Duration::from_millis(200);

/// The master's answer to `/gateways`.
#[derive(Default)]
pub struct Routes(pub View);

impl Routes {
    pub async fn read(master: &Api) -> Result<Self, Failure> {
        master.get("/gateways").await.map(Self)
    }

    /// None if the master doesn't answer soon: commands for apps also work without it.
    pub async fn of_app(master: &Api, app: &str) -> Self {
        let read = tokio::time::timeout(SETTLE_WAIT, Self::read_for(master, app)).await;
        read.ok().and_then(Result::ok).unwrap_or_default()
    }

    /// The routes of an app that `is_meant` selects, once they work or have had the time to.
    pub async fn settled(
        master: &Api,
        app: &str,
        is_meant: impl Fn(&RouteView) -> bool,
    ) -> Result<Self, Failure> {
        let until = Instant::now() + SETTLE_WAIT;
        loop {
            let mut read = Self::read_for(master, app).await?;
            read.0.routes.retain(&is_meant);
            let is_final = |it: &RouteView| it.state == "active" || it.state == "no gateway";
            let is_applied = read.0.gateways.iter().all(|it| it.current || it.state == "draining");
            if is_applied && read.all().map(is_final).min() == Some(true) || Instant::now() > until
            {
                return Ok(read);
            }
            sleep(LOOK_AGAIN).await;
        }
    }

    pub fn all(&self) -> impl Iterator<Item = &RouteView> {
        self.0.routes.iter()
    }

    pub fn urls(&self) -> Vec<&str> {
        self.all().flat_map(urls_of).collect()
    }

    /// Those of the routes and of their certificates.
    pub fn problems(&self) -> Vec<String> {
        let of_routes = self.all().flat_map(|route| {
            route
                .problems
                .iter()
                .map(move |it| format!("route {}: {it}", title(&route.namespace, &route.name)))
        });
        let of_certificates = self.0.certificates.iter().filter_map(|it| {
            Some(format!(
                "certificate {}: {}",
                title(&it.namespace, &it.name),
                it.problem.as_ref()?
            ))
        });
        of_routes.chain(of_certificates).collect()
    }

    /// Warns of problems, and returns a line for each URL of `subject`.
    ///
    /// # Errors
    /// A route has gateways, but can get no request.
    pub fn judge(&self, subject: &str) -> Result<Vec<String>, Failure> {
        if self.all().any(|it| it.state == "failed") {
            let hint = "the change is stored, and `meros route ls` shows when it works";
            return Err(Failure::new(self.problems().join("; ")).hint(hint));
        }
        for problem in self.problems() {
            errln!("warning: {}", escape(&problem));
        }
        Ok(self.lines(subject))
    }

    /// One for each URL of `subject`.
    pub fn lines(&self, subject: &str) -> Vec<String> {
        let lines = self.all().flat_map(|it| it.addresses.iter()).map(|it| {
            let note = if it.certificate == "pending" {
                " (its certificate is being ordered)"
            } else {
                ""
            };
            escape(&format!("{subject} is at {}{note}", it.url.as_str())).into_owned()
        });
        lines.collect()
    }

    async fn read_for(master: &Api, app: &str) -> Result<Self, Failure> {
        master.get(&format!("/gateways?app={}", encoded(app))).await.map(Self)
    }
}

pub fn urls_of(route: &RouteView) -> impl Iterator<Item = &str> {
    route.addresses.iter().map(|it| it.url.as_str())
}

/// Of a route or certificate: `shop/web`, or only the name in `default`.
pub fn title(namespace: &str, name: &str) -> String {
    let [namespace, name] = [namespace, name].map(str::to_owned);
    Key { namespace, name, ..Key::default() }.title()
}
