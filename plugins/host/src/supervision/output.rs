//! Passes a program's output on line by line, within limits.

use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::time::{Instant, sleep};

const LINE_BYTES_MAX: usize = 1_024;
/// In each [`WINDOW`].
const LINES_MAX: usize = 200;
const WINDOW: Duration = Duration::from_secs(10);
/// Follows each read whose lines are dropped, so that a flood costs the role little.
const FLOOD_PAUSE: Duration = Duration::from_millis(10);

/// Reads until all writers have ended.
pub(super) async fn forward(mut pipe: impl AsyncRead + Unpin, log: impl Fn(&str)) {
    let (mut buffer, mut line) = (vec![0; 16 << 10], Vec::new());
    let (mut began, mut lines) = (Instant::now(), 0);
    while let Ok(length @ 1..) = pipe.read(&mut buffer).await {
        if began.elapsed() >= WINDOW {
            (began, lines) = (Instant::now(), 0);
        }
        for piece in buffer[..length].split_inclusive(|it| *it == b'\n') {
            if lines > LINES_MAX {
                break;
            }
            line.extend(piece.iter().take(LINE_BYTES_MAX - line.len()));
            if piece.ends_with(b"\n") {
                lines += 1;
                match lines > LINES_MAX {
                    true => log("(too much output: lines are dropped)"),
                    false => log(&printable(String::from_utf8_lossy(&line).trim_end())),
                }
                line.clear();
            }
        }
        if lines > LINES_MAX || line.len() == LINE_BYTES_MAX {
            sleep(FLOOD_PAUSE).await;
        }
    }
    if !line.is_empty() {
        log(&printable(&String::from_utf8_lossy(&line)));
    }
}

/// A plugin's text as one line of limited length, without control characters.
pub fn printable(text: &str) -> String {
    let short = &text[..text.floor_char_boundary(LINE_BYTES_MAX)];
    short.replace(char::is_control, " ")
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    #[tokio::test]
    async fn lines_are_cut_cleaned_and_counted() {
        let output = format!("a\x1b[2Jb\r\n{}\n{}", "x".repeat(40_000), "flood\n".repeat(1_000));
        let lines = Mutex::new(Vec::new());
        forward(output.as_bytes(), |it| lines.lock().expect("no panic").push(it.to_owned())).await;
        let lines = lines.into_inner().expect("no panic");
        assert_eq!(lines[..2], ["a [2Jb".to_owned(), "x".repeat(LINE_BYTES_MAX)]);
        assert_eq!(lines[LINES_MAX - 1..], ["flood", "(too much output: lines are dropped)"]);
    }
}
