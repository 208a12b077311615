//! Replaces credentials and ACLs while a role runs: when their files change, and at SIGHUP.
//!
//! Invariant: a file that can't be read or parsed changes nothing.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError, RwLock};

use meros_access::{Acls, Basic};
use meros_plugin_api::authn::{Authenticated, Authenticator, Realm};
use meros_plugin_api::authz::{Action, Authorizer, Decision, Object};
use meros_proto::caller::Caller;
use meros_runtime::sync::lock;
use meros_runtime::{revocation, text_file};
use tokio::signal::unix::{SignalKind, signal};
use tracing::{error, info};

use super::watch;

/// A role's settings that are in files.
#[derive(Default)]
pub(super) struct Settings {
    files: Vec<File>,
}

/// The latest valid version of a setting.
pub(super) struct Current<T>(RwLock<Arc<T>>);

/// Puts a file's text into effect, or says why not.
type Apply = Box<dyn Fn(&str) -> Result<(), String> + Send>;

struct File {
    flag: &'static str,
    path: PathBuf,
    /// The text or error of the last reading, so that each is reported once.
    last: Result<String, String>,
    apply: Apply,
}

impl Settings {
    /// Reads the value of a flag, or the file that it names. `replaced` gets the old and the new version after
    /// each reload.
    ///
    /// # Errors
    /// It can't be read or parsed, in a line for the operator.
    pub(super) fn add<T: Send + Sync + 'static>(
        &mut self,
        flag: &'static str,
        value: &str,
        parse: impl Fn(&str) -> Result<T, String> + Send + 'static,
        replaced: fn(Arc<T>, Arc<T>),
    ) -> Result<Arc<Current<T>>, String> {
        let failed = |why| format!("--{flag}: {why}");
        let text = text_file::value_or_file(value).map_err(failed)?;
        let current = Arc::new(Current(RwLock::new(Arc::new(parse(&text).map_err(failed)?))));
        // A pipe can be read only once.
        if let Some(path) = text_file::named_file(value).filter(|path| Path::new(path).is_file()) {
            let current = Arc::clone(&current);
            let apply = Box::new(move |text: &str| {
                let new = Arc::new(parse(text)?);
                replaced(current.replace(Arc::clone(&new)), new);
                Ok(())
            });
            self.files.push(File { flag, path: path.into(), last: Ok(text), apply });
        }
        Ok(current)
    }

    /// Reloads the files from now on. If there are any, it must be called in a Tokio runtime.
    ///
    /// # Errors
    /// The system refused a thread or a signal handler.
    pub(super) fn follow(self) -> Result<(), String> {
        if self.files.is_empty() {
            return Ok(());
        }
        let failed = |error| format!("watch the files of credentials and ACLs: {error}");
        let paths = self.files.iter().map(|file| file.path.clone()).collect();
        let files = Arc::new(Mutex::new(self.files));
        let reload = move || {
            lock(&files).iter_mut().for_each(File::reload);
        };
        watch::start(paths, reload.clone()).map_err(failed)?;
        let mut hangups = signal(SignalKind::hangup()).map_err(failed)?;
        tokio::spawn(async move {
            while hangups.recv().await.is_some() {
                info!("SIGHUP: looking for changes of credentials and ACLs");
                tokio::task::spawn_blocking(reload.clone());
            }
        });
        Ok(())
    }
}

impl File {
    fn reload(&mut self) {
        let read = text_file::read(&self.path).map_err(|error| error.to_string());
        if read == self.last {
            return;
        }
        let (flag, path) = (self.flag, self.path.display());
        match read.as_ref().map_err(Clone::clone).and_then(|text| (self.apply)(text)) {
            Ok(()) => info!("--{flag}: reloaded {path}"),
            Err(why) => error!("--{flag}: {path} is not used, its last valid version stays: {why}"),
        }
        self.last = read;
    }
}

/// Ends the streams and sessions of principals that were removed or got another secret.
pub(super) fn revoke(old: Arc<Basic>, new: Arc<Basic>) {
    revocation::revoke(move |header| {
        old.principal(header).is_some() && new.principal(header).is_none()
    });
}

impl<T> Current<T> {
    fn with<R>(&self, read: impl FnOnce(&T) -> R) -> R {
        read(&self.0.read().unwrap_or_else(PoisonError::into_inner))
    }

    fn replace(&self, new: Arc<T>) -> Arc<T> {
        std::mem::replace(&mut self.0.write().unwrap_or_else(PoisonError::into_inner), new)
    }
}

impl Authenticator for Current<Basic> {
    fn authenticate(&self, realm: Realm, authorization: Option<&str>) -> Authenticated {
        self.with(|basic| basic.authenticate(realm, authorization))
    }
}

impl Authorizer for Current<Acls> {
    fn authorize(&self, caller: &Caller, action: Action, object: &Object<'_>) -> Decision {
        self.with(|acls| acls.authorize(caller, action, object))
    }
}
