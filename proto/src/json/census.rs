//! Counts the parts of a JSON text without parsing it, so that its cost is known beforehand.

/// The punctuation of a text outside its strings. The text needn't be valid.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Census {
    /// The number of `{`.
    pub objects: usize,
    /// The number of `[`.
    pub arrays: usize,
    /// The number of `,`: one for each element or field but the first.
    pub commas: usize,
}

impl Census {
    /// Counts in one pass, without allocating.
    pub fn of(text: &[u8]) -> Self {
        let (mut census, mut is_quoted, mut rest) = (Self::default(), false, text);
        while let [byte, after @ ..] = rest {
            rest = after;
            match (byte, is_quoted) {
                (b'"', _) => is_quoted = !is_quoted,
                (b'\\', true) => rest = rest.get(1..).unwrap_or_default(),
                (b'{', false) => census.objects += 1,
                (b'[', false) => census.arrays += 1,
                (b',', false) => census.commas += 1,
                _ => {}
            }
        }
        census
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn punctuation_in_strings_is_not_counted() {
        for (text, objects, arrays, commas) in [
            (r#"{"a":[1,{},[]],"b":2}"#, 2, 2, 3),
            (r#"["{[,","\",{"]"#, 0, 1, 1),
            (r#"["\\",{}]"#, 1, 1, 1),
            (r#"["\"#, 0, 1, 0),
        ] {
            assert_eq!(Census::of(text.as_bytes()), Census { objects, arrays, commas }, "{text}");
        }
    }
}
