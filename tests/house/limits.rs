//! The numbers in `docs/reference/limits.md` are those of the code.

use std::fs;
use std::path::Path;

fn read(path: &str) -> String {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join(path);
    fs::read_to_string(file).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// The number at the end of `text`, such as `1,024` or `16 MiB`.
fn stated(text: &str) -> Option<u64> {
    let mut words = text.rsplit([' ', '(']);
    let last = words.next()?;
    let (number, shift) = match ["KiB", "MiB", "GiB"].iter().position(|unit| *unit == last) {
        Some(index) => (words.next()?, 10 * (index + 1)),
        None => (last, 0),
    };
    Some(number.replace(',', "").parse::<u64>().ok()? << shift)
}

/// The value of a constant, of a field where it is first given a number, or of a flag's default.
fn defined(source: &str, name: &str) -> Option<u64> {
    let after = |text: &'_ str, mark: &str| Some(text.split_once(mark)?.1.to_owned());
    let expression = |text: &str| evaluate(text.split([';', ',', '\n', ']', '}']).next()?);
    if name.starts_with("MEROS_") {
        let default = after(&after(source, &format!("\"{name}\""))?, "default_value_t = ")?;
        return evaluate(default.split([',', ')', '\n']).next()?);
    }
    if let Some(constant) = after(source, &format!("const {name}:")) {
        let value = after(constant.split(';').next()?, "= ")?;
        return expression(&after(&value, "else { ").unwrap_or(value));
    }
    source.split(&format!(" {name}: ")).skip(1).find_map(expression)
}

/// Knows numbers, seconds, `-`, `<<`, `*` and parentheses around the left side of a `-`.
fn evaluate(text: &str) -> Option<u64> {
    let text = text.trim_start_matches("Duration::from_secs");
    let sides = |sign| text.split_once(sign).and_then(|(a, b)| evaluate(a).zip(evaluate(b)));
    let number = || text.trim_matches([' ', '(', ')']).replace('_', "").parse().ok();
    (sides(" - ").map(|(a, b)| a - b))
        .or_else(|| sides(" << ").map(|(a, b)| a << b))
        .or_else(|| sides(" * ").map(|(a, b)| a * b))
        .or_else(number)
}

#[test]
fn each_documented_limit_has_the_value_of_its_constant() {
    let page = read("docs/reference/limits.md");
    let (mut checked, mut wrong) = (0, Vec::new());
    for (before, rest) in page.split("-->").filter_map(|part| part.split_once("<!--")) {
        let Some((file, name)) = rest.split_once(':') else { continue };
        let (stated, defined) = (stated(before), defined(&read(file), name));
        if stated.is_none() || stated != defined {
            wrong.push(format!("{file} has {name} = {defined:?}, the page says {stated:?}"));
        }
        checked += 1;
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    assert!(checked > 100, "only {checked} numbers name their constant");
}
