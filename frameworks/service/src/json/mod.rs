//! Reads a JSON document by hand, and finds everything that is wrong with it in one go.
//!
//! Marathon's clients are shown *all* faults of a document, each with its path and with the keys of
//! the framework that Marathon was built on (`error.expected.jsnumber`): a derived deserialiser
//! stops at the first and has its own words. So a body is parsed to a [`serde_json::Value`] and then
//! read field by field through [`At`], by functions that note a fault and give `None` where the
//! value isn't theirs.
//!
//! `null` equals absent, everywhere. Unknown fields only cause warnings.
//!
//! Reading is bounded: it ends after [`FAULTS_MAX`] faults, or when what was read would take more
//! memory than the document's size justifies.

mod bounded;
mod ignored_keys;
mod natural;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde_json::{Map, Value};

pub use bounded::{ParseError, VALUES_FREE, parse, values_max};
pub use ignored_keys::{AskedKeys, WARNINGS_MAX};
pub use natural::natural;

/// The greatest whole number of Marathon's schema.
pub const MAX_INT: i64 = i32::MAX as i64;

/// The faults of a document that are reported.
pub const FAULTS_MAX: usize = 100;
/// Paths and messages quote the document, and are cut to this length.
const FAULT_BYTES_MAX: usize = 2 << 10;

/// The memory that the content of any document may take, in all its forms until it is stored.
const COST_FREE: usize = 16 << 20;
/// What it may take in addition for each byte of the document.
const COST_PER_BYTE: usize = 12;
/// The cost of an element of a list or an entry of a map.
const ITEM_COST: usize = 400;
/// The cost of each byte of a string.
const TEXT_COST: usize = 8;

/// The validation errors of a document: messages by path, up to [`FAULTS_MAX`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Faults {
    messages: BTreeMap<String, BTreeSet<String>>,
    /// What is allowed at a path, for people. Clients compare the messages, so those can't say it.
    hints: BTreeMap<String, String>,
}

/// All that was noted while a document was read.
#[derive(Debug, Default)]
pub struct Findings {
    /// The errors.
    pub faults: Faults,
    /// The rules that values of the right shape break.
    pub broken: Faults,
    /// The keys that were read.
    pub asked: AskedKeys,
    /// `PATH: TEXT` for values that are taken, but may not work.
    pub warnings: Vec<String>,
    /// The estimated memory for what was read.
    cost: usize,
    document_bytes: usize,
}

impl Findings {
    /// For a document of this size.
    pub fn for_size(document_bytes: usize) -> Self {
        Self { document_bytes, ..Self::default() }
    }

    /// Whether reading was given up, because the content would take too much memory.
    pub fn is_too_costly(&self) -> bool {
        self.cost > COST_FREE + COST_PER_BYTE * self.document_bytes
    }

    /// Counts one more element or entry. Returns whether to read it.
    fn admit_item(&mut self) -> bool {
        self.cost += ITEM_COST;
        !self.is_too_costly() && !self.faults.is_full()
    }
}

impl Faults {
    /// Notes `message` for `path` (`/cpus`, `/constraints(0)`, `/`), once.
    pub fn add(&mut self, path: &str, message: impl Into<String>) {
        let path = if path.is_empty() { "/" } else { path };
        if !self.is_full() {
            self.messages.entry(cut(path).into()).or_default().insert(cut(&message.into()).into());
        }
    }

    /// Whether further faults are left out.
    pub fn is_full(&self) -> bool {
        self.messages.values().map(BTreeSet::len).sum::<usize>() >= FAULTS_MAX
    }

    /// Says what is allowed at `path`.
    pub fn explain(&mut self, path: &str, hint: &str) {
        if self.hints.len() < FAULTS_MAX {
            self.hints.insert(cut(path).into(), cut(hint).into());
        }
    }

    /// What is allowed at `path`.
    pub fn hint(&self, path: &str) -> Option<&String> {
        self.hints.get(path)
    }

    /// Whether nothing is wrong.
    pub fn is_empty(&self) -> bool {
        self.messages.is_empty()
    }

    /// The paths in their order, each with its messages.
    pub fn iter(&self) -> impl Iterator<Item = (&str, impl Iterator<Item = &str>)> {
        self.messages
            .iter()
            .map(|(path, messages)| (path.as_str(), messages.iter().map(String::as_str)))
    }

    /// The same with other paths: one that starts with the first of a pair starts with the second.
    #[must_use]
    pub fn moved(self, places: &[(&str, &str)]) -> Self {
        let moved = |path: String| {
            places
                .iter()
                .find_map(|(from, to)| Some(format!("{to}{}", path.strip_prefix(from)?)))
                .unwrap_or(path)
        };
        Self {
            messages: self.messages.into_iter().map(|(path, it)| (moved(path), it)).collect(),
            hints: self.hints.into_iter().map(|(path, it)| (moved(path), it)).collect(),
        }
    }

    /// Takes over what was found under another root: `prefix` goes before each path.
    pub fn absorb(&mut self, prefix: &str, other: Self) {
        other.hints.iter().for_each(|(path, hint)| self.explain(&format!("{prefix}{path}"), hint));
        for (path, messages) in other.messages {
            let path = if path == "/" { prefix.to_owned() } else { format!("{prefix}{path}") };
            messages.into_iter().for_each(|message| self.add(&path, message));
        }
    }
}

fn cut(text: &str) -> &str {
    let end = (0..=text.len().min(FAULT_BYTES_MAX)).rfind(|end| text.is_char_boundary(*end));
    &text[..end.unwrap_or(0)]
}

/// A place in a document: the value there, its path, and where faults are noted.
#[derive(Clone)]
pub struct At<'a> {
    value: &'a Value,
    path: String,
    findings: &'a RefCell<Findings>,
}

impl<'a> At<'a> {
    /// The top of a document.
    pub fn root(value: &'a Value, findings: &'a RefCell<Findings>) -> Self {
        Self { value, path: String::new(), findings }
    }

    /// The value itself, as it was sent.
    pub fn value(&self) -> &'a Value {
        self.value
    }

    /// Notes that the value here will take `bytes` of memory, beyond its items and strings.
    pub fn costs(&self, bytes: usize) {
        self.findings.borrow_mut().cost += bytes;
    }

    /// Notes that the value here has the right shape, but breaks a rule.
    pub fn breaks(&self, rule: &str) {
        self.findings.borrow_mut().broken.add(&self.path, rule);
    }

    /// Notes that the value at `below`, from here, may not work. Both texts are printable ASCII.
    pub fn warn(&self, below: &str, text: &str) {
        let warnings = &mut self.findings.borrow_mut().warnings;
        if warnings.len() < WARNINGS_MAX {
            warnings.push(format!("{}{below}: {text}", self.path));
        }
    }

    /// Notes `message` for this place and gives nothing.
    pub fn fault<T>(&self, message: &str) -> Option<T> {
        self.findings.borrow_mut().faults.add(&self.path, message);
        None
    }

    /// The same with a hint that says what is allowed.
    pub fn explained<T>(&self, message: &str, hint: &str) -> Option<T> {
        self.findings.borrow_mut().faults.explain(&self.path, hint);
        self.fault(message)
    }

    /// Notes that this is no number, with the unit that the field's name implies.
    fn no_number<T>(&self) -> Option<T> {
        let example = match self.path.rsplit('/').next().unwrap_or_default() {
            "mem" | "disk" => "MiB, such as 512",
            "cpus" => "cores, such as 0.5",
            name if name.ends_with("Seconds") => "seconds, such as 30",
            _ => "such as 1",
        };
        self.explained("error.expected.jsnumber", &format!("no quotes and no unit: {example}"))
    }

    /// The object here.
    pub fn fields(&self) -> Option<Fields<'a>> {
        match self.value {
            Value::Object(map) => {
                Some(Fields { map, path: self.path.clone(), findings: self.findings })
            }
            _ => self.fault("error.expected.jsobject"),
        }
    }

    /// The elements of the array here, until reading is given up.
    fn elements(&self) -> Option<impl Iterator<Item = At<'a>>> {
        let Value::Array(items) = self.value else { return self.fault("error.expected.jsarray") };
        let at = |(index, value)| At {
            value,
            path: format!("{}({index})", self.path),
            findings: self.findings,
        };
        let admitted = items.iter().take_while(|_| self.findings.borrow_mut().admit_item());
        Some(admitted.enumerate().map(at))
    }
}

/// The fields of a JSON object.
pub struct Fields<'a> {
    map: &'a Map<String, Value>,
    path: String,
    findings: &'a RefCell<Findings>,
}

impl<'a> Fields<'a> {
    /// The place of field `name`, unless it is absent or null.
    pub fn at(&self, name: &'static str) -> Option<At<'a>> {
        self.findings.borrow_mut().asked.add(self.map, name);
        self.entry(name)
    }

    fn entry(&self, name: &str) -> Option<At<'a>> {
        let value = self.map.get(name).filter(|value| !value.is_null())?;
        Some(At { value, path: format!("{}/{name}", self.path), findings: self.findings })
    }

    /// Field `name`, if it is there.
    pub fn optional<T>(
        &self,
        name: &'static str,
        read: impl FnOnce(At<'a>) -> Option<T>,
    ) -> Option<T> {
        self.at(name).and_then(read)
    }

    /// Field `name`, which must be there.
    pub fn required<T>(
        &self,
        name: &'static str,
        read: impl FnOnce(At<'a>) -> Option<T>,
    ) -> Option<T> {
        if let Some(at) = self.at(name) {
            return read(at);
        }
        self.findings
            .borrow_mut()
            .faults
            .add(&format!("{}/{name}", self.path), "error.path.missing");
        None
    }

    /// Every entry with its key, for maps; null values are left out. Ends when reading is given up.
    pub fn entries(&self) -> impl Iterator<Item = (&'a str, At<'a>)> {
        let admitted = self.map.keys().take_while(|_| self.findings.borrow_mut().admit_item());
        admitted.filter_map(|key| {
            let at = self.entry(key)?;
            at.costs(TEXT_COST * key.len());
            Some((key.as_str(), at))
        })
    }

    /// The names of the fields that aren't null.
    pub fn names(&self) -> impl Iterator<Item = &'a str> {
        self.map.iter().filter(|(_, value)| !value.is_null()).map(|(name, _)| name.as_str())
    }
}

/// Any string.
pub fn text(at: At<'_>) -> Option<String> {
    match at.value() {
        Value::String(text) => {
            at.costs(TEXT_COST * text.len());
            Some(text.clone())
        }
        _ => at.fault("error.expected.jsstring"),
    }
}

/// A string of at least one character.
pub fn nonempty_text(at: At<'_>) -> Option<String> {
    text(at.clone())
        .and_then(|text| if text.is_empty() { at.fault("error.minLength") } else { Some(text) })
}

/// `true` or `false`.
pub fn boolean(at: At<'_>) -> Option<bool> {
    at.value().as_bool().or_else(|| at.fault("error.expected.jsboolean"))
}

/// A number of at least `min` and at most `max`.
pub fn number(min: f64, max: f64) -> impl Fn(At<'_>) -> Option<f64> {
    move |at| match at.value().as_f64() {
        None => at.no_number(),
        Some(number) if number < min => at.explained("error.min", &format!("at least {min}")),
        Some(number) if number > max => at.explained("error.max", &format!("at most {max}")),
        Some(number) => Some(number),
    }
}

/// A whole number of at least `min` and at most `max`. `3.0` is whole, as in Marathon.
pub fn integer(min: i64, max: i64) -> impl Fn(At<'_>) -> Option<i64> {
    move |at| {
        let Value::Number(number) = at.value() else {
            return at.no_number();
        };
        let whole = number.as_i64().or_else(|| {
            let float = number.as_f64().filter(|float| float.fract() == 0.0)?;
            (float.abs() <= f64::from(i32::MAX)).then_some(float as i64)
        });
        match whole.filter(|whole| i32::try_from(*whole).is_ok()) {
            None => at.fault("error.expected.int"),
            Some(whole) if whole < min => at.explained("error.min", &format!("at least {min}")),
            Some(whole) if whole > max => at.explained("error.max", &format!("at most {max}")),
            Some(whole) => Some(whole),
        }
    }
}

/// A count that [`integer`] has let through; it is within 0 and [`MAX_INT`].
pub fn count(given: i64) -> u32 {
    u32::try_from(given).unwrap_or(u32::MAX)
}

/// A span from a number of seconds that [`integer`] has let through.
pub fn seconds(given: i64) -> Duration {
    Duration::from_secs(given.unsigned_abs())
}

/// One of a closed set of words.
pub fn one_of<T: Copy>(words: &'static [(&'static str, T)]) -> impl Fn(At<'_>) -> Option<T> {
    move |at| {
        let Value::String(word) = at.value() else { return at.fault("error.expected.jsstring") };
        let found = words.iter().find(|(name, _)| name == word);
        found.map(|(_, value)| *value).or_else(|| {
            let names: Vec<&str> = words.iter().map(|(name, _)| *name).collect();
            at.explained("error.unknown.enum.literal", &format!("one of {}", names.join(" | ")))
        })
    }
}

/// An array of what `item` reads.
pub fn list<T>(item: impl Fn(At<'_>) -> Option<T>) -> impl Fn(At<'_>) -> Option<Vec<T>> {
    move |at| {
        let read: Vec<_> = at.elements()?.map(&item).collect();
        read.into_iter().collect()
    }
}

/// What `read` reads, which takes `bytes` of memory beyond its items and strings.
pub fn costing<T>(
    bytes: usize,
    read: impl Fn(At<'_>) -> Option<T>,
) -> impl Fn(At<'_>) -> Option<T> {
    move |at| {
        at.costs(bytes);
        read(at)
    }
}

/// An object used as a map, its values read by `item`.
pub fn map<T>(
    item: impl Fn(At<'_>) -> Option<T>,
) -> impl Fn(At<'_>) -> Option<BTreeMap<String, T>> {
    move |at| {
        let fields = at.fields()?;
        let read: Vec<_> =
            fields.entries().map(|(key, at)| Some((key.to_owned(), item(at)?))).collect();
        read.into_iter().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check<T: std::fmt::Debug + PartialEq>(
        document: &str,
        read: impl FnOnce(At<'_>) -> Option<T>,
        expected: Result<T, &[(&str, &str)]>,
    ) {
        let value: Value = serde_json::from_str(document).expect("the test's document is JSON");
        let faults = RefCell::new(Findings::default());
        let got = read(At::root(&value, &faults));
        let faults = faults.into_inner().faults;
        let flat: Vec<_> = faults
            .iter()
            .flat_map(|(path, messages)| messages.map(move |message| (path, message)))
            .collect();
        match expected {
            Ok(expected) => assert_eq!((got, &flat[..]), (Some(expected), &[][..]), "{document}"),
            Err(expected) => assert_eq!(flat, expected, "{document}"),
        }
    }

    #[test]
    fn scalars_are_read_within_their_bounds_or_named_by_their_fault() {
        check("1", number(0.001, f64::MAX), Ok(1.0));
        check("0", number(0.001, f64::MAX), Err(&[("/", "error.min")]));
        check("2", number(0.0, 1.0), Err(&[("/", "error.max")]));
        check("\"1\"", number(0.0, 1.0), Err(&[("/", "error.expected.jsnumber")]));
        check("3.0", integer(0, 10), Ok(3));
        check("3.5", integer(0, 10), Err(&[("/", "error.expected.int")]));
        check("5000000000", integer(0, i64::MAX), Err(&[("/", "error.expected.int")]));
        check("-1", integer(0, 10), Err(&[("/", "error.min")]));
        check("{}", text, Err(&[("/", "error.expected.jsstring")]));
        check("\"\"", nonempty_text, Err(&[("/", "error.minLength")]));
        check("1", boolean, Err(&[("/", "error.expected.jsboolean")]));
        check("\"b\"", one_of(&[("a", 1), ("b", 2)]), Ok(2));
        check("\"c\"", one_of(&[("a", 1)]), Err(&[("/", "error.unknown.enum.literal")]));
    }

    #[test]
    fn reading_ends_after_many_faults_or_at_the_cost_limit() {
        for (item, faults, is_too_costly) in
            [(Value::from(0), FAULTS_MAX, false), (Value::from(""), 0, true)]
        {
            let (document, calls) = (Value::from(vec![item; 100_000]), std::cell::Cell::new(0));
            let findings = RefCell::default();
            list(|at| {
                calls.set(calls.get() + 1);
                text(at)
            })(At::root(&document, &findings));
            let findings = findings.into_inner();
            assert!(calls.get() <= COST_FREE / ITEM_COST, "{calls:?}");
            assert_eq!(findings.faults.iter().count(), faults);
            assert_eq!(findings.is_too_costly(), is_too_costly);
        }
    }

    #[test]
    fn every_faulty_element_and_entry_is_named_with_its_path() {
        check(
            r#"["a", 1, null]"#,
            list(text),
            Err(&[("(1)", "error.expected.jsstring"), ("(2)", "error.expected.jsstring")]),
        );
        check(
            r#"{"a": "x", "b": 2, "c": null}"#,
            map(text),
            Err(&[("/b", "error.expected.jsstring")]),
        );
    }
}
