//! Asks before a command does something that the user may not have meant.
//!
//! Only a terminal is asked. Without one, [`Confirmation::ask_or_warn`] continues, and the other questions
//! fail.

use std::io::IsTerminal as _;

use super::terminal::escape;
use crate::failure::Failure;

/// The option `--yes`.
#[derive(Debug, Clone, Copy, Default, clap::Args)]
pub struct Confirmation {
    /// Don't ask for confirmation
    #[arg(short, long)]
    yes: bool,
}

impl Confirmation {
    /// Prints `concern` as a warning. At a terminal, fails unless the user agrees to continue.
    pub fn ask_or_warn(self, concern: &str) -> Result<(), Failure> {
        errln!("warning: {}", escape(concern));
        if self.yes || !is_interactive() || agrees("continue?") {
            return Ok(());
        }
        Err(Failure::new("nothing was changed"))
    }

    /// Fails if `wanted` is only a part of the name `found`, unless the user agrees at a terminal. `--yes` doesn't
    /// agree: a script that repeats `remove web --yes` must not hit `web-shop`.
    pub fn change_by_short_name(self, wanted: &str, found: &str) -> Result<(), Failure> {
        if wanted == found {
            return Ok(());
        }
        let (wanted, found) = (escape(wanted), escape(found));
        if !self.yes && is_agreed(&format!("{wanted} means {found}; continue?")) {
            return Ok(());
        }
        Err(Failure::new(format!("nothing was changed: {wanted} is short for {found}"))
            .hint("give the whole name"))
    }

    /// Fails unless `--yes` is given or the user agrees at a terminal.
    pub fn require(self, concern: &str) -> Result<(), Failure> {
        errln!("warning: {}", escape(concern));
        if self.yes || is_interactive() && agrees("continue?") {
            return Ok(());
        }
        Err(Failure::new("nothing was changed").hint("--yes confirms it"))
    }
}

/// Whether the user says yes at a terminal. No option answers it.
pub fn is_agreed(question: &str) -> bool {
    is_interactive() && agrees(question)
}

fn is_interactive() -> bool {
    std::io::stdin().is_terminal() && std::io::stderr().is_terminal()
}

fn agrees(question: &str) -> bool {
    super::print::print_error(format_args!("{question} [y/N] "));
    let mut answer = String::new();
    // No answer means no.
    let _ = std::io::stdin().read_line(&mut answer);
    matches!(&*answer.trim().to_lowercase(), "y" | "yes")
}
