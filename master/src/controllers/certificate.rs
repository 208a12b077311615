//! Supplied certificates. One that no gateway could show is refused.

use std::sync::Arc;

use meros_master_gateway::certificates::read_supplied;
use meros_master_routing::Loaded;
use meros_master_secrets::Secrets;
use meros_objects::kinds::certificate::Certificate;
use meros_objects::kinds::route::ALL_NAMES;
use meros_objects::{Kind, Object, Spec};

use super::{Completion, Controller, Later, ObjectError};

pub(super) struct Certificates(pub(super) Arc<Secrets>);

impl Controller for Certificates {
    fn kind(&self) -> Kind {
        Certificate::KIND
    }

    fn prepare_put<'a>(&'a self, new: &mut Object) -> Later<'a, Option<Completion<'a>>> {
        let spec: Certificate = new.spec().expect("the spec was validated");
        let namespace = new.key.namespace.clone();
        Box::pin(async move {
            self.0.objects().catch_up().await?;
            let bundle = match read_supplied(&self.0, &namespace, &spec).await? {
                Loaded { bundle: Some(bundle), problem: None, .. } => bundle,
                Loaded { problem, .. } => {
                    return Err(ObjectError::Invalid(problem.unwrap_or_default()));
                }
            };
            let check: Completion<'_> = Box::new(move |transaction, _| {
                let table = transaction.table;
                if let Some(gone) =
                    spec.secrets(&namespace).into_iter().find(|it| table.get(it).is_none())
                {
                    return Err(ObjectError::Missing(gone));
                }
                if spec.default {
                    table
                        .check_domain_use(ALL_NAMES, &namespace)
                        .map_err(ObjectError::Forbidden)?;
                }
                let uses = bundle.names.iter().map(|it| table.check_domain_use(it, &namespace));
                uses.reduce(Result::or).unwrap_or(Ok(())).map_err(ObjectError::Forbidden)
            });
            Ok(Some(check))
        })
    }
}
