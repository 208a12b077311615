//! Finds what a user means by an id, a name, or a unique beginning of one.

use std::io::IsTerminal as _;

use meros_proto::spelling::suggestion;

use super::Failure;
use super::terminal::escape;

/// Protects removals by a short name: a repeated `remove web` must not hit `web-shop`.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(crate) struct Confirmation {
    /// Don't ask if only a part of the name was given
    #[arg(short, long)]
    yes: bool,
}

impl Confirmation {
    /// Succeeds if `wanted` is the whole name `found`, or the user agrees.
    pub(super) fn check(self, wanted: &str, found: &str) -> Result<(), Failure> {
        if self.yes || wanted == found {
            return Ok(());
        }
        let (wanted, found, mut answer) = (escape(wanted), escape(found), String::new());
        if std::io::stdin().is_terminal() && std::io::stderr().is_terminal() {
            errln!("remove {found}? [y/N]");
            // No answer means no.
            let _ = std::io::stdin().read_line(&mut answer);
        }
        if matches!(&*answer.trim().to_lowercase(), "y" | "yes") {
            return Ok(());
        }
        Err(Failure::new(format!("nothing was removed: {wanted} is short for {found}"))
            .hint("give the whole name, or --yes"))
    }
}

/// Finds the one of `all` that `wanted` names. `names` gives the id of each and then its other
/// names. `kind` and `list`, the command that lists them, are for errors.
pub(super) fn find<T>(
    (kind, list): (&str, &str),
    wanted: &str,
    mut all: Vec<T>,
    names: impl Fn(&T) -> Vec<&str>,
) -> Result<T, Failure> {
    let named: Vec<Vec<&str>> = all.iter().map(names).collect();
    let at = position(kind, wanted, &named)
        .map_err(|what| Failure::new(what).hint(format!("`meros {list}` lists them")))?;
    Ok(all.swap_remove(at))
}

fn position(kind: &str, wanted: &str, named: &[Vec<&str>]) -> Result<usize, String> {
    let tests: [fn(&[&str], &str) -> bool; 3] = [
        |names, wanted| names.first() == Some(&wanted),
        |names, wanted| names.iter().any(|name| name.eq_ignore_ascii_case(wanted)),
        |names, wanted| names.iter().any(|name| is_prefix(wanted, name)),
    ];
    for test in tests {
        let found: Vec<usize> = (0..named.len()).filter(|at| test(&named[*at], wanted)).collect();
        match found[..] {
            [] => {}
            [only] => return Ok(only),
            _ => {
                let ids: Vec<&str> = found.iter().take(5).map(|at| named[*at][0]).collect();
                return Err(format!(
                    "{} {kind}s match {wanted}, such as {}",
                    found.len(),
                    ids.join(", ")
                ));
            }
        }
    }
    Err(format!(
        "there is no {kind} {wanted}{}",
        suggestion(wanted, named.iter().flatten().copied())
    ))
}

/// A prefix doesn't end within a number that is part of a name: `node1` is not `node12`.
fn is_prefix(wanted: &str, name: &str) -> bool {
    let Some(rest) = name.strip_prefix(wanted).filter(|_| !wanted.is_empty()) else { return false };
    let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
    let is_number =
        wanted.len() + digits == name.len() && wanted.bytes().all(|b| b.is_ascii_digit());
    digits == 0 || is_number || !wanted.ends_with(|last: char| last.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exact_names_come_before_unique_prefixes() {
        let named =
            [vec!["c-S1", "S1", "db"], vec!["c-S20", "S20", "db-west"], vec!["9876543", "node12"]];
        for (wanted, found) in [
            ("s1", Some(0)),
            ("db", Some(0)),
            ("db-", Some(1)),
            ("987", Some(2)),
            ("d", None),
            ("S2", None),
            ("node1", None),
            ("", None),
        ] {
            assert_eq!(position("agent", wanted, &named).ok(), found, "{wanted}");
        }
    }
}
