//! Names of images: `[host[:port]/]path[:tag][@algorithm:hex]`.

use std::fmt;

/// The registry of names without a host.
pub const DEFAULT_REGISTRY: &str = "docker.io";
/// The registry of the cluster's own images. Agents get them from the masters, and never look this name up.
pub const CLUSTER_REGISTRY: &str = "meros.internal";

/// The greatest length of a name without its tag and digest, in bytes.
const NAME_BYTES_MAX: usize = 255;
const TAG_BYTES_MAX: usize = 128;

/// A valid name, split. The tag is `latest` if neither it nor a digest was given.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct ImageName {
    /// Host and path, as they were given.
    name: String,
    tag: Option<String>,
    digest: Option<String>,
}

impl ImageName {
    /// Reads a name.
    ///
    /// # Errors
    /// The text isn't a valid name. Such a text must not get into a URL either.
    pub fn parse(text: &str) -> Result<Self, String> {
        let invalid = || format!("'{text:.300}' is not a valid image name");
        let (rest, digest) = match text.split_once('@') {
            Some((rest, digest)) if is_digest(digest) => (rest, Some(digest.to_owned())),
            Some(_) => return Err(invalid()),
            None => (text, None),
        };
        // A colon before the last slash belongs to the host's port.
        let path_start = rest.rfind('/').map_or(0, |at| at + 1);
        let (name, tag) = match rest[path_start..].find(':') {
            Some(at) => (&rest[..path_start + at], Some(&rest[path_start + at + 1..])),
            None => (rest, None),
        };
        let (host, path) = split_host(name);
        let is_valid = name.len() <= NAME_BYTES_MAX
            && host.is_none_or(is_host)
            && path.split('/').all(is_component)
            && tag.is_none_or(is_tag);
        if !is_valid {
            return Err(invalid());
        }
        let tag = tag.or(if digest.is_none() { Some("latest") } else { None });
        Ok(Self { name: name.to_owned(), tag: tag.map(str::to_owned), digest })
    }

    /// The host of its registry, with the port.
    pub fn registry(&self) -> &str {
        split_host(&self.name).0.unwrap_or(DEFAULT_REGISTRY)
    }

    /// Whether it names no registry, or Docker Hub.
    pub fn is_of_default_registry(&self) -> bool {
        matches!(self.registry(), DEFAULT_REGISTRY | "index.docker.io")
    }

    /// Whether it is in the cluster's own registry.
    pub fn is_of_cluster(&self) -> bool {
        self.registry() == CLUSTER_REGISTRY
    }

    /// For one of the cluster's own: its namespace, and its name there, which is empty if it lacks one.
    pub fn in_cluster(&self) -> Option<(&str, &str)> {
        let path = self.is_of_cluster().then(|| split_host(&self.name).1)?;
        Some(path.split_once('/').unwrap_or((path, "")))
    }

    /// Its tag, unless it has only a digest.
    pub fn tag(&self) -> Option<&str> {
        self.tag.as_deref()
    }

    /// Its path in the registry.
    pub fn repository(&self) -> String {
        let path = split_host(&self.name).1;
        let is_official = self.is_of_default_registry() && !path.contains('/');
        if is_official { format!("library/{path}") } else { path.to_owned() }
    }

    /// Its digest, if it has one.
    pub fn digest(&self) -> Option<&str> {
        self.digest.as_deref()
    }

    /// The same text for `nginx` and `docker.io/library/nginx:latest`.
    pub fn canonical(&self) -> String {
        let separator = if self.digest.is_some() { '@' } else { ':' };
        format!("{}/{}{separator}{}", self.registry(), self.repository(), self.to_pull().1)
    }

    /// What to pull: the name, and the digest or else the tag.
    pub fn to_pull(&self) -> (&str, &str) {
        let reference = self.digest.as_deref().or(self.tag.as_deref());
        (&self.name, reference.unwrap_or("latest"))
    }
}

impl fmt::Display for ImageName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)?;
        if let Some(tag) = &self.tag {
            write!(f, ":{tag}")?;
        }
        self.digest.iter().try_for_each(|digest| write!(f, "@{digest}"))
    }
}

/// The 64 digits of `sha256:DIGITS`, which are safe in paths and URLs.
pub fn sha256_digits(digest: &str) -> Option<&str> {
    let is_digit = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    digest.strip_prefix("sha256:").filter(|it| it.len() == 64 && it.bytes().all(is_digit))
}

/// The digits of each SHA-256 digest that occurs in a text or an encoded message.
pub fn sha256_digits_in(bytes: &[u8]) -> impl Iterator<Item = &str> {
    let candidates = bytes.windows("sha256:".len() + 64).filter(|it| it.starts_with(b"sha256:"));
    candidates.filter_map(|it| sha256_digits(str::from_utf8(it).ok()?))
}

/// Docker Hub has several names.
pub fn same_registry(one: &str, other: &str) -> bool {
    const HUB: [&str; 4] =
        [DEFAULT_REGISTRY, "index.docker.io", "registry-1.docker.io", "registry.hub.docker.com"];
    let [one, other] = [one, other].map(|host| host.strip_suffix(":443").unwrap_or(host));
    one.eq_ignore_ascii_case(other) || (HUB.contains(&one) && HUB.contains(&other))
}

/// The first part is a host only if it looks like one.
fn split_host(name: &str) -> (Option<&str>, &str) {
    match name.split_once('/') {
        Some((host, path)) if host.contains(['.', ':']) || host == "localhost" => {
            (Some(host), path)
        }
        _ => (None, name),
    }
}

fn is_host(host: &str) -> bool {
    let (name, port) = match host.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
        Some((address, rest)) => {
            let is_address = address.parse::<std::net::Ipv6Addr>().is_ok();
            return is_address && (rest.is_empty() || rest.strip_prefix(':').is_some_and(is_port));
        }
        None => host.split_once(':').map_or((host, None), |(name, port)| (name, Some(port))),
    };
    let is_label = |label: &str| {
        !label.is_empty()
            && !label.starts_with('-')
            && !label.ends_with('-')
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    name.split('.').all(is_label) && port.is_none_or(is_port)
}

fn is_port(port: &str) -> bool {
    port.parse::<u16>().is_ok()
}

/// Lower-case letters and digits, separated by one `.`, one or two `_`, or any number of `-`.
fn is_component(component: &str) -> bool {
    let is_alphanumeric = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let mut separators = component.split(is_alphanumeric).filter(|separator| !separator.is_empty());
    component.starts_with(is_alphanumeric)
        && component.ends_with(is_alphanumeric)
        && separators
            .all(|it| matches!(it, "." | "_" | "__") || it.bytes().all(|byte| byte == b'-'))
}

fn is_tag(tag: &str) -> bool {
    let is_word = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'_';
    tag.len() <= TAG_BYTES_MAX
        && tag.bytes().next().is_some_and(is_word)
        && tag.bytes().all(|byte| is_word(byte) || matches!(byte, b'.' | b'-'))
}

fn is_digest(digest: &str) -> bool {
    digest.split_once(':').is_some_and(|(algorithm, hex)| {
        let is_name =
            algorithm.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+._-".contains(&byte));
        !algorithm.is_empty()
            && is_name
            && hex.len() >= 32
            && hex.bytes().all(|it| it.is_ascii_hexdigit())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIGEST: &str = "sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

    #[test]
    fn names_are_completed_and_split() {
        let with_digest = format!("r.io/a/b:1@{DIGEST}");
        let only_digest = format!("busybox@{DIGEST}");
        for (text, shown, registry, to_pull) in [
            ("busybox", "busybox:latest", "docker.io", ("busybox", "latest")),
            ("busybox:1.36", "busybox:1.36", "docker.io", ("busybox", "1.36")),
            (
                "library/busybox",
                "library/busybox:latest",
                "docker.io",
                ("library/busybox", "latest"),
            ),
            ("localhost/x", "localhost/x:latest", "localhost", ("localhost/x", "latest")),
            ("r.io:5000/a/b", "r.io:5000/a/b:latest", "r.io:5000", ("r.io:5000/a/b", "latest")),
            (
                "127.0.0.1:5000/a:v1",
                "127.0.0.1:5000/a:v1",
                "127.0.0.1:5000",
                ("127.0.0.1:5000/a", "v1"),
            ),
            ("[::1]:5000/a", "[::1]:5000/a:latest", "[::1]:5000", ("[::1]:5000/a", "latest")),
            ("a__b--c/d.e_f", "a__b--c/d.e_f:latest", "docker.io", ("a__b--c/d.e_f", "latest")),
            (&with_digest, &with_digest, "r.io", ("r.io/a/b", DIGEST)),
            (&only_digest, &only_digest, "docker.io", ("busybox", DIGEST)),
        ] {
            let name = ImageName::parse(text).expect(text);
            assert_eq!(name.to_string(), shown);
            assert_eq!((name.registry(), name.to_pull()), (registry, to_pull), "{text}");
        }
    }

    #[test]
    fn invalid_names_are_refused() {
        for text in [
            "",
            ":",
            "busybox:",
            "Busybox",
            "a//b",
            "/a",
            "a/",
            "../containers/x",
            "a/../b",
            "a b",
            "a?b",
            "a..b",
            "a___b",
            "-a",
            "a:b:c",
            "r.io:port/a",
            "a@sha256:12",
            "a@",
            "a:-x",
            "r..io/a",
            "[::x]/a",
        ] {
            assert!(ImageName::parse(text).is_err(), "{text}");
        }
        assert!(ImageName::parse(&"a".repeat(300)).is_err());
    }
}
