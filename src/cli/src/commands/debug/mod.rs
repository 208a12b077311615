//! `meros debug`: what the servers say about themselves.

mod bundle;

use std::time::Duration;

use meros_cli_shared::client::addresses::{BatchAddress, Cluster};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::agents::Agents;
use meros_cli_shared::cluster::which;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::format::print_json;
use meros_cli_shared::output::terminal::escape_lines;
use meros_cli_tasks::logs::server_log;
use meros_draft::units;
use meros_sdk::http::Method;
use serde_json::{Value, json};

const LEVELS: [&str; 3] = ["info", "debug", "trace"];

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Order {
    /// Save the state and metrics of all roles, without commands, variables, labels, messages and logs
    Bundle(bundle::Flags),
    /// Print the settings of a server
    Flags(Server),
    /// Print the metrics of a server
    Metrics(Server),
    /// Print the log file of the leading master or of an agent
    Logs {
        #[command(flatten)]
        server: Server,
        #[command(flatten)]
        lines: server_log::Flags,
    },
    /// Print the level of a server's log, or raise it for a while
    LogLevel {
        #[command(flatten)]
        server: Server,
        /// The new level; `info` is the one that the server was started with
        #[arg(value_parser = LEVELS)]
        level: Option<String>,
        /// How long the level holds
        #[arg(long = "for", value_name = "TIME", value_parser = units::duration, default_value = "10m", requires = "level")]
        lasts: Duration,
    },
    /// Print the answer of a server to any request that only reads
    #[command(after_long_help = "\
Examples:
  meros debug get marathon /v2/queue
  meros debug get master GET_OPERATIONS
  meros debug get S1 GET_EXECUTORS")]
    Get {
        #[command(flatten)]
        server: Server,
        /// A path, or a call of the operator API whose name begins with GET_
        #[arg(value_name = "PATH|CALL", value_parser = request)]
        request: String,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct Server {
    /// master, marathon, batch, or an agent
    #[arg(value_name = "SERVER")]
    name: String,
    #[command(flatten)]
    cluster: Cluster,
    #[command(flatten)]
    batch: BatchAddress,
}

pub(crate) async fn run(order: Order) -> Result<(), Failure> {
    match order {
        Order::Bundle(flags) => bundle::run(flags).await,
        Order::Flags(server) => get(&server, server.choose("/flags", "/config", "/info")).await,
        Order::Metrics(server) => {
            get(&server, server.choose("/metrics/snapshot", "/metrics", "/metrics")).await
        }
        Order::Logs { server, lines } => {
            let own = if server.name == "master" { "/master/log" } else { "/slave/log" };
            let path = server.choose(Some(own), None, None).ok_or_else(|| {
                Failure::new("frameworks don't serve their logs")
                    .hint("under systemd, `journalctl` on their host has them")
            })?;
            server_log::print(server.api().await?, path, lines).await
        }
        Order::LogLevel { server, level, lasts } => log_level(&server, level, lasts).await,
        Order::Get { server, request } => get(&server, &request).await,
    }
}

impl Server {
    async fn api(&self) -> Result<Api, Failure> {
        let master = Api::master(&self.cluster.master);
        Ok(match &*self.name {
            "master" => master,
            "marathon" => Api::marathon(&self.cluster.marathon),
            "batch" => self.batch.api(),
            agent => which::find(Agents::of(&master).await?.slaves, agent)?.api(),
        })
    }

    fn choose<T>(&self, master_or_agent: T, marathon: T, batch: T) -> T {
        match &*self.name {
            "marathon" => marathon,
            "batch" => batch,
            _ => master_or_agent,
        }
    }
}

async fn get(server: &Server, request: &str) -> Result<(), Failure> {
    let api = server.api().await?;
    if !request.starts_with('/') {
        print_json(&api.call(Method::POST, "/api/v1", Some(&json!({"type": request}))).await?);
        return Ok(());
    }
    let body = api.bytes(Method::GET, request).await?;
    match serde_json::from_slice::<Value>(&body) {
        Ok(value) => print_json(&value),
        Err(_) => outln!("{}", escape_lines(String::from_utf8_lossy(&body).trim_end())),
    }
    Ok(())
}

async fn log_level(server: &Server, level: Option<String>, lasts: Duration) -> Result<(), Failure> {
    let is_marathon = server.choose(Some(false), Some(true), None).ok_or_else(|| {
        Failure::new("the batch framework can't change its level")
            .hint("start it with MEROS_LOG=debug")
    })?;
    let (api, seconds) = (server.api().await?, units::seconds(lasts));
    match (level, is_marathon) {
        (None, true) => {
            let answer: Value = api.get("/logging").await?;
            outln!("{}", escape_lines(&answer["ROOT"].as_str().unwrap_or("?").to_lowercase()));
        }
        (None, false) => {
            let number: usize = api.get("/logging/toggle").await?;
            outln!("{}", LEVELS[number.min(LEVELS.len() - 1)]);
        }
        (Some(level), true) => {
            let body = json!({"logger": "ROOT", "level": level, "durationSeconds": seconds});
            api.call(Method::POST, "/logging", Some(&body)).await?;
            outln!("the level is {level} for {seconds} s");
        }
        (Some(level), false) => {
            let number = LEVELS.iter().position(|it| *it == level);
            let duration = json!({"nanoseconds": seconds.saturating_mul(1_000_000_000)});
            api.operator_call("set_logging_level", json!({"level": number, "duration": duration}))
                .await?;
            outln!("the level is {level} for {seconds} s");
        }
    }
    Ok(())
}

fn request(text: &str) -> Result<String, &'static str> {
    match text.starts_with('/') || text.starts_with("GET_") {
        true => Ok(text.to_owned()),
        false => Err("write a path such as /state, or a call such as GET_EXECUTORS"),
    }
}
