//! Prints like `println!` and `eprintln!`, but a reader that has left (`| head`) is not an error.
//! The command continues, so that its exit code still says how it went.

use std::fmt;
use std::io::{self, Write as _};

/// Prints a line on standard output.
macro_rules! outln {
    () => { outln!("") };
    ($($text:tt)*) => { $crate::output::print(format_args!("{}\n", format_args!($($text)*))) };
}

/// Prints a line on standard error.
macro_rules! errln {
    ($($text:tt)*) => { $crate::output::print_error(format_args!("{}\n", format_args!($($text)*))) };
}

/// Writes to standard output. Exits if output is lost for another reason, such as a full disk.
pub(crate) fn print(text: fmt::Arguments<'_>) {
    if let Err(error) = io::stdout().write_fmt(text)
        && error.kind() != io::ErrorKind::BrokenPipe
    {
        print_error(format_args!("error: write the output: {error}\n"));
        std::process::exit(crate::EXIT_FAILED.into());
    }
}

pub(crate) fn print_error(text: fmt::Arguments<'_>) {
    // There is no other place to report this failure.
    let _ = io::stderr().write_fmt(text);
}
