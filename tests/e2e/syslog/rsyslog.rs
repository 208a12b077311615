//! Debian's rsyslog with the configuration of the manual. `MEROS_TEST_RSYSLOG` is the folder of `unpack-rsyslog`.

use std::collections::BTreeMap;
use std::fs;

use meros_test_kit::until;
use rustix::process::Signal;

use crate::home::Home;
use crate::process::Process;

pub(super) const MANUAL: &str = include_str!("../../../docs/reference/logs.md");

pub(super) struct Rsyslog {
    folder: String,
    pub(super) port: u16,
    /// Beside the manual's files, all messages are in this one.
    received: String,
    process: Option<Process>,
}

/// A message, as rsyslog has parsed it.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Message {
    pub(super) host: String,
    pub(super) priority: String,
    pub(super) time: String,
    pub(super) stream: String,
    pub(super) namespace: String,
    pub(super) app: String,
    pub(super) task: String,
    pub(super) offset: u64,
    pub(super) is_partial: bool,
    pub(super) text: String,
}

impl Rsyslog {
    /// It doesn't run yet. `None`: the test is skipped.
    pub(super) fn new(home: &Home) -> Option<Self> {
        let folder = std::env::var("MEROS_TEST_RSYSLOG").unwrap_or_default();
        if folder.is_empty() {
            eprintln!("skipped: needs MEROS_TEST_RSYSLOG");
            return None;
        }
        Some(Self {
            folder,
            port: home.ports.next(),
            received: home.join("received"),
            process: None,
        })
    }

    /// The agent's flag for it.
    pub(super) fn flag(&self, scheme: &str) -> String {
        format!("--syslog-address={scheme}://127.0.0.1:{}", self.port)
    }

    pub(super) fn start(&mut self, home: &Home) {
        self.start_with(home, manual_block(0).to_owned());
    }

    /// With `ca.pem`, `logs.pem` and `logs.key` of the test's directory.
    pub(super) fn start_with_tls(&mut self, home: &Home) {
        let is_kept = |line: &&str| !line.contains("imtcp");
        let rest = Vec::from_iter(manual_block(0).lines().filter(is_kept)).join("\n");
        self.start_with(home, format!("{rest}\n{}", manual_block(1)));
    }

    fn start_with(&mut self, home: &Home, config: String) {
        let data = ["namespace", "app", "task", "offset", "partial"];
        let data = data.map(|name| format!("%$!rfc5424-sd!meros@32473!{name}%")).join("|");
        let all =
            format!("%hostname%|%pri-text%|%timereported:::date-rfc3339%|%msgid%|{data}|%msg%");
        let parse = r#"action(type="mmpstrucdata")"#;
        let write = format!(r#"action(type="omfile" file="{}" template="all")"#, self.received);
        let listen = format!(r#"address="127.0.0.1" port="{}""#, self.port);
        let config = config
            .replace(parse, &format!("{parse} {write}"))
            .replace(r#"port="514""#, &listen)
            .replace(r#"port="6514""#, &listen)
            .replace("/var/log/meros", &home.join("logs"))
            .replace("/etc/rsyslog.d/", &home.join(""));
        let template = format!(r#"template(name="all" type="string" string="{all}\n")"#);
        let file = home.write("rsyslog.conf", format!("{template}\n{config}"));
        let folder = &self.folder;
        let line = [
            &format!("LD_LIBRARY_PATH={folder}/libraries"),
            &format!("{folder}/usr/sbin/rsyslogd"),
            "-n",
            "-iNONE",
            &format!("-M{folder}/libraries/rsyslog"),
            &format!("-f{file}"),
        ];
        self.process = Some(Process::start_program(home, "env".as_ref(), &line));
    }

    pub(super) fn pause(&self) {
        self.process.as_ref().expect("it runs").signal(Signal::STOP);
    }

    pub(super) async fn kill(&mut self) {
        let mut process = self.process.take().expect("it runs");
        process.signal(Signal::KILL);
        process.ended().await;
    }

    /// Whether its kernel has accepted bytes that it hasn't read.
    pub(super) fn has_unread_bytes(&self) -> bool {
        const LISTENING: &str = "0A";
        let sockets = fs::read_to_string("/proc/net/tcp").expect("Linux has it");
        sockets.lines().map(|line| Vec::from_iter(line.split_whitespace())).any(|fields| {
            let unread =
                fields[4].split_once(':').and_then(|it| u32::from_str_radix(it.1, 16).ok());
            // The end of a connection counts as one.
            fields[1].ends_with(&format!(":{:04X}", self.port))
                && fields[3] != LISTENING
                && unread > Some(1)
        })
    }

    /// All that it has written, in that order.
    pub(super) fn messages(&self) -> Vec<Message> {
        let bytes = fs::read(&self.received).unwrap_or_default();
        let whole = bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |end| end + 1);
        std::str::from_utf8(&bytes[..whole]).expect("it is UTF-8").lines().map(parse).collect()
    }

    /// Waits for an app's line `last`. Returns the messages of its stream in their order, without repeats.
    pub(super) async fn stream_until(&self, app: &str, last: &str) -> Vec<Message> {
        until(&format!("the line {last:?} of {app}"), async || {
            let mut all = self.messages();
            all.retain(|message| message.app == app);
            let found = all.iter().find(|message| message.text == last).cloned();
            let found = found
                .ok_or_else(|| format!("{} messages, and last {:?}", all.len(), all.last()))?;
            all.retain(|message| message.task == found.task && message.stream == found.stream);
            let mut by_offset = BTreeMap::new();
            for message in all {
                let first = by_offset.entry(message.offset).or_insert_with(|| message.clone());
                assert_eq!(*first, message, "a repeat differs");
            }
            Ok::<_, String>(by_offset.into_values().collect())
        })
        .await
    }

    /// The same, but only the texts.
    pub(super) async fn lines_until(&self, app: &str, last: &str) -> Vec<String> {
        self.stream_until(app, last).await.into_iter().map(|message| message.text).collect()
    }
}

fn manual_block(index: usize) -> &'static str {
    let block = MANUAL.split("```ini\n").nth(index + 1).and_then(|rest| rest.split_once("```"));
    block.expect("the manual has a configuration for TCP, and one for TLS").0
}

fn parse(line: &str) -> Message {
    let mut fields = line.splitn(10, '|').map(str::to_owned);
    let mut next = || fields.next().unwrap_or_else(|| panic!("a field is missing in {line}"));
    Message {
        host: next(),
        priority: next(),
        time: next(),
        stream: next(),
        namespace: next(),
        app: next(),
        task: next(),
        offset: next().parse().unwrap_or_else(|_| panic!("no offset in {line}")),
        is_partial: next() == "true",
        text: next(),
    }
}
