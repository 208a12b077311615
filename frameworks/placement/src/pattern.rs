//! The patterns of LIKE and UNLIKE, compiled within a memory budget.
//!
//! With all of Unicode, `\w{100}` compiles to megabytes. Host names and attributes are nearly always
//! ASCII, so classes are reduced to it, which changes no match. For another text the pattern is
//! compiled again, with that text's characters.

use regex_automata::nfa::thompson::pikevm::PikeVM;
use regex_automata::nfa::thompson::{Compiler, Config, WhichCaptures};
use regex_syntax::hir::{Class, ClassUnicode, ClassUnicodeRange, Hir, HirKind, Repetition};

use crate::{Constraint, Operator};

/// What the patterns of one app, pod or job may cost together.
pub const PATTERN_BYTES_MAX: usize = 2 << 20;
/// The same for stored definitions, which may be older than that limit.
const STORED_BYTES_MAX: usize = 16 << 20;

/// The cost of any pattern: its matcher without states.
const FRAME_BYTES: usize = 1 << 10;
/// The cost of parsing one byte.
const SYNTAX_BYTES: usize = 32;
/// The cost of parsing a class that may have all ranges of Unicode's letters.
const CLASS_BYTES: usize = 8 << 10;

/// Why a text is no pattern.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    /// It is no regular expression. Holds the parser's reason.
    #[error("{0}")]
    Syntax(String),
    /// It costs more than the budget has left.
    #[error("it is too complex")]
    TooComplex,
}

/// A pattern that has to match a whole text.
#[derive(Debug)]
pub struct Pattern {
    source: String,
    ascii: PikeVM,
}

/// The bytes that a set of patterns may still cost. A pattern that doesn't fit uses them up.
#[derive(Debug)]
pub struct PatternBudget(usize);

impl PatternBudget {
    /// A budget of `bytes`.
    pub fn new(bytes: usize) -> Self {
        Self(bytes)
    }

    /// The budget for the patterns of a stored definition.
    pub fn stored() -> Self {
        Self(STORED_BYTES_MAX)
    }

    /// Compiles a pattern, and deducts its cost.
    ///
    /// # Errors
    /// See [`PatternError`].
    pub fn compile(&mut self, source: &str) -> Result<Pattern, PatternError> {
        let left = self.0.checked_sub(parsing_cost(source));
        self.0 = left.unwrap_or(0);
        let ascii = matcher(&parse(source, left.is_some())?, "", self.0);
        let size = ascii.as_ref().map_or(usize::MAX, |it| it.get_nfa().memory_usage());
        self.0 = self.0.saturating_sub(size);
        Ok(Pattern { source: source.to_owned(), ascii: ascii.ok_or(PatternError::TooComplex)? })
    }

    /// Deducts the cost of `sources`. Returns whether it was enough, whatever their syntax.
    pub fn covers<'a>(&mut self, sources: impl IntoIterator<Item = &'a str>) -> bool {
        sources.into_iter().all(|it| !matches!(self.compile(it), Err(PatternError::TooComplex)))
    }
}

impl Pattern {
    /// Checks the syntax without compiling.
    ///
    /// # Errors
    /// See [`PatternError`].
    pub fn check_syntax(source: &str) -> Result<(), PatternError> {
        parse(source, parsing_cost(source) <= STORED_BYTES_MAX).map(drop)
    }

    /// What `source` takes of a budget, up to [`PATTERN_BYTES_MAX`].
    pub fn cost(source: &str) -> usize {
        let mut budget = PatternBudget::new(PATTERN_BYTES_MAX);
        budget.covers([source]);
        PATTERN_BYTES_MAX - budget.0
    }

    /// Whether all of `text` matches.
    pub fn is_match(&self, text: &str) -> bool {
        let matches = |matcher: &PikeVM| matcher.is_match(&mut matcher.create_cache(), text);
        if text.is_ascii() {
            return matches(&self.ascii);
        }
        let syntax = parse(&self.source, true).ok();
        syntax.and_then(|it| matcher(&it, text, STORED_BYTES_MAX)).is_some_and(|it| matches(&it))
    }
}

impl Constraint {
    /// The value of LIKE and UNLIKE.
    pub fn pattern(&self) -> Option<&str> {
        self.value.as_deref().filter(|_| matches!(self.operator, Operator::Like | Operator::Unlike))
    }
}

/// An estimate from the text, because the parser has no limit of its own.
fn parsing_cost(source: &str) -> usize {
    let count = |part: &str| source.matches(part).count();
    let named: usize = [r"\w", r"\W", r"\p", r"\P"].map(count).iter().sum();
    // Where case is ignored, each class is extended character by character.
    let ignores_case = source.split("(?").skip(1).any(|group| {
        group.chars().take_while(|c| c.is_ascii_alphabetic() || *c == '-').any(|flag| flag == 'i')
    });
    let folded = if ignores_case { count("[") } else { 0 };
    FRAME_BYTES + SYNTAX_BYTES * source.len() + CLASS_BYTES * (named + folded)
}

fn parse(source: &str, is_affordable: bool) -> Result<Hir, PatternError> {
    if !is_affordable {
        return Err(PatternError::TooComplex);
    }
    regex_syntax::parse(&format!("^(?:{source})$")).map_err(|error| {
        PatternError::Syntax(match error {
            regex_syntax::Error::Parse(error) => error.kind().to_string(),
            regex_syntax::Error::Translate(error) => error.kind().to_string(),
            other => other.to_string(),
        })
    })
}

/// A matcher for texts of ASCII and the characters of `more`. `None`: it exceeds `bytes_max`.
fn matcher(syntax: &Hir, more: &str, bytes_max: usize) -> Option<PikeVM> {
    let ranges = more.chars().map(|c| (c, c)).chain([('\0', '\x7f')]);
    let alphabet = ClassUnicode::new(ranges.map(|(from, to)| ClassUnicodeRange::new(from, to)));
    let config =
        Config::new().nfa_size_limit(Some(bytes_max)).which_captures(WhichCaptures::Implicit);
    let nfa = Compiler::new().configure(config).build_from_hir(&reduced(syntax, &alphabet)).ok()?;
    PikeVM::new_from_nfa(nfa).ok()
}

/// `syntax` with only the characters of `alphabet` in its classes. The parser limits the depth.
fn reduced(syntax: &Hir, alphabet: &ClassUnicode) -> Hir {
    let all = |parts: &[Hir]| parts.iter().map(|part| reduced(part, alphabet)).collect();
    match syntax.kind() {
        HirKind::Class(Class::Unicode(class)) => {
            let mut common = alphabet.clone();
            common.intersect(class);
            Hir::class(Class::Unicode(common))
        }
        HirKind::Repetition(Repetition { min, max, greedy, sub }) => {
            let sub = Box::new(reduced(sub, alphabet));
            Hir::repetition(Repetition { min: *min, max: *max, greedy: *greedy, sub })
        }
        HirKind::Capture(group) => reduced(&group.sub, alphabet),
        HirKind::Concat(parts) => Hir::concat(all(parts)),
        HirKind::Alternation(parts) => Hir::alternation(all(parts)),
        _ => syntax.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_what_they_match_with_all_of_unicode() {
        let sources = [
            r"\w+",
            r"\W*",
            r"z.rich",
            "zürich|a",
            r"[^a]+",
            r"(?i)Z[Ü]RICH",
            r"(?i)k",
            r"\d{2}",
            r"\p{Greek}*",
            r"\p{Greek}{2}|a",
            r"a\b.*",
            "",
            "a)|(b",
            r"(?-u:\w)+",
            r"(r|ab)*?1",
        ];
        let texts =
            ["", "a", "ax", "a-b", "aü", "zürich", "K", "\u{212a}", "12", "١٢", "αβ", "abr1", "\n"];
        for source in sources {
            let (ours, full) = (PatternBudget::stored().compile(source), crate::pattern(source));
            let (ours, full) = (ours.unwrap(), full.unwrap());
            for text in texts {
                assert_eq!(ours.is_match(text), full.is_match(text), "{source} on {text:?}");
            }
        }
    }

    #[test]
    fn the_budget_covers_what_users_write_and_no_bombs() {
        let hosts = Vec::from_iter((0..500).map(|n| format!(r"node-{n}\.rack-{n}\.example\.com")));
        for (source, times, fits) in [
            (hosts.join("|"), 1, true),
            (r"[\w.-]{1,253}".to_owned(), 10, true),
            (r"\w{100}1".to_owned(), 100, true),
            ("a{1000}{1000}".to_owned(), 1, false),
            ("a{1000}{10}".to_owned(), 100, false),
            (r"\pL".repeat(100_000), 1, false),
            (r"(?i)[\x00-\x{10FFFF}]".repeat(1_000), 1, false),
        ] {
            let all = std::iter::repeat_n(&*source, times);
            assert_eq!(PatternBudget::new(PATTERN_BYTES_MAX).covers(all), fits, "{source:.40}");
        }
    }
}
