//! Finds the endpoint of a path as Mesos does: by the longest beginning that has a handler.

/// The longest of `endpoints` that `path` equals or lies below. `.json` may follow its name.
pub fn endpoint_of<'a>(path: &str, endpoints: &[&'a str]) -> Option<&'a str> {
    let contains = |endpoint: &&str| {
        path.strip_prefix(*endpoint).is_some_and(|rest| {
            let rest = rest.strip_prefix(".json").unwrap_or(rest);
            rest.is_empty() || rest.starts_with('/')
        })
    };
    endpoints.iter().copied().filter(contains).max_by_key(|endpoint| endpoint.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_segments_match() {
        for (path, found) in [("/a/x", Some("/a")), ("/a/b.json/x", Some("/a/b")), ("/ab", None)] {
            assert_eq!(endpoint_of(path, &["/a/b", "/a"]), found, "{path}");
        }
    }
}
