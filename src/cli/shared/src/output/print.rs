//! Prints like `println!` and `eprintln!`, but a reader that has left (`| head`) is not an error.
//! The command continues, so that its exit code still says how it went.

use std::cell::{Cell, RefCell};
use std::fmt;
use std::io::{self, IsTerminal, Write as _};
use std::time::Duration;

/// Prints a line on standard output.
#[macro_export]
macro_rules! outln {
    () => { $crate::outln!("") };
    ($($text:tt)*) => { $crate::output::print::print(format_args!("{}\n", format_args!($($text)*))) };
}

/// Prints a line on standard error.
#[macro_export]
macro_rules! errln {
    ($($text:tt)*) => { $crate::output::print::print_error(format_args!("{}\n", format_args!($($text)*))) };
}

/// Writes to standard output. Exits if output is lost for another reason, such as a full disk.
pub fn print(text: fmt::Arguments<'_>) {
    if CAPTURED.with_borrow_mut(|all| all.as_mut().map(|all| *all += &text.to_string())).is_some() {
        return;
    }
    clear_status();
    if let Err(error) = io::stdout().write_fmt(text)
        && error.kind() != io::ErrorKind::BrokenPipe
    {
        print_error(format_args!("error: write the output: {error}\n"));
        std::process::exit(crate::failure::EXIT_FAILED.into());
    }
}

pub fn print_error(text: fmt::Arguments<'_>) {
    clear_status();
    // There is no other place to report this failure.
    let _ = io::stderr().write_fmt(text);
}

thread_local! {
    static CAPTURED: RefCell<Option<String>> = const { RefCell::new(None) };
    static SHOWS_STATUS: Cell<bool> = const { Cell::new(false) };
}

/// Returns what this thread would print during `work`.
pub(crate) async fn captured<E>(work: impl Future<Output = Result<(), E>>) -> Result<String, E> {
    CAPTURED.set(Some(String::new()));
    let (result, text) = (work.await, CAPTURED.take());
    result.map(|()| text.unwrap_or_default())
}

/// If `work` takes more than a second, a terminal shows `label` and the time until other output comes.
pub async fn with_progress<T>(label: impl fmt::Display, work: impl Future<Output = T>) -> T {
    if !io::stderr().is_terminal() {
        return work.await;
    }
    let (mut work, mut seconds) = (std::pin::pin!(work), 0);
    loop {
        if let Ok(result) = tokio::time::timeout(Duration::from_secs(1), &mut work).await {
            if seconds > 0 {
                clear_status();
            }
            return result;
        }
        seconds += 1;
        print_error(format_args!("{label}… {seconds} s"));
        SHOWS_STATUS.set(true);
    }
}

fn clear_status() {
    if SHOWS_STATUS.replace(false) {
        print_error(format_args!("\r\x1b[K"));
    }
}
