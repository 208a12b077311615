//! Debian's `pebble`: an ACME authority, with a DNS server that leads every name to a gateway of the test.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use meros_test_kit::until;
use serde_json::json;

use super::self_signed;
use super::site::{HTTP, HTTPS, curl, loopback_address};
use crate::home::Home;
use crate::process::Process;

pub(super) struct Pebble {
    ip: String,
    pub(super) authority: Process,
    _dns: Process,
}

impl Pebble {
    pub(super) fn is_missing() -> bool {
        let is_missing = !Path::new("/usr/bin/pebble").exists();
        if is_missing {
            eprintln!("skipped: needs Debian's pebble");
        }
        is_missing
    }

    /// It requires an external account. Its root goes into the file `trusted.pem`.
    pub(super) async fn start(home: &Home, gateway_ip: &str, life_seconds: u64) -> Self {
        let (ip, secret) = (loopback_address(), "ab-_".repeat(11));
        let [certificate, key] = self_signed(&ip, 2100);
        let settings = json!({"pebble": {
            "listenAddress": format!("{ip}:14000"),
            "managementListenAddress": format!("{ip}:15000"),
            "certificate": home.write("pebble.pem", certificate),
            "privateKey": home.write("pebble.key", key),
            "httpPort": HTTP,
            "tlsPort": HTTPS,
            "certificateValidityPeriod": life_seconds,
            "externalAccountBindingRequired": true,
            "externalAccountMACKeys": {"ours": secret},
        }});
        home.write("pebble.json", settings);
        home.write("eab", secret + "\r\n");
        let start = |line: String| {
            Process::start_program(home, Path::new("env"), &Vec::from_iter(line.split(' ')))
        };
        let dns = start(format!(
            "pebble-challtestsrv -dns01={ip}:18053 -management={ip}:18055 -defaultIPv4={gateway_ip} -defaultIPv6= \
             -http01= -https01= -tlsalpn01="
        ));
        let authority = start(format!(
            "PEBBLE_VA_NOSLEEP=1 PEBBLE_WFE_NONCEREJECT=0 pebble -config pebble.json -dnsserver {ip}:18053"
        ));
        let line = format!(
            "--cacert pebble.pem -o trusted.pem https://{ip}:15000/roots/0 https://{ip}:14000/dir {ip}:18055"
        );
        until("pebble", async || {
            let said = curl(home, &line).await;
            if said.contains("curl: (") { Err(said) } else { Ok(()) }
        })
        .await;
        Self { ip, authority, _dns: dns }
    }

    /// The command that names it, without the external account.
    pub(super) fn set_without_account(&self) -> String {
        format!(
            "acme set https://{}:14000/dir --agree-to-terms --authority pebble.pem --email a@example.com",
            self.ip
        )
    }

    pub(super) fn set(&self) -> String {
        self.set_without_account() + " --eab-key-id ours --eab-key-file eab"
    }

    /// The options for a provider of lego that writes to this DNS server, and needs the variable `PASSWORD`.
    pub(super) fn dns_options(&self, home: &Home, password: &str) -> String {
        let script = format!(
            r#"#!/bin/sh
            [ "$PASSWORD" = right-password ] || exit 3
            [ "$1" = present ] && verb=set || verb=clear
            curl -s --noproxy '*' -d "{{\"host\": \"$2\", \"value\": \"$3\"}}" {}:18055/$verb-txt"#,
            self.ip
        );
        let program = home.write("provider", script);
        fs::set_permissions(&program, Permissions::from_mode(0o755)).unwrap();
        home.write("dns.env", format!("export EXEC_PATH={program}\r\nPASSWORD='{password}'\r\n"));
        format!(
            " --dns exec --dns-env-file dns.env --dns-option=--dns.disable-cp --dns-option=--dns.resolvers={}:18053",
            self.ip
        )
    }

    pub(super) async fn resolve(&self, home: &Home, name: &str, ip: &str) {
        let record = json!({"host": name, "addresses": [ip]});
        assert_eq!(curl(home, &format!("-d {record} {}:18055/add-a", self.ip)).await, "");
    }

    pub(super) fn orders(&self) -> usize {
        self.authority.stdout().matches("Added order").count()
    }
}
