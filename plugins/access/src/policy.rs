//! What the built-in policies permit. An action that isn't listed here is only for the cluster's admin.
//!
//! A name tells its namespace, so this needs no list of them: the role `shop/web`, the app `/shop/web`, the job
//! `shop.report` and the principal `shop/ci` all belong to `shop`.

use meros_objects::kinds::alert_receiver::Receiver;
use meros_objects::kinds::domain::Domain;
use meros_objects::kinds::identity::TaskIdentity;
use meros_objects::kinds::namespace::{Namespace, of_name, of_principal, of_role};
use meros_objects::kinds::network_pool::NetworkPool;
use meros_objects::kinds::route::Route;
use meros_objects::kinds::token::Token;
use meros_objects::{Grant, Policy, Spec};
use meros_plugin_api::authz::{Action, Object};

/// Routes that are filtered by the caller's other rights, or show nothing of any namespace.
const FOR_ALL: &[&str] = &[
    "/containers",
    "/monitor/statistics",
    "/ui/changes",
    "/v2/events",
    "/v2/info",
    "/v2/leader",
    "/v1/batch/events",
    "/info",
    "/leader",
    "/scheduler/info",
    "/scheduler/leader",
    "/v1/scheduler/info",
    "/v1/scheduler/leader",
];

/// Routes that only read, but about the whole cluster.
const OF_CLUSTER: &[&str] =
    &["/hosts", "/masters", "/masters/upgrade", "/metrics", "/metrics/snapshot", "/v1/metrics"];

/// What an action amounts to.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Class {
    /// Reading the state of tasks, frameworks and roles.
    Observe,
    /// Reading definitions and output.
    Read,
    Deploy,
    Schedule,
    /// Changing routes, which users write and frameworks derive from definitions.
    Expose,
    Administer,
    ReadCluster,
    Open,
    Other,
}

pub(crate) fn permits(grant: Grant<'_>, action: Action, object: Object<'_>) -> bool {
    use Class::{Administer, Deploy, Expose, Observe, Open, Read, ReadCluster, Schedule};
    let classes: &[Class] = match grant.policy {
        Policy::ClusterAdmin => return true,
        Policy::ClusterViewer => &[Observe, Read, ReadCluster],
        Policy::SystemFramework => &[Observe, Schedule, Expose],
        Policy::Viewer => &[Observe, Read],
        Policy::Deployer => &[Observe, Read, Deploy, Expose],
        Policy::Framework => &[Observe, Read, Schedule, Expose],
        Policy::Admin => &[Observe, Read, Deploy, Schedule, Expose, Administer],
    };
    let class = class_of(action, object);
    class == Open
        || classes.contains(&class) && grant.namespace.is_none_or(|it| covers(it, action, object))
}

fn class_of(action: Action, object: Object<'_>) -> Class {
    let path = if let Object::Path(path) = object { path } else { "" };
    match action {
        Action::GetEndpoint | Action::ViewSystem if FOR_ALL.contains(&path) => Class::Open,
        Action::GetEndpoint | Action::ViewSystem if OF_CLUSTER.contains(&path) => {
            Class::ReadCluster
        }
        Action::GetMaintenanceSchedule
        | Action::GetMaintenanceStatus
        | Action::ViewStandaloneContainer => Class::ReadCluster,
        Action::ViewFramework
        | Action::ViewTask
        | Action::ViewExecutor
        | Action::ViewContainer
        | Action::ViewRole
        | Action::GetQuota => Class::Observe,
        Action::ViewRunSpec | Action::AccessSandbox => Class::Read,
        Action::CreateRunSpec
        | Action::UpdateRunSpec
        | Action::DeleteRunSpec
        | Action::ExecInContainer
        | Action::ExecAsUser
        | Action::AttachInput
        | Action::AttachOutput
        | Action::WaitForContainer
        | Action::KillContainer => Class::Deploy,
        Action::RegisterFramework
        | Action::RunTask
        | Action::ReserveResources
        | Action::UnreserveResources
        | Action::CreateVolume
        | Action::DestroyVolume
        | Action::ResizeVolume
        | Action::UseState => Class::Schedule,
        Action::TeardownFramework => Class::Administer,
        Action::ViewObject | Action::UpdateObject => {
            let Object::Stored { kind, namespace, .. } = object else { return Class::Other };
            match (action == Action::ViewObject, namespace) {
                _ if kind == Token::KIND.name => Class::Administer,
                // A receiver learns of tokens too, and outlasts the rights of its author.
                _ if kind == Receiver::KIND.name => Class::Administer,
                (false, _) if kind == TaskIdentity::KIND.name => Class::Administer,
                // Frameworks keep what their definitions use.
                (false, Some(_)) if kind == "secret-claim" => Class::Schedule,
                (false, Some(_)) if kind == Route::KIND.name => Class::Expose,
                (true, None) if kind == Domain::KIND.name => Class::Observe,
                // Frameworks choose the network of new containers by them.
                (true, None) if kind == NetworkPool::KIND.name => Class::Observe,
                (true, Some(_)) => Class::Observe,
                (true, None) if kind == Namespace::KIND.name => Class::Observe,
                (false, Some(_)) => Class::Deploy,
                (_, None) => Class::Other,
            }
        }
        _ => Class::Other,
    }
}

/// Whether a grant for `namespace` extends to `object`.
fn covers(namespace: &str, action: Action, object: Object<'_>) -> bool {
    let owner = namespace_of(object);
    match (action, object) {
        // A task's role was checked when its framework subscribed. A framework may have no role yet.
        (Action::RunTask, _) | (Action::RegisterFramework, Object::Any) => true,
        // The cluster's frameworks run the tasks of all namespaces.
        (Action::ViewFramework, Object::Framework { .. }) => owner.is_none_or(|it| it == namespace),
        _ => owner == Some(namespace),
    }
}

fn namespace_of(object: Object<'_>) -> Option<&str> {
    match object {
        Object::Role(role) => Some(of_role(role)),
        Object::Principal(principal) | Object::Framework { principal: Some(principal), .. } => {
            of_principal(principal)
        }
        Object::Path(path) if path.split('/').any(|part| part == "..") => None,
        Object::Path(path) => match path.strip_prefix('/') {
            Some(app) => app.split('/').next(),
            None => Some(of_name(path)),
        },
        Object::Stored { kind, namespace: None, name } if kind == Namespace::KIND.name => {
            Some(name)
        }
        Object::Stored { namespace, .. } => namespace,
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::RIGHTS;

    fn may(grant: &str, action: Action, object: Object<'_>) -> bool {
        permits(Grant::parse(grant).unwrap(), action, object)
    }

    fn stored<'a>(kind: &'a str, namespace: Option<&'a str>, name: &'a str) -> Object<'a> {
        Object::Stored { kind, namespace, name }
    }

    #[test]
    fn an_admin_has_no_right_to_anything_outside_the_namespace() {
        let others = ["/shop.x", "/shopping/web", "/blog/shop", "/shop/../blog", "/", "shop-2.job"];
        let objects = others.map(Object::Path).into_iter().chain([
            Object::Role("*"),
            Object::Role("shop.x"),
            Object::Role("blog/shop"),
            Object::Principal("shop"),
            Object::Agent("shop"),
            Object::User("shop"),
            Object::Framework { id: "shop", user: "shop", principal: Some("blog/shop") },
            stored("token", Some("default"), "shop"),
            stored("user-group", None, "shop"),
            stored("namespace", None, "blog"),
        ]);
        for object in objects {
            for (action, name) in RIGHTS.iter().filter(|it| it.0 != Action::RunTask) {
                // These are only ever asked of objects of their own type.
                let is_kind = matches!(action, Action::ViewObject | Action::UpdateObject);
                if is_kind == matches!(object, Object::Stored { .. }) {
                    assert!(!may("admin:shop", *action, object), "{name} {object:?}");
                }
            }
        }
    }

    #[test]
    fn each_right_belongs_to_its_policies() {
        let grants =
            "viewer:shop deployer:shop framework:shop admin:shop cluster-viewer system-framework";
        let marathon = Object::Framework { id: "1", user: "root", principal: Some("marathon") };
        let own = Object::Framework { id: "1", user: "root", principal: Some("shop/spark") };
        for (action, object, expected) in [
            (Action::ViewTask, Object::Role("shop/a"), "xxxxxx"),
            (Action::ViewFramework, marathon, "xxxxxx"),
            (Action::ViewTask, marathon, "----xx"),
            (Action::AccessSandbox, Object::Role("shop"), "xxxxx-"),
            (Action::UpdateRunSpec, Object::Path("/shop/web"), "-x-x--"),
            (Action::CreateRunSpec, Object::Path("shop.report"), "-x-x--"),
            (Action::ExecInContainer, Object::Role("shop"), "-x-x--"),
            (Action::LaunchNestedContainer, Object::Role("shop"), "------"),
            (Action::RegisterFramework, Object::Role("shop"), "--xx-x"),
            (Action::UseState, Object::Path("shop.spark"), "--xx-x"),
            (Action::TeardownFramework, own, "---x--"),
            (Action::TeardownFramework, marathon, "------"),
            (Action::UpdateQuota, Object::Role("shop"), "------"),
            (Action::ViewObject, stored("token", Some("shop"), "ci"), "---x--"),
            (Action::ViewObject, stored("identity", Some("shop"), "ci"), "xxxxxx"),
            (Action::UpdateObject, stored("identity", Some("shop"), "ci"), "---x--"),
            (Action::ViewObject, stored("alert-receiver", Some("shop"), "a"), "---x--"),
            (Action::UpdateObject, stored("alert-receiver", Some("shop"), "a"), "---x--"),
            (Action::ViewObject, stored("cluster-alert-receiver", None, "shop"), "------"),
            (Action::UpdateObject, stored("alert-policy", None, "cluster"), "------"),
            (Action::UpdateObject, stored("secret", Some("shop"), "db"), "-x-x--"),
            (Action::ViewObject, stored("namespace", None, "shop"), "xxxxxx"),
            (Action::UpdateObject, stored("namespace", None, "shop"), "------"),
            (Action::UpdateObject, stored("route", Some("shop"), "shop"), "-xxx-x"),
            (Action::UpdateObject, stored("certificate", Some("shop"), "shop"), "-x-x--"),
            (Action::ViewObject, stored("domain", None, "shop"), "----xx"),
            (Action::UpdateObject, stored("domain", None, "shop"), "------"),
            (Action::ViewObject, stored("acme-account", None, "shop"), "------"),
            (Action::UpdateObject, stored("acme-certificate", None, "shop"), "------"),
            (Action::GetEndpoint, Object::Path("/metrics/snapshot"), "----x-"),
            (Action::GetEndpoint, Object::Path("/masters/backup"), "------"),
        ] {
            let mark = |grant| if may(grant, action, object) { 'x' } else { '-' };
            assert_eq!(
                String::from_iter(grants.split(' ').map(mark)),
                expected,
                "{action:?} {object:?}"
            );
            assert!(may("cluster-admin", action, object));
        }
    }
}
