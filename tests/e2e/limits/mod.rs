//! Input past a limit is refused, and input below it takes memory in proportion to its size.
//!
//! Roles run under a memory cap. Each input that is measured gets a new process, because memory
//! that an earlier one has freed would hide its cost.

mod frameworks;
mod mesos;
mod stored;

use std::path::Path;

use meros_sdk::http::Method;
use meros_test_kit::until;

use crate::cluster::Role;
use crate::home::Home;
use crate::http::Api;
use crate::process::Process;

/// `ulimit -d`, in KiB. The threads' stacks count too, so their number is fixed.
const CAP_KIB: usize = 500_000;
const THREADS: &str = "TOKIO_WORKER_THREADS=2";

/// Starts a role under the memory cap, and waits until it answers at `ready`.
async fn capped(home: &Home, verb: &str, arguments: &[&str], ready: &str) -> Role {
    let script = format!(r#"ulimit -d {CAP_KIB} && {THREADS} exec "$0" "$@""#);
    let line =
        ["-c", &script, env!("CARGO_BIN_EXE_meros"), verb, "--ip", "127.0.0.1", "--port", "0"];
    let process = Process::start_program(home, Path::new("/bin/sh"), &[&line, arguments].concat());
    let role = Role::listening(process).await;
    until("its first answer", async || {
        let answer = role.api.send(Method::GET, ready, "").await;
        if answer.status == 503 { Err(answer.text) } else { Ok(()) }
    })
    .await;
    role
}

/// A request whose body is JSON if it begins like JSON, and protobuf otherwise.
struct Input {
    /// `METHOD /path`
    request: &'static str,
    body: Vec<u8>,
    status: u16,
    /// A part of the answer.
    says: &'static str,
    /// The memory for what it creates, which docs/reference/limits.md allows on top.
    created_bytes: usize,
}

fn input(
    request: &'static str,
    body: impl Into<Vec<u8>>,
    status: u16,
    says: &'static str,
) -> Input {
    Input { request, body: body.into(), status, says, created_bytes: 0 }
}

impl Input {
    fn creating_apps(self, count: usize) -> Self {
        Self { created_bytes: count * (10 << 10), ..self }
    }

    /// Checks the answer, and the memory that `role` took for it.
    async fn check(&self, role: &Role) {
        let (method, path) = self.request.split_once(' ').expect("two words");
        let is_json = matches!(self.body.first(), Some(b'{' | b'['));
        let kind = if is_json { "application/json" } else { "application/x-protobuf" };
        let (url, headers) = (format!("http://{}{path}", role.address()), [("Content-Type", kind)]);
        let name = format!("{} {:.90}", self.request, String::from_utf8_lossy(&self.body));
        let meter = Meter::start(role);
        let method = method.parse().expect("a method");
        let answer = Api::new(role.api.address)
            .http
            .request(method, &url, &headers, self.body.clone())
            .await;
        let answer = answer.unwrap_or_else(|error| panic!("{name}: {error}"));
        let text = answer.text();
        assert_eq!(answer.status.as_u16(), self.status, "{name}: {text:.500}");
        assert!(text.contains(self.says), "{name}: {text:.500}");
        assert!(self.status < 400 || text.len() < 64 << 10, "{name}: {} bytes", text.len());
        meter.leaving_out(self.created_bytes).check(role, self.body.len(), &name);
    }
}

/// A process's memory before a request, in bytes.
struct Meter {
    resident: usize,
    /// The pages of the program, which it loads as it goes.
    program: usize,
}

impl Meter {
    fn start(role: &Role) -> Self {
        Self { resident: memory(role, "VmRSS:"), program: memory(role, "RssFile:") }
    }

    fn leaving_out(self, bytes: usize) -> Self {
        Self { resident: self.resident + bytes, ..self }
    }

    /// The peak since the start is at most 20 times `size` plus 32 MiB.
    fn check(&self, role: &Role, size: usize, name: &str) {
        let loaded = memory(role, "RssFile:").saturating_sub(self.program);
        let cost = memory(role, "VmHWM:").saturating_sub(self.resident + loaded);
        println!("{} KiB took {} MiB: {name:?}", size >> 10, cost >> 20);
        assert!(cost <= 20 * size + (32 << 20), "{size} bytes took {cost}: {name}");
    }
}

fn memory(role: &Role, field: &str) -> usize {
    let path = format!("/proc/{}/status", role.process.pid().as_raw_nonzero());
    let status = std::fs::read_to_string(path).expect("it runs");
    let line = status.lines().find_map(|line| line.strip_prefix(field)).expect("it has memory");
    line.trim().trim_end_matches(" kB").parse::<usize>().expect("a number") << 10
}

/// `template` with `count` copies of `item` in place of `@`. Each has its number in place of `#`.
fn many(template: &str, item: &str, count: usize) -> String {
    let items = Vec::from_iter((0..count).map(|n| item.replace('#', &format!("{n:x}"))));
    template.replace('@', &items.join(","))
}
