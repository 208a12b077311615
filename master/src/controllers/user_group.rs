//! Groups of users, and what holds for all grants: their namespace exists.

use meros_objects::kinds::identity_provider::IdentityProvider;
use meros_objects::kinds::namespace::Namespace;
use meros_objects::kinds::token::Token;
use meros_objects::kinds::user_group::UserGroup;
use meros_objects::{Grant, Key, Kind, Object, Spec, Table};

use super::{Controller, ObjectError, Transaction};

pub(super) struct UserGroups;

impl Controller for UserGroups {
    fn kind(&self) -> Kind {
        UserGroup::KIND
    }

    fn grants_rights(&self) -> bool {
        true
    }

    fn put(&self, transaction: &mut Transaction<'_>, new: &mut Object) -> Result<(), ObjectError> {
        let spec: UserGroup = new.spec().expect("the spec was validated");
        if let Some(missing) = spec.providers().find(|it| transaction.table.epoch_of(it).is_none())
        {
            return Err(ObjectError::Missing(Key::of::<IdentityProvider>("", missing)));
        }
        check_namespaces(transaction.table, &spec.policies)
    }
}

pub(super) fn check_namespaces(table: &Table, grants: &[String]) -> Result<(), ObjectError> {
    let mut namespaces = grants.iter().filter_map(|it| Grant::parse(it).ok()?.namespace);
    match namespaces.find(|it| !table.has_namespace(it)) {
        Some(missing) => Err(ObjectError::Missing(Key::of::<Namespace>("", missing))),
        None => Ok(()),
    }
}

/// The tokens and groups with a grant for `namespace`.
pub(super) fn members_of<'a>(table: &'a Table, namespace: &str) -> impl Iterator<Item = &'a Key> {
    let all = table.list(Token::KIND.name, None).chain(table.list(UserGroup::KIND.name, None));
    let members = all.filter(move |object| {
        let grants = object.spec["policies"].as_array().into_iter().flatten();
        grants.filter_map(|it| Grant::parse(it.as_str()?).ok()?.namespace).any(|it| it == namespace)
    });
    members.map(|object| &object.key)
}
