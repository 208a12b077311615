//! The manual stays short enough to be read.

use std::fs;
use std::path::Path;

const WORDS_MAX: usize = 80_000;

/// As `wc -w` counts them.
fn words_in(path: &Path) -> usize {
    match fs::read_dir(path) {
        Ok(entries) => entries.map(|entry| words_in(&entry.unwrap().path())).sum(),
        Err(_) if path.extension().is_some_and(|it| it == "md") => {
            fs::read_to_string(path).unwrap().split_whitespace().count()
        }
        Err(_) => 0,
    }
}

#[test]
fn the_manual_has_at_most_its_number_of_words() {
    let words = words_in(&Path::new(env!("CARGO_MANIFEST_DIR")).join("docs"));
    assert!(words > WORDS_MAX / 2, "only {words} words were found");
    assert!(
        words <= WORDS_MAX,
        "the manual has {words} words: shorten a page before you add to it"
    );
}
