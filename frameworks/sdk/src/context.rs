//! Where the cluster is and who calls it, found as the command line finds them.

use std::collections::BTreeMap;
use std::env;
use std::io::ErrorKind;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use meros_proto::resources::{Role, RoleError};
use meros_proto::task_context::{self, TaskContext};
use serde::Deserialize;

use crate::authorization::{Authorization, read_task_context};
use crate::driver::Credential;
use crate::http::trust_authorities;

const DEFAULT_NAMESPACE: &str = "default";
const LOCAL: &str = "127.0.0.1";
const MASTER_PORT: u16 = 5050;

/// The masters' addresses, a credential for them, and a namespace.
#[derive(Debug, Clone)]
pub struct Context {
    masters: Vec<String>,
    namespace: String,
    pub(crate) authorization: Authorization,
}

/// Why there is no context.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{0}")]
pub struct ContextError(String);

/// A context as `meros context set` stores it.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Stored {
    master: String,
    token: Option<String>,
    credential_file: Option<PathBuf>,
    authority: Option<String>,
    namespace: Option<String>,
    #[serde(skip)]
    password: Option<String>,
    #[serde(skip)]
    of_task: Option<(PathBuf, TaskContext)>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct StoredContexts {
    current: Option<String>,
    contexts: BTreeMap<String, Stored>,
}

impl Context {
    /// A cluster that needs no credential. `masters` is `HOST[:PORT][,HOST[:PORT]...]`.
    pub fn open(masters: &str) -> Self {
        let (masters, namespace) = (addresses(masters, false, false), DEFAULT_NAMESPACE.to_owned());
        Self { masters, namespace, authorization: Authorization::None }
    }

    /// The context that `MEROS_CONTEXT` names. Without one, it is the current context, else the task's identity, else
    /// that of `meros dev`; and `MEROS_MASTER`, `MEROS_TOKEN`, `MEROS_CREDENTIAL` and `MEROS_NAMESPACE` override it.
    ///
    /// All clients of this process then trust its authority.
    ///
    /// # Errors
    /// A file can't be read, or the named context doesn't exist.
    pub fn find() -> Result<Self, ContextError> {
        let mut all = StoredContexts::read()?;
        if let Some(name) = variable("MEROS_CONTEXT") {
            return all.take(&name)?.into_context();
        }
        let mut found = match (all.current.take(), file_of_task()) {
            (Some(name), _) => all.take(&name)?,
            (None, Some(path)) => Stored::of_task(path)?,
            (None, None) => Stored::at(LOCAL),
        };
        // A credential is never sent to other addresses than its own.
        if let Some(master) = variable("MEROS_MASTER").filter(|it| *it != found.master) {
            found = Stored::at(&master);
        }
        let (token, password) = (variable("MEROS_TOKEN"), variable("MEROS_CREDENTIAL"));
        if token.is_some() || password.is_some() {
            let Stored { master, authority, .. } = found;
            found = Stored { master, authority, token, password, ..Stored::default() };
        }
        found.namespace = variable("MEROS_NAMESPACE").or(found.namespace);
        found.into_context()
    }

    /// That of this task's identity, if it has one.
    ///
    /// # Errors
    /// Its file can't be read.
    pub fn of_task() -> Result<Option<Self>, ContextError> {
        file_of_task().map(|path| Stored::of_task(path)?.into_context()).transpose()
    }

    /// Each as `SCHEME://HOST:PORT`.
    pub fn masters(&self) -> &[String] {
        &self.masters
    }

    /// `default`, unless the context or its token has another.
    pub fn namespace(&self) -> &str {
        &self.namespace
    }

    /// The header `Authorization` for the next request. That of a task's identity changes.
    pub fn authorization(&self) -> Option<String> {
        self.authorization.header()
    }

    pub(crate) fn role(&self) -> Result<Role, RoleError> {
        if self.namespace == DEFAULT_NAMESPACE {
            Ok(Role::star())
        } else {
            Role::parse(&self.namespace)
        }
    }

    /// The name of a store in the namespace.
    pub(crate) fn qualified(&self, name: &str) -> String {
        let prefix = format!("{}.", self.namespace);
        let is_complete = self.namespace == DEFAULT_NAMESPACE || name.starts_with(&prefix);
        if is_complete { name.to_owned() } else { prefix + name }
    }
}

impl Stored {
    fn at(master: &str) -> Self {
        Self { master: master.to_owned(), ..Self::default() }
    }

    fn of_task(path: PathBuf) -> Result<Self, ContextError> {
        let task = read_task_context(&path).map_err(ContextError)?;
        Ok(Self {
            master: task.master.clone(),
            authority: Some(task.authority.clone()),
            namespace: Some(task.namespace.clone()),
            of_task: Some((path, task)),
            ..Self::default()
        })
    }

    fn into_context(self) -> Result<Context, ContextError> {
        if let Some(authority) = &self.authority {
            let trusted = trust_authorities(authority.as_bytes());
            trusted.map_err(|why| ContextError(format!("the context's authority: {why}")))?;
        }
        let password = self.credential_file.as_deref().map(read).transpose()?.or(self.password);
        let password = password.as_deref().and_then(|it| it.trim().split_once([':', ' ', '\t']));
        let token = self.token.as_deref().map(str::trim);
        let authorization = match (self.of_task, token, password) {
            (Some((path, task)), ..) => Authorization::OfTask(Arc::new((path, Mutex::new(task)))),
            (None, Some(token), _) => Authorization::Fixed(format!("Bearer {token}").into()),
            (None, None, Some((principal, secret))) => {
                let (principal, secret) = (principal.to_owned(), secret.trim_start().to_owned());
                Authorization::of(Some(&Credential { principal, secret }))
            }
            (None, None, None) => Authorization::None,
        };
        let of_token = || Some(token?.strip_prefix("mrt_")?.split_once('_')?.0.to_owned());
        Ok(Context {
            masters: addresses(&self.master, self.authority.is_some(), token.is_some()),
            namespace: self.namespace.or_else(of_token).unwrap_or(DEFAULT_NAMESPACE.to_owned()),
            authorization,
        })
    }
}

impl StoredContexts {
    fn read() -> Result<Self, ContextError> {
        let chosen = variable("XDG_CONFIG_HOME").map(PathBuf::from).filter(|it| it.is_absolute());
        let folder =
            chosen.unwrap_or_else(|| env::home_dir().unwrap_or("/".into()).join(".config"));
        let path = folder.join("meros/contexts.json");
        // A home that the user can't enter, as under sudo, has no contexts.
        let absent = [ErrorKind::NotFound, ErrorKind::NotADirectory, ErrorKind::PermissionDenied];
        if path.metadata().is_err_and(|error| absent.contains(&error.kind())) {
            return Ok(Self::default());
        }
        serde_json::from_str(&read(&path)?)
            .map_err(|error| ContextError(format!("{}: {error}", path.display())))
    }

    fn take(&mut self, name: &str) -> Result<Stored, ContextError> {
        let found = self.contexts.remove(name).or((name == "local").then(|| Stored::at(LOCAL)));
        found.ok_or_else(|| {
            ContextError(format!("there is no context {name}; `meros context list` lists them"))
        })
    }
}

fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|it| !it.is_empty())
}

fn file_of_task() -> Option<PathBuf> {
    let sandbox = PathBuf::from(variable("MESOS_SANDBOX").unwrap_or_default());
    variable(task_context::VARIABLE).map(|path| sandbox.join(path))
}

fn read(path: &Path) -> Result<String, ContextError> {
    let text = std::fs::read_to_string(path);
    let text = text.map_err(|error| ContextError(format!("{}: {error}", path.display())))?;
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

/// Unless an address says `http://`, a token leaves this host only through TLS.
fn addresses(masters: &str, has_authority: bool, has_token: bool) -> Vec<String> {
    let complete = |address: &str| {
        let (scheme, rest) = address.split_once("://").unwrap_or(("", address));
        let rest = rest.trim_end_matches('/');
        let with_port = rest.rsplit_once(':').and_then(|it| Some((it.0, it.1.parse().ok()?)));
        let (host, port) = with_port.unwrap_or((rest, MASTER_PORT));
        let is_local = host == "localhost"
            || host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok_and(|it| it.is_loopback());
        let scheme = match scheme {
            "" if has_authority || (has_token && !is_local) => "https",
            "" => "http",
            named => named,
        };
        format!("{scheme}://{host}:{port}")
    };
    masters.split(',').map(str::trim).filter(|it| !it.is_empty()).map(complete).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_names_its_namespace_and_needs_tls_to_leave_the_host() {
        let token = Some("mrt_shop_ci_00\n".to_owned());
        let stored = Stored { token, ..Stored::at("a, 127.0.0.1:1,http://b/,[::1],[::2]:2") };
        let context = stored.into_context().unwrap();
        assert_eq!(
            context.masters().join(" "),
            "https://a:5050 http://127.0.0.1:1 http://b:5050 http://[::1]:5050 https://[::2]:2"
        );
        assert_eq!(context.authorization().unwrap(), "Bearer mrt_shop_ci_00");
        assert_eq!([context.qualified("pool"), context.qualified("shop.pool")], ["shop.pool"; 2]);
    }
}
