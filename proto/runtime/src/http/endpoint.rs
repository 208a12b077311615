//! A server's table of routes. As in Mesos, a path belongs to its longest beginning that has a handler.

/// Declares a server's `enum Route` from lines of `Name = "path"`.
#[macro_export]
macro_rules! routes {
    (with_all_below { $($tree:ident = $root:literal,)* } exact { $($name:ident = $path:literal,)* }) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(crate) enum Route {
            $($tree,)*
            $($name,)*
        }

        /// As in Mesos, these also answer all paths below them.
        const WITH_ALL_BELOW: &[&str] = &[$($root),*];

        impl Route {
            /// `path` must not be an alias.
            pub(crate) fn at(path: &str) -> Option<Self> {
                match path {
                    $($root => Some(Self::$tree),)*
                    $($path => Some(Self::$name),)*
                    _ => None,
                }
            }

            pub(crate) const fn path(self) -> &'static str {
                match self {
                    $(Self::$tree => $root,)*
                    $(Self::$name => $path,)*
                }
            }
        }
    };
}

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
