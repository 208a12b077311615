//! The operator's credentials, which may change at any time, and their place behind those of a task.
//!
//! The file is read at each pull. While it is missing or invalid, its last valid contents apply. A
//! helper comes before an entry in `auths`. Without credentials, a pull goes on anonymously.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use meros_runtime::spawn::spawn_blocking;
use meros_runtime::sync::lock;
use tracing::warn;

use super::file::{Credentials, RegistryAuth};
use super::helper;
use crate::small_file;

/// The value of `--docker-config`.
#[derive(Debug, Clone, Default)]
pub struct Keychain {
    /// `None`: the flag has the JSON itself.
    file: Option<PathBuf>,
    /// What was last read. It is used while the file is missing or half written.
    last: Arc<Mutex<Credentials>>,
    /// Where helpers are looked for, instead of in the agent's `PATH`.
    pub(crate) helper_path: Option<OsString>,
}

/// What was found for a registry. Without credentials a pull goes on, because the image may be public.
#[derive(Debug, Default)]
pub struct Login {
    /// The credentials.
    pub auth: Option<RegistryAuth>,
    /// Why better ones weren't found, for the message of a pull that fails.
    pub problems: Vec<String>,
}

impl Keychain {
    /// Takes JSON, a path, or a `file://` URL. Blocks.
    ///
    /// # Errors
    /// The file can't be read or isn't a configuration. The text has nothing of its contents.
    pub fn from_flag(value: &str) -> Result<Self, String> {
        let is_json = value.trim_start().starts_with('{');
        let file =
            (!is_json).then(|| PathBuf::from(value.strip_prefix("file://").unwrap_or(value)));
        let first = file.as_deref().map_or_else(|| Credentials::parse(value), read)?;
        Ok(Self { file, last: Arc::new(Mutex::new(first)), helper_path: None })
    }

    /// The credentials for `repository` of `registry` at this moment: the task's `own`, else a helper's, else the file's.
    pub async fn find(&self, own: Option<&Credentials>, registry: &str, repository: &str) -> Login {
        let mut login = Login::default();
        if let Some(own) = own {
            if login.take(own.entry_for(registry, repository)) {
                return login;
            }
            login.problems.extend(own.helper_for(registry).map(|name| {
                format!("the task's file names the credential helper {name:?}, but only those of --docker-config run")
            }));
        }
        let operators = self.current(&mut login.problems).await;
        if let Some(name) = operators.helper_for(registry)
            && login.take(helper::ask(name, self.helper_path.as_deref(), registry).await)
        {
            return login;
        }
        login.take(operators.entry_for(registry, repository));
        login
    }

    async fn current(&self, problems: &mut Vec<String>) -> Credentials {
        let last = || lock(&self.last);
        if let Some(file) = self.file.clone() {
            let read = spawn_blocking(move || read(&file)).await;
            match read.unwrap_or_else(|error| Err(error.to_string())) {
                Ok(new) => *last() = new,
                Err(error) => {
                    warn!(
                        error,
                        "could not read --docker-config again: its earlier contents apply"
                    );
                    problems.push(format!("--docker-config: {error}"));
                }
            }
        }
        last().clone()
    }
}

impl Login {
    /// Returns whether it has credentials now.
    fn take(&mut self, found: Result<Option<RegistryAuth>, String>) -> bool {
        match found {
            Ok(auth) => self.auth = auth,
            Err(problem) => self.problems.push(problem),
        }
        self.auth.is_some()
    }
}

fn read(path: &Path) -> Result<Credentials, String> {
    Credentials::parse(&small_file::read(path)?)
        .map_err(|error| format!("{}: {error}", path.display()))
}
