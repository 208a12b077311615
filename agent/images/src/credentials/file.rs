//! Credentials for registries, from files in the format of Docker's `config.json`.
//!
//! A task may bring its own: `.docker/config.json` or `.dockercfg` in its sandbox, where Mesos finds them too.

use std::cmp::Reverse;
use std::fmt;
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE};
use meros_proto::v1;
use serde_json::{Map, Value, json};

use crate::small_file;
use meros_proto::image_name::{ImageName, same_registry};

/// What one file or flag says.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Credentials {
    /// Entries by registry.
    auths: Map<String, Value>,
    /// Programs that know more, by registry.
    helpers: Map<String, Value>,
    /// The program for all other registries.
    store: Option<String>,
}

/// The credentials for one registry. Unset fields are empty.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct RegistryAuth {
    registry: String,
    pub(crate) user: String,
    pub(crate) password: String,
    /// An OAuth refresh token.
    pub(crate) identity_token: String,
    /// A bearer token.
    pub(crate) registry_token: String,
}

impl Credentials {
    /// Reads an inline secret with the contents of a `config.json`.
    ///
    /// # Errors
    /// For the user.
    pub fn of_secret(secret: &v1::Secret) -> Result<Self, String> {
        let value = secret.value.as_ref().ok_or("a pull secret must be of type VALUE here")?;
        Self::parse(&String::from_utf8_lossy(value.data()))
            .map_err(|why| format!("the pull secret: {why}"))
    }

    /// The pull secret of a container. `DockerInfo` has no field for one, so both types have it in `mesos.image`.
    ///
    /// # Errors
    /// For the user.
    pub fn of_container(info: &v1::ContainerInfo) -> Result<Option<Self>, String> {
        let image = info.mesos.as_ref().and_then(|it| it.image.as_ref()?.docker.as_ref());
        image.and_then(|it| it.config.as_ref()).map(Self::of_secret).transpose()
    }

    /// Reads what a task has in its sandbox, if anything. Links aren't followed, since the agent may read more than
    /// the task.
    ///
    /// # Errors
    /// There is a file, and it isn't a configuration.
    pub fn from_sandbox(sandbox: &Path) -> Result<Option<Self>, String> {
        let (directory, old) = (sandbox.join(".docker"), sandbox.join(".dockercfg"));
        let is_directory = directory.symlink_metadata().is_ok_and(|it| it.is_dir());
        let new = is_directory.then(|| directory.join("config.json"));
        let Some(path) = new.into_iter().chain([old]).find(|path| is_file(path)) else {
            return Ok(None);
        };
        let shown = path.strip_prefix(sandbox).unwrap_or(&path).display().to_string();
        Self::parse(&small_file::read(&path)?)
            .map(Some)
            .map_err(|error| format!("{shown}: {error}"))
    }

    /// A user and password for the registry of one image.
    pub fn of_user(image: &ImageName, user: &str, password: &str) -> Self {
        let entry = json!({"username": user, "password": password});
        Self { auths: Map::from_iter([(image.registry().to_owned(), entry)]), ..Self::default() }
    }

    /// Reads the text of a `config.json`.
    ///
    /// # Errors
    /// It isn't a configuration.
    pub fn parse(text: &str) -> Result<Self, String> {
        let text = text.trim_start_matches('\u{feff}');
        // An error of serde_json may quote the text.
        let plain = meros_runtime::relaxed_json::without_extensions(text).ok();
        let value: Value =
            plain.and_then(|it| serde_json::from_str(&it).ok()).ok_or("it is not valid JSON")?;
        let Value::Object(object) = &value else {
            return Err("it is not a JSON object".to_owned());
        };
        let store = field(&value, "credsStore").and_then(Value::as_str).map(str::to_owned);
        let section = |key| field(&value, key).and_then(Value::as_object).cloned();
        let (auths, helpers) = (section("auths"), section("credHelpers").unwrap_or_default());
        // Old files have the entries at the top.
        let auths = auths.unwrap_or_else(|| {
            object.clone().into_iter().filter(|(_, it)| it.is_object()).collect()
        });
        Ok(Self { auths, helpers, store })
    }

    /// The best entry for `registry` that isn't empty: `docker login` writes empty ones if it uses a helper.
    pub(super) fn entry_for(
        &self,
        registry: &str,
        repository: &str,
    ) -> Result<Option<RegistryAuth>, String> {
        let mut entries =
            Vec::from_iter(self.auths.iter().filter(|(key, _)| is_for(key, registry)));
        entries.sort_by_key(|(key, _)| Reverse(fit(key, repository)));
        let mut entries = entries.into_iter().map(|(_, entry)| RegistryAuth::new(registry, entry));
        entries.find_map(|auth| auth.map(RegistryAuth::unless_empty).transpose()).transpose()
    }

    /// An empty name in `credHelpers` takes a registry out of `credsStore`.
    pub(super) fn helper_for(&self, registry: &str) -> Option<&str> {
        let own = self.helpers.iter().find(|(key, _)| is_for(key, registry));
        own.map_or(self.store.as_deref(), |(_, name)| name.as_str()).filter(|it| !it.is_empty())
    }
}

impl RegistryAuth {
    pub(super) fn empty(registry: &str) -> Self {
        let [user, password, identity_token, registry_token] = Default::default();
        Self { registry: registry.to_owned(), user, password, identity_token, registry_token }
    }

    pub(super) fn unless_empty(self) -> Option<Self> {
        (self != Self::empty(&self.registry)).then_some(self)
    }

    fn new(registry: &str, entry: &Value) -> Result<Self, String> {
        let field =
            |name: &str| field(entry, name).and_then(Value::as_str).filter(|it| !it.is_empty());
        let invalid = || format!("the entry for {registry} is not valid");
        let (mut user, mut password) = (
            field("username").unwrap_or_default().to_owned(),
            field("password").unwrap_or_default().to_owned(),
        );
        if let Some(auth) = field("auth") {
            let decoded = STANDARD.decode(auth.trim()).map_err(|_| invalid())?;
            let decoded = String::from_utf8(decoded).map_err(|_| invalid())?;
            let (name, secret) = decoded.split_once(':').ok_or_else(invalid)?;
            (user, password) = (name.to_owned(), secret.trim_end_matches('\0').to_owned());
        }
        Ok(Self {
            registry: registry.to_owned(),
            user,
            password,
            identity_token: field("identitytoken").unwrap_or_default().to_owned(),
            registry_token: field("registrytoken").unwrap_or_default().to_owned(),
        })
    }

    /// The value of the Docker API's header `X-Registry-Auth`.
    pub fn as_header(&self) -> String {
        let header = json!({
            "username": self.user,
            "password": self.password,
            "identitytoken": self.identity_token,
            "registrytoken": self.registry_token,
            "serveraddress": self.registry,
        });
        URL_SAFE.encode(header.to_string())
    }
}

/// As in Go, the case of a key doesn't matter.
fn field<'a>(object: &'a Value, name: &str) -> Option<&'a Value> {
    object.as_object()?.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|it| it.1)
}

/// Whether a key of the file, such as `https://r.io/v1/`, means a registry.
fn is_for(key: &str, registry: &str) -> bool {
    same_registry(host_and_path(key).0, registry)
}

/// The length of a key's path, if `repository` is below it. Keys with other paths come last, and aren't
/// left out, because Docker reads only the host.
fn fit(key: &str, repository: &str) -> Option<usize> {
    let (_, path) = host_and_path(key);
    // Those are the versions of the API.
    let path = ["v1", "v2"]
        .iter()
        .find_map(|it| Path::new(path).strip_prefix(it).ok())
        .unwrap_or(Path::new(path));
    Path::new(repository).starts_with(path).then(|| path.components().count())
}

fn host_and_path(key: &str) -> (&str, &str) {
    let rest = key.split_once("://").map_or(key, |(_, rest)| rest);
    rest.split_once('/').unwrap_or((rest, ""))
}

fn is_file(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|it| it.is_file())
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.auths.keys()).finish()
    }
}

impl fmt::Debug for RegistryAuth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("RegistryAuth(hidden)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decoded(config: &str, image: &str) -> Result<Option<Value>, String> {
        let image = ImageName::parse(image).expect("a valid name");
        let auth = Credentials::parse(config)?.entry_for(image.registry(), &image.repository())?;
        Ok(auth.map(|auth| {
            let json = URL_SAFE.decode(auth.as_header()).expect("base64 for URLs");
            serde_json::from_slice(&json).expect("JSON")
        }))
    }

    #[test]
    fn an_image_gets_the_credentials_of_its_registry_only() {
        // "ann:pa~>ss"
        let entry = r#"{"auth":"YW5uOnBhfj5zcw=="}"#;
        let new = format!(r#"{{"auths":{{"https://r.io/v2/":{entry}}},"credsStore":"x"}}"#);
        let old = format!(r#"{{"r.io":{entry}}}"#);
        let hub = format!(r#"{{"auths":{{"https://index.docker.io/v1/":{entry}}}}}"#);
        let typed =
            r#"{"Auths": {"R.io:443": {"Username": "ann", "Password": "pa~>ss",}}} // ours"#
                .to_owned();
        for (config, image, found) in [
            (&typed, "r.io/a", true),
            (&new, "r.io/a", true),
            (&new, "other.io/a", false),
            (&new, "a", false),
            (&old, "r.io/a", true),
            (&hub, "a", true),
            (&hub, "docker.io/library/a", true),
            (&hub, "r.io/a", false),
        ] {
            let auth = decoded(config, image).expect("a valid configuration");
            assert_eq!(auth.is_some(), found, "{config} {image}");
            if let Some(auth) = auth {
                assert_eq!(
                    (&auth["username"], &auth["password"]),
                    (&json!("ann"), &json!("pa~>ss"))
                );
            }
        }
    }

    #[test]
    fn the_key_with_the_longest_path_above_the_image_is_chosen() {
        let keys = ["r.io/a", "r.io/a/b", "https://r.io/v2/c/", "r.io", "only.io/a"];
        let auths = Map::from_iter(keys.map(|it| (it.to_owned(), json!({"username": it}))));
        let config = json!({"auths": auths}).to_string();
        for (image, key) in [
            ("r.io/a/x", keys[0]),
            ("r.io/a/b", keys[1]),
            ("r.io/c/x", keys[2]),
            ("r.io/ab", keys[3]),
            ("only.io/b", keys[4]),
        ] {
            let auth = decoded(&config, image).expect("a valid configuration").expect("an entry");
            assert_eq!(auth["username"], key, "{image}");
        }
    }

    #[test]
    fn errors_name_the_problem_and_not_the_secret() {
        for (config, image, reason) in [
            ("{secret", "a", "it is not valid JSON"),
            (
                r#"{"auths":{"r.io":{"auth":"secret"}}}"#,
                "r.io/a",
                "the entry for r.io is not valid",
            ),
        ] {
            assert_eq!(decoded(config, image), Err(reason.to_owned()));
        }
    }

    #[test]
    fn a_sandbox_may_have_its_own_file_but_no_link_to_another() {
        let directory = tempfile::tempdir().expect("a directory");
        let sandbox = directory.path().join("sandbox");
        std::fs::create_dir(&sandbox).expect("a new directory");
        let found = || {
            Credentials::from_sandbox(&sandbox)
                .expect("a valid file or none")
                .map(|it| format!("{it:?}"))
        };
        assert_eq!(found(), None);

        let secret = directory.path().join("secret.json");
        std::fs::write(&secret, r#"{"r.io":{"auth":"x"}}"#).expect("a new file");
        std::os::unix::fs::symlink(&secret, sandbox.join(".dockercfg")).expect("a new link");
        assert_eq!(found(), None);

        std::fs::create_dir(sandbox.join(".docker")).expect("a new directory");
        std::fs::write(sandbox.join(".docker/config.json"), r#"{"auths":{"own.io":{"auth":"x"}}}"#)
            .expect("a new file");
        assert_eq!(found().as_deref(), Some(r#"["own.io"]"#));
    }
}
