//! `[STORE:]PATH[@VERSION][?OPTION=VALUE&...]`.

use std::fmt;
use std::str::FromStr;

use meros_proto::signals;
use meros_proto::spelling::suggestion;

/// The longest reference.
const REFERENCE_BYTES_MAX: usize = 512;

/// In what the master sends to an agent, this and a grant follow each reference.
pub const GRANT_SEPARATOR: char = '#';

/// The name in a `Secret.Reference`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reference {
    /// Where the value is.
    pub store: Store,
    /// Names separated by `/`, without one at the beginning.
    pub path: String,
    /// `None`: the one that is current at the launch.
    pub version: Option<u64>,
    /// Only for a volume.
    pub file: FileOptions,
}

/// Where a value is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Store {
    /// Among the masters' secrets.
    Secret,
    /// Among their configs.
    Config,
    /// The masters make it: the context of a task with the identity of this name.
    Identity,
    /// With the resolver of this scheme.
    External(String),
}

/// What a file is like.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FileOptions {
    /// Its owner, as the container sees it. Default: 0.
    pub uid: Option<u32>,
    /// Its group, likewise.
    pub gid: Option<u32>,
    /// Default: 0444.
    pub mode: Option<u32>,
    /// A new version replaces its contents, and the container gets this signal. 0 sends none.
    pub signal: Option<i32>,
}

impl Store {
    /// The kind of its objects, if they have versions.
    pub fn kind(&self) -> Option<&'static str> {
        match self {
            Self::Secret => Some("secret"),
            Self::Config => Some("config"),
            Self::Identity | Self::External(_) => None,
        }
    }
}

impl Reference {
    /// The name of the object that it means for a task in `namespace`. The path may begin with that namespace, and
    /// further `/` stand for dots. So no reference leads into another namespace.
    pub fn name_in(&self, namespace: &str) -> String {
        let within = self.path.strip_prefix(namespace).and_then(|rest| rest.strip_prefix('/'));
        within.unwrap_or(&self.path).replace('/', ".")
    }

    fn read(text: &str) -> Result<Self, String> {
        if text.len() > REFERENCE_BYTES_MAX {
            return Err(format!("it has more than {REFERENCE_BYTES_MAX} bytes"));
        }
        let (text, options) = text.split_once('?').unwrap_or((text, ""));
        let (store, text) = match text.split_once(':') {
            None => (Store::Secret, text),
            Some(("secret", rest)) => (Store::Secret, rest),
            Some(("config", rest)) => (Store::Config, rest),
            Some(("task-identity", rest)) => (Store::Identity, rest),
            Some((scheme, rest)) if is_scheme(scheme) => (Store::External(scheme.to_owned()), rest),
            Some(_) => return Err("before ':' belongs secret, config or vault".to_owned()),
        };
        let (path, version) = text.split_once('@').map_or((text, None), |it| (it.0, Some(it.1)));
        let path = path.strip_prefix('/').unwrap_or(path);
        if !path.split('/').all(is_name) {
            return Err(
                "use names of letters, digits, '-', '_' and '.', separated by '/'".to_owned()
            );
        }
        let version = version.map(|it| {
            it.parse().ok().filter(|it| *it > 0).ok_or("after '@' belongs a version, such as 3")
        });
        let (version, file) = (version.transpose()?, FileOptions::read(options)?);
        if file.signal.is_some() && (version.is_some() || matches!(store, Store::External(_))) {
            return Err(
                "'signal' needs a secret or config of the masters, without a version".to_owned()
            );
        }
        Ok(Self { store, path: path.to_owned(), version, file })
    }
}

impl FromStr for Reference {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let shown = || text.escape_debug().to_string();
        Self::read(text)
            .map_err(|why| format!("the reference '{:.140}' is invalid: {why}", shown()))
    }
}

impl fmt::Display for Reference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.store {
            Store::Secret => {}
            Store::Config => f.write_str("config:")?,
            Store::Identity => f.write_str("task-identity:")?,
            Store::External(scheme) => write!(f, "{scheme}:")?,
        }
        f.write_str(&self.path)?;
        self.version.map_or(Ok(()), |version| write!(f, "@{version}"))?;
        let FileOptions { uid, gid, mode, signal } = self.file;
        let options = [
            uid.map(|it| format!("uid={it}")),
            gid.map(|it| format!("gid={it}")),
            mode.map(|it| format!("mode={it:04o}")),
            signal
                .map(|it| if it == 0 { "signal=none".to_owned() } else { format!("signal={it}") }),
        ];
        let mut options = options.into_iter().flatten().enumerate();
        options.try_for_each(|(index, it)| write!(f, "{}{it}", if index == 0 { '?' } else { '&' }))
    }
}

impl FileOptions {
    fn read(options: &str) -> Result<Self, String> {
        let mut file = Self::default();
        for option in options.split_terminator('&') {
            let (name, value) = option.split_once('=').unwrap_or((option, ""));
            let id = || {
                let id = value.parse().ok().filter(|id| *id < u32::MAX);
                id.ok_or_else(|| format!("'{name}' must be a number"))
            };
            match name {
                "uid" => file.uid = Some(id()?),
                "gid" => file.gid = Some(id()?),
                "mode" => {
                    let mode = u32::from_str_radix(value, 8).ok().filter(|mode| *mode <= 0o777);
                    file.mode = Some(mode.ok_or("'mode' must be octal, up to 0777")?);
                }
                "signal" if value == "none" => file.signal = Some(0),
                "signal" => {
                    let signal = signals::parse(value).ok().filter(|it| (1..32).contains(it));
                    file.signal =
                        Some(signal.ok_or("'signal' must be a name such as HUP, or none")?);
                }
                _ => {
                    let hint = suggestion(name, ["uid", "gid", "mode", "signal"]);
                    return Err(format!("it has an unknown option{hint}"));
                }
            }
        }
        Ok(file)
    }
}

/// A reference as its framework wrote it, and the grant that the master has appended.
pub fn split_grant(name: &str) -> (&str, Option<&str>) {
    name.rsplit_once(GRANT_SEPARATOR).map_or((name, None), |it| (it.0, Some(it.1)))
}

fn is_scheme(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|it| it.is_ascii_lowercase())
}

fn is_name(text: &str) -> bool {
    let is_plain = |it: u8| it.is_ascii_alphanumeric() || b"-_.".contains(&it);
    !text.is_empty() && !text.starts_with('.') && text.bytes().all(is_plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reference_names_an_object_of_the_tasks_namespace() {
        for (text, name, written) in [
            ("db", "db", "db"),
            ("shop", "shop", "shop"),
            ("secret:/shop/db@3", "db", "shop/db@3"),
            ("/shop/db/password", "db.password", "shop/db/password"),
            ("shopping/db", "shopping.db", "shopping/db"),
            ("config:a?signal=HUP&mode=400&uid=7", "a", "config:a?uid=7&mode=0400&signal=1"),
            ("a?signal=none", "a", "a?signal=none"),
            ("vault:a/b@2", "a.b", "vault:a/b@2"),
        ] {
            let reference: Reference = text.parse().expect(text);
            assert_eq!((&*reference.name_in("shop"), &*reference.to_string()), (name, written));
            assert_eq!(written.parse(), Ok(reference));
        }
    }

    #[test]
    fn an_invalid_reference_says_why() {
        for (text, why) in [
            ("", "use names"),
            ("vault:../other/db", "use names"),
            ("vault:a/%2e%2e/b", "use names"),
            ("a//b", "use names"),
            ("a#shop:1:mac", "before ':'"),
            ("a?uid=1#x", "must be a number"),
            ("a@0", "a version"),
            ("a?mode=4755", "octal"),
            ("a?mod=1", "did you mean 'mode'"),
            ("a@1?signal=HUP", "without a version"),
            ("vault:a?signal=HUP", "of the masters"),
            (&"a".repeat(513), "more than 512"),
        ] {
            let error = text.parse::<Reference>().expect_err(text);
            assert!(error.contains(why), "{error}");
        }
    }
}
