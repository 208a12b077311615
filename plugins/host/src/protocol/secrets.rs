//! A plugin as a resolver of secrets. Its name is the scheme.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use meros_plugin_api::secret_resolver::{Lookup, ResolveError, SecretResolver};

use super::call::Plugin;
use super::v1::{ResolveRequest, ResolveResponse};

impl SecretResolver for Plugin {
    fn scheme(&self) -> &str {
        self.name()
    }

    fn resolve<'a>(&'a self, lookup: Lookup<'a>) -> BoxFuture<'a, Result<Bytes, ResolveError>> {
        let request = ResolveRequest {
            namespace: lookup.namespace.to_owned(),
            path: lookup.path.to_owned(),
            version: lookup.version.unwrap_or_default(),
            key: lookup.key.unwrap_or_default().to_owned(),
        };
        Box::pin(async move {
            match self.call("/meros.plugin.v1.Secrets/Resolve", request).await {
                Ok(ResolveResponse { value }) => Ok(value.into()),
                Err(error) if error.is_not_found => Err(ResolveError::Missing(error.to_string())),
                Err(error) => Err(ResolveError::Failed(error.to_string())),
            }
        })
    }
}

/// No reference could name a plugin with another name.
pub(super) fn check_scheme(name: &str) -> Result<(), String> {
    let is_free = !["secret", "config"].contains(&name);
    (is_free && name.bytes().all(|it| it.is_ascii_lowercase())).then_some(()).ok_or_else(|| {
        "its name must have only lower-case letters, and can't be 'secret' or 'config'".to_owned()
    })
}
