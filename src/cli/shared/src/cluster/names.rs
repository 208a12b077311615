//! Finds what a user means by an id, a name, or a unique beginning of one.
//!
//! A beginning may not end within a number, so `node1` never means `node12`. Eight characters of a
//! generated id count as the whole id.

use meros_proto::spelling::suggestion;

use crate::failure::Failure;
use crate::output::confirmation::Confirmation;

/// So many characters of an id are not typed by accident.
const ID_PREFIX_MIN: usize = 8;
/// Shorter words, such as `db`, occur in generated ids by chance.
pub(super) const GENERATED_PART_MIN: usize = 4;

/// Finds the one of `all` that `wanted` names. `names` gives the id of each and then its other
/// names. `kind` and `list`, the command that lists them, are for errors.
pub fn find<T>(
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

/// [`find`] for a command that changes what it finds: a short name needs a confirmation.
pub fn find_to_change<T>(
    kind: (&str, &str),
    wanted: &str,
    all: Vec<T>,
    names: impl Fn(&T) -> Vec<&str>,
    confirmation: Confirmation,
) -> Result<T, Failure> {
    let found = find(kind, wanted, all, &names)?;
    if let Some(name) = shortened(wanted, &names(&found)) {
        confirmation.change_by_short_name(wanted, name)?;
    }
    Ok(found)
}

/// The one of `names` that `wanted` is short for. The first of them is a generated id.
fn shortened<'a>(wanted: &str, names: &[&'a str]) -> Option<&'a str> {
    let is_id = wanted.len() >= ID_PREFIX_MIN && names.first()?.starts_with(wanted);
    let is_whole = |name: &&str| {
        let is_its_group = name.strip_prefix(wanted).is_some_and(|rest| rest.starts_with('/'));
        is_its_group || name.eq_ignore_ascii_case(wanted)
    };
    if is_id || names.iter().any(is_whole) {
        return None;
    }
    names.iter().copied().find(|name| is_prefix(wanted, name))
}

fn position(kind: &str, wanted: &str, named: &[Vec<&str>]) -> Result<usize, String> {
    let tests: [fn(&[&str], &str) -> bool; 4] = [
        |names, wanted| names.first() == Some(&wanted),
        |names, wanted| names.iter().any(|name| name.eq_ignore_ascii_case(wanted)),
        |names, wanted| names.iter().skip(1).any(|name| is_prefix(wanted, name)),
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
    fn a_name_is_short_unless_it_is_whole_or_much_of_an_id() {
        let names = ["db3f09c2-77aa", "S1", "db-west", "shop/db"];
        for (wanted, whole) in [
            ("s1", None),
            ("db-west", None),
            ("db3f09c2", None),
            ("shop", None),
            ("shop/d", Some("shop/db")),
            ("db3", Some("db3f09c2-77aa")),
            ("db-", Some("db-west")),
        ] {
            assert_eq!(shortened(wanted, &names), whole, "{wanted}");
        }
    }

    #[test]
    fn the_beginning_of_a_name_comes_before_that_of_a_generated_id() {
        let named = [vec!["dbe7-S0", "S0", "web"], vec!["dbe7-S1", "S1", "db-west"]];
        assert_eq!(position("agent", "db", &named), Ok(1));
    }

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
