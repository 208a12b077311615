//! Parses the query of a URL.

/// Decoded parameters in their original order. Names may repeat.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Query(Vec<(String, String)>);

impl Query {
    /// Parses the text after `?`. Never fails: invalid percent-encoding is kept as it is.
    pub fn parse(raw: &str) -> Self {
        Self(form_urlencoded::parse(raw.as_bytes()).into_owned().collect())
    }

    /// The first value of `name`, which may be empty.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.all(name).next()
    }

    /// The first value of `name` unless it is empty.
    pub fn filled(&self, name: &str) -> Option<&str> {
        self.get(name).filter(|value| !value.is_empty())
    }

    pub fn all(&self, name: &str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    pub fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Whether `name` is `true` in any case, since languages print it differently. `default` if it
    /// is missing.
    pub fn flag(&self, name: &str, default: bool) -> bool {
        self.get(name).map_or(default, |value| value.eq_ignore_ascii_case("true"))
    }
}

/// Decodes percent-encoding. Keeps invalid sequences and replaces invalid UTF-8.
pub fn percent_decoded(text: &str) -> String {
    percent_encoding::percent_decode_str(text).decode_utf8_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_decoded_and_may_repeat() {
        let query = Query::parse("embed=apps.tasks&embed=x&label=a%3D%3Db+c&force&bad=%zz%e");
        assert_eq!(query.all("embed").collect::<Vec<_>>(), ["apps.tasks", "x"]);
        assert_eq!(query.get("label"), Some("a==b c"));
        assert_eq!(query.get("force"), Some(""));
        assert_eq!(query.get("bad"), Some("%zz%e"));
        assert_eq!(query.get("none"), None);
    }

    #[test]
    fn invalid_escapes_and_empty_parameters_are_accepted() {
        let query = Query::parse("path=%2Fa+b%2fc&offset=-1&flag&=x&&path=2");
        assert_eq!(query.get("path"), Some("/a b/c"));
        assert_eq!(query.get("offset"), Some("-1"));
        assert_eq!(query.get("flag"), Some(""));
        assert_eq!(query.get("none"), None);
        for (text, is) in [("%", "%"), ("%4", "%4"), ("%zz", "%zz"), ("%ff", "\u{fffd}")] {
            assert_eq!(percent_decoded(text), is);
        }
    }

    #[test]
    fn the_first_parameter_of_a_name_counts_unless_it_is_empty() {
        let query = Query::parse("limit=5&limit=7&jsonp=");
        assert_eq!(query.filled("limit"), Some("5"));
        assert_eq!(query.filled("jsonp"), None);
        assert_eq!(query.filled("offset"), None);
    }

    #[test]
    fn booleans_are_true_in_any_case_and_false_for_anything_else() {
        for (raw, default, value) in [
            ("force=true", false, true),
            ("force=True", false, true),
            ("force=TRUE", false, true),
            ("force=False", true, false),
            ("force=1", true, false),
            ("force", true, false),
            ("", true, true),
            ("", false, false),
        ] {
            assert_eq!(Query::parse(raw).flag("force", default), value, "{raw}");
        }
    }
}
