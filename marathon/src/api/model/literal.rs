//! The words of Marathon's enumerations, which it reads in any case.

use meros_service::json::{self, At};

/// One of `words`, whatever the case of its letters.
pub(crate) fn one_of<T: Copy>(words: &'static [(&'static str, T)]) -> impl Fn(At<'_>) -> Option<T> {
    move |at| {
        let given = at.value().as_str();
        let found =
            given.and_then(|it| words.iter().find(|(word, _)| word.eq_ignore_ascii_case(it)));
        // The strict reader reports the fault.
        found.map(|(_, value)| *value).or_else(|| json::one_of(words)(at))
    }
}
