//! The two ways to a provider's sign-in: a browser that returns to loopback (RFC 8252), or a code (RFC 8628).

use std::env;
use std::process::{Command, Stdio};
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use meros_api::sessions::{Authorization, DeviceCodes, Order, SignIn};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::terminal::escape;
use meros_runtime::http::Query;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};

use super::masters::Masters;

const SIGN_IN_TIMEOUT: Duration = Duration::from_secs(600);
const HEAD_BYTES_MAX: u64 = 64 << 10;

pub(crate) fn redirect_uri(port: u16, provider: &str) -> String {
    format!("http://127.0.0.1:{port}/{provider}")
}

/// Returns the token of a new session.
pub(super) async fn sign_in(
    masters: &Masters,
    provider: &str,
    is_device: bool,
    port: u16,
) -> Result<String, Failure> {
    let flow = async {
        if is_device || browser().is_none() {
            let order = Order { provider: provider.to_owned(), ..Order::default() };
            match masters.post("/session/device", &order).await {
                Ok(codes) => return by_device(masters, provider, &codes).await,
                Err(failure) if is_device => return Err(failure),
                Err(failure) => errln!("warning: {}", escape(failure.what())),
            }
        }
        by_browser(masters, provider, port).await
    };
    let late = |_| Failure::new("the sign-in wasn't completed in time");
    Ok(timeout(SIGN_IN_TIMEOUT, flow).await.map_err(late)??.token.unwrap_or_default())
}

async fn by_device(
    masters: &Masters,
    provider: &str,
    codes: &DeviceCodes,
) -> Result<SignIn, Failure> {
    let [url, code] = [escape(&codes.url), escape(&codes.user_code)];
    errln!("Open this in any browser, and confirm the code {code}:\n\n    {url}\n");
    let mut seconds = codes.interval_seconds.clamp(1, 60);
    loop {
        sleep(Duration::from_secs(seconds)).await;
        let order = Order {
            provider: provider.to_owned(),
            device_code: codes.device_code.clone(),
            ..Order::default()
        };
        let answer: SignIn = masters.post("/session/token", &order).await?;
        match answer.slow_down {
            Some(slow_down) => seconds += if slow_down { 5 } else { 0 },
            None => return Ok(answer),
        }
    }
}

async fn by_browser(masters: &Masters, provider: &str, port: u16) -> Result<SignIn, Failure> {
    let failed = |error| {
        Failure::new(format!("127.0.0.1:{port}: {error}")).hint("use --device, or another --port")
    };
    let listener = TcpListener::bind(("127.0.0.1", port)).await.map_err(failed)?;
    let uri = redirect_uri(listener.local_addr().map_err(failed)?.port(), provider);
    let mut order = Order { provider: provider.to_owned(), redirect_uri: uri, ..Order::default() };
    let begun: Authorization = masters.post("/session/authorize", &order).await?;
    let url = &begun.url;
    errln!("Sign in with a browser on this host:\n\n    {}\n", escape(url));
    if let Some(program) =
        browser().filter(|_| url.starts_with("https://") || url.starts_with("http://"))
    {
        let mut command = Command::new(program);
        command.arg(url).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        // The user can still open the URL.
        std::thread::spawn(move || command.status());
    }
    // Browsers open connections that they never use.
    let mut reading = FuturesUnordered::new();
    let (mut stream, query) = loop {
        tokio::select! {
            accepted = listener.accept() => {
                reading.push(returned(accepted.map_err(failed)?.0, provider, &begun.state));
            }
            Some(read) = reading.next() => if let Some(found) = read { break found },
        }
    };
    let outcome = match query.filled("code") {
        Some(code) => {
            (order.code, order.verifier) = (code.into(), begun.verifier.clone());
            masters.post("/session/token", &order).await
        }
        None => {
            let why = query.filled("error_description").or(query.get("error")).unwrap_or_default();
            Err(Failure::new(format!("the provider refused: {why}")))
        }
    };
    let message = outcome
        .as_ref()
        .map_or_else(Failure::what, |_| "You are signed in, and can close this tab.");
    let answer = format!(
        "HTTP/1.1 200 OK\r\ncontent-type: text/plain; charset=utf-8\r\nx-content-type-options: nosniff\r\n\
         connection: close\r\ncontent-length: {}\r\n\r\n{message}",
        message.len()
    );
    // The terminal says the same.
    let _ = stream.write_all(answer.as_bytes()).await;
    outcome
}

/// The query of a request, if that is this sign-in's return from its provider.
async fn returned(
    mut stream: TcpStream,
    provider: &str,
    state: &str,
) -> Option<(TcpStream, Query)> {
    let mut lines = BufReader::new((&mut stream).take(HEAD_BYTES_MAX)).lines();
    let first = lines.next_line().await.ok()??;
    while !lines.next_line().await.ok()??.is_empty() {}
    let query = Query::parse(first.strip_prefix(&format!("GET /{provider}?"))?.split(' ').next()?);
    (query.filled("state") == Some(state)).then_some((stream, query))
}

/// The program that opens URLs.
fn browser() -> Option<String> {
    let variable = |name| env::var(name).ok().filter(|it| !it.is_empty());
    let desktop = variable("DISPLAY").or_else(|| variable("WAYLAND_DISPLAY"));
    variable("BROWSER").or(desktop.map(|_| "xdg-open".to_owned()))
}
