//! Lets our packets through the host's firewall. Docker, ufw and firewalld drop packets in tables of their
//! own, which no rule in ours can overrule. Our own tables still decide what passes.

use std::process::{Command, Stdio};
use std::sync::{Arc, Mutex, MutexGuard};

use meros_runtime::sync::lock;
use tracing::warn;

use crate::order::BALANCED;
use crate::tools::succeeds;

/// Rules for iptables and settings for firewalld. A program that the host lacks is left out.
/// Clones are the same one.
#[derive(Debug, Clone)]
pub struct Opening {
    /// The comment of each rule.
    owner: String,
    /// Each is a chain and a match.
    rules: Vec<String>,
    /// Each is a zone's option, and what follows `--add-` and `--remove-`.
    settings: Vec<(Option<&'static str>, String)>,
    /// Is locked while a firewall is changed.
    is_open: Arc<Mutex<bool>>,
}

impl Opening {
    pub fn for_balancer(table: &str) -> Self {
        let rule = format!("FORWARD -m connmark --mark {BALANCED:#x}/{BALANCED:#x}");
        Self {
            owner: table.to_owned(),
            rules: vec![rule],
            settings: Vec::new(),
            is_open: Arc::default(),
        }
    }

    /// What containers send and receive, and their DNS queries. A final `+` stands for any text.
    pub(crate) fn for_devices(owner: &str, devices: &str) -> Self {
        let forwarded = ["-i", "-o"].map(|way| format!("FORWARD {way} {devices}"));
        let dns = ["udp", "tcp"].map(|it| format!("INPUT -i {devices} -p {it} --dport 53"));
        let settings = vec![(Some("--zone=trusted"), format!("interface={devices}"))];
        Self {
            owner: owner.to_owned(),
            rules: [forwarded, dns].concat(),
            settings,
            is_open: Arc::default(),
        }
    }

    pub(crate) fn with_udp_port(mut self, port: u16) -> Self {
        self.rules.push(format!("INPUT -p udp --dport {port}"));
        self.settings.push((None, format!("port={port}/udp")));
        self
    }

    /// firewalld trusts the devices already.
    pub(crate) fn with_icmp(mut self, devices: &str) -> Self {
        self.rules.push(format!("INPUT -i {devices} -p icmp"));
        self
    }

    /// Adds what is missing.
    pub fn open(&self) {
        let mut is_open = self.lock();
        self.add(!*is_open);
        *is_open = true;
    }

    /// The same after a firewall has changed, unless this is closed.
    pub(crate) fn restore(&self, has_firewalld_changed: bool) {
        let is_open = self.lock();
        if *is_open {
            self.add(has_firewalld_changed);
        }
    }

    pub fn close(&self) {
        let mut is_open = self.lock();
        *is_open = false;
        self.rules.iter().for_each(|rule| _ = self.iptables("--delete", rule));
        self.firewalld("remove");
    }

    /// firewalld takes seconds, so it is asked only if it may lack something. If it uses iptables, it flushes our
    /// rules when it starts.
    fn add(&self, may_firewalld_lack_it: bool) {
        let missing = self.rules.iter().filter(|rule| !self.iptables("--check", rule));
        let inserted = missing.filter(|rule| self.iptables("--insert", rule)).count();
        // It may have stopped during the first attempt.
        if (may_firewalld_lack_it || inserted > 0)
            && !self.firewalld("add")
            && !self.firewalld("add")
        {
            warn!(owner = self.owner, "firewalld refused our devices, and may block containers");
        }
    }

    fn lock(&self) -> MutexGuard<'_, bool> {
        lock(&self.is_open)
    }

    fn iptables(&self, verb: &str, rule: &str) -> bool {
        let rule = format!("--wait 5 {verb} {rule} -j ACCEPT -m comment --comment");
        succeeds(Command::new("iptables").args(rule.split(' ')).arg(&self.owner))
    }

    /// False if it runs and refuses. A reload keeps only what is permanent.
    fn firewalld(&self, verb: &str) -> bool {
        let command = || {
            let mut command = Command::new("firewall-cmd");
            command.stdin(Stdio::null());
            command
        };
        if self.settings.is_empty() || !succeeds(command().arg("--state")) {
            return true;
        }
        let mut is_done = true;
        for scope in [None, Some("--permanent")] {
            for (zone, setting) in &self.settings {
                is_done &=
                    succeeds(command().args(scope).args(zone).arg(format!("--{verb}-{setting}")));
            }
        }
        is_done
    }
}
