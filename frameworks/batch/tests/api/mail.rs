//! A mail relay that demands encryption. Deliveries over TLS are in `tests/conformance/batch`.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::mpsc;
use std::time::Duration;

use meros_plugin_api::Plugins;
use serde_json::{Value, json};

use crate::Server;

#[test]
fn without_a_user_tls_begins_when_the_relay_asks_for_it() {
    let relay = TcpListener::bind("127.0.0.1:0").unwrap();
    let (address, (heard, verbs)) = (relay.local_addr().unwrap(), mpsc::channel());
    std::thread::spawn(move || {
        for mut client in relay.incoming().take(2).map(Result::unwrap) {
            write!(client, "220 relay\r\n").unwrap();
            for line in BufReader::new(client.try_clone().unwrap()).lines().map_while(Result::ok) {
                let verb = line.split(' ').next().unwrap().to_owned();
                let reply = match &*verb {
                    "EHLO" => "250-relay\r\n250 STARTTLS",
                    "QUIT" => "221 bye",
                    "STARTTLS" => "454 not now",
                    _ => "530 5.7.0 Must issue a STARTTLS command first",
                };
                let _ = (write!(client, "{reply}\r\n"), heard.send(verb));
            }
        }
    });
    let flags = [format!("--notify-hosts={address}"), format!("--mail-server={address}")];
    let server = Server::with_flags(
        Plugins::default(),
        &[&flags[0], &flags[1], "--mail-from=a@example.test"],
    );
    let job =
        json!({"task": {"cmd": "x"}, "notify": {"on": ["deleted"], "mail": ["b@example.test"]}});
    assert_eq!(server.call("PUT /v1/batch/jobs/a", &job).0, 201);
    server.call("DELETE /v1/batch/jobs/a", &Value::Null);
    let verbs = std::iter::from_fn(|| verbs.recv_timeout(Duration::from_secs(30)).ok());
    let verbs: Vec<_> = verbs.filter(|verb| verb != "QUIT").take(4).collect();
    assert_eq!(verbs, ["EHLO", "MAIL", "EHLO", "STARTTLS"]);
}
