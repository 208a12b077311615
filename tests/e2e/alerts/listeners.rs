//! Stand-ins on loopback for a webhook and a mail server.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use meros_test_kit::until;
use serde_json::Value;

use crate::http::{list, text};

/// The part of each URL that must stay secret.
pub(super) const SECRET: &str = "s3cret-path";

#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum Mode {
    #[default]
    Takes,
    Refuses,
    Hangs,
    /// To another path of its own.
    Redirects,
}

pub(super) struct Hook {
    pub(super) address: SocketAddr,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    mode: Mode,
    /// The first lines of all requests.
    requests: Vec<String>,
    /// The bodies of those that it has taken.
    taken: Vec<Value>,
}

pub(super) struct MailServer {
    pub(super) address: SocketAddr,
    /// Each with the client's commands before it.
    mails: Arc<Mutex<Vec<String>>>,
}

impl Hook {
    pub(super) fn start(mode: Mode) -> Self {
        let state = Arc::new(Mutex::new(State { mode, ..State::default() }));
        let shared = Arc::clone(&state);
        Self { address: listen(move |stream| answer(stream, &shared)), state }
    }

    pub(super) fn url(&self) -> String {
        format!("http://{}/{SECRET}", self.address)
    }

    pub(super) fn set(&self, mode: Mode) {
        self.state.lock().unwrap().mode = mode;
    }

    pub(super) fn requests(&self) -> Vec<String> {
        self.state.lock().unwrap().requests.clone()
    }

    pub(super) fn messages(&self) -> Vec<Value> {
        self.state.lock().unwrap().taken.clone()
    }

    /// The entries about `name` in all messages.
    pub(super) fn about(&self, name: &str) -> Vec<Value> {
        let all = self.messages().into_iter().flat_map(|it| list(&it["alerts"]).to_vec());
        all.filter(|it| it["name"] == name).collect()
    }

    /// Waits until it has taken exactly the entries with these statuses about `name`.
    pub(super) async fn gets(&self, name: &str, statuses: &[&str]) -> Vec<Value> {
        until(&format!("{statuses:?} about {name}"), async || {
            let all = self.about(name);
            let is_expected = all.iter().map(|it| text(&it["status"])).eq(statuses.iter().copied());
            if is_expected { Ok(all) } else { Err(Value::from(self.messages())) }
        })
        .await
    }

    /// Waits for `count` more requests.
    pub(super) async fn is_called(&self, count: usize) {
        let wanted = self.requests().len() + count;
        until("requests", async || {
            Some(()).filter(|()| self.requests().len() >= wanted).ok_or("too few")
        })
        .await;
    }
}

impl MailServer {
    pub(super) fn start() -> Self {
        let mails = Arc::<Mutex<Vec<String>>>::default();
        let shared = Arc::clone(&mails);
        Self { address: listen(move |stream| take_mail(stream, &shared)), mails }
    }

    pub(super) fn mails(&self) -> Vec<String> {
        self.mails.lock().unwrap().clone()
    }

    pub(super) async fn gets(&self, part: &str) -> String {
        until(part, async || {
            let all = self.mails();
            all.iter().find(|it| it.contains(part)).cloned().ok_or_else(|| all.join("\n"))
        })
        .await
    }
}

fn listen(serve: impl Fn(TcpStream) -> io::Result<()> + Clone + Send + 'static) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = listener.local_addr().expect("it is bound");
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let serve = serve.clone();
            thread::spawn(move || serve(stream));
        }
    });
    address
}

fn answer(mut stream: TcpStream, state: &Mutex<State>) -> io::Result<()> {
    let mut reader = BufReader::new(stream.try_clone()?);
    let head = Vec::from_iter(
        reader.by_ref().lines().map_while(Result::ok).take_while(|it| !it.is_empty()),
    );
    let length = head.iter().find_map(|it| it.strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    reader.read_exact(&mut body)?;
    let mut state = state.lock().unwrap();
    state.requests.extend(head.first().cloned());
    let status = match state.mode {
        Mode::Takes => "200 OK",
        Mode::Refuses => "404 Not Found",
        Mode::Redirects => "307 Temporary Redirect\r\nlocation: /elsewhere",
        Mode::Hangs => {
            drop(state);
            return reader.read_to_end(&mut body).map(drop);
        }
    };
    if state.mode == Mode::Takes {
        state.taken.extend(serde_json::from_slice::<Value>(&body));
    }
    write!(stream, "HTTP/1.1 {status}\r\ncontent-length: 0\r\n\r\n")
}

/// It offers no STARTTLS.
fn take_mail(mut stream: TcpStream, mails: &Mutex<Vec<String>>) -> io::Result<()> {
    let (mut dialogue, mut is_data) = (String::new(), false);
    stream.write_all(b"220 mail\r\n")?;
    for line in BufReader::new(stream.try_clone()?).lines() {
        let line = line?;
        dialogue += &format!("{line}\n");
        let reply = match (is_data, line.as_str()) {
            (true, ".") => "250 taken",
            (true, _) => continue,
            (false, "RCPT TO:<gone@a.test>") => "550 no such user",
            (false, "DATA") => "354 go on",
            (false, "QUIT") => "221 bye",
            (false, _) if line.starts_with("EHLO") => "250-mail\r\n250 AUTH PLAIN",
            (false, _) => "250 fine",
        };
        if is_data || line.starts_with("AUTH") {
            mails.lock().unwrap().push(std::mem::take(&mut dialogue));
        }
        is_data = line == "DATA";
        write!(stream, "{reply}\r\n")?;
    }
    Ok(())
}
