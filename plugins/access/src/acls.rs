//! ACLs in Mesos's JSON format and with its rules.
//!
//! Each action has a list of entries with callers and objects. The first entry that matches both
//! the caller and the object decides; if none matches, `permissive` does. SOME matches the listed
//! names. ANY and NONE match everything: ANY permits it and NONE forbids it. An unauthenticated
//! caller is matched only by ANY and NONE.
//!
//! Two actions have another default than `permissive`, because something else guards them: an agent
//! with a certificate may register, and without `use_state` the store is open to all frameworks.

use std::collections::BTreeMap;

use meros_plugin_api::authz::{Action, Authorizer, CERTIFICATE_CLAIM, Decision, Object};
use meros_proto::caller::Caller;
use meros_proto::spelling::{closest, suggestion};
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::rights::name_of;

#[derive(Debug, Clone)]
pub struct Acls {
    permissive: bool,
    entries: BTreeMap<&'static str, Vec<Entry>>,
    warnings: Vec<String>,
}

#[derive(Debug, thiserror::Error)]
pub enum AclError {
    /// The text isn't a JSON object.
    #[error("expecting a JSON object: {0}")]
    Json(serde_json::Error),
    #[error("'{action}': {why}")]
    Entry { action: &'static str, why: String },
    /// Another file was given, which would permit everything.
    #[error("these are no ACLs: neither {0:?} nor another key is an action")]
    NoAction(String),
}

#[derive(Debug, Clone)]
struct Entry {
    principals: Entity,
    objects: Entity,
}

/// Callers or objects.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Entity {
    Any,
    None,
    Some(Vec<String>),
}

/// Each action with the field name of its objects.
const ACTIONS: &[(&str, &str)] = &[
    ("register_frameworks", "roles"),
    ("register_agents", "agents"),
    ("run_tasks", "users"),
    ("teardown_frameworks", "framework_principals"),
    ("reserve_resources", "roles"),
    ("unreserve_resources", "reserver_principals"),
    ("create_volumes", "roles"),
    ("destroy_volumes", "creator_principals"),
    ("resize_volumes", "roles"),
    ("create_block_disks", "roles"),
    ("destroy_block_disks", "roles"),
    ("create_mount_disks", "roles"),
    ("destroy_mount_disks", "roles"),
    ("destroy_raw_disks", "roles"),
    ("get_quotas", "roles"),
    ("update_quotas", "roles"),
    ("view_roles", "roles"),
    ("update_weights", "roles"),
    ("view_frameworks", "users"),
    ("view_tasks", "users"),
    ("view_executors", "users"),
    ("view_containers", "users"),
    ("view_standalone_containers", "users"),
    ("view_flags", "flags"),
    ("view_resource_providers", "resource_providers"),
    ("get_endpoints", "paths"),
    ("access_sandboxes", "users"),
    ("access_mesos_logs", "logs"),
    ("set_log_level", "level"),
    ("attach_containers_input", "users"),
    ("attach_containers_output", "users"),
    ("kill_nested_containers", "users"),
    ("launch_nested_containers_under_parent_with_user", "users"),
    ("launch_nested_container_sessions_under_parent_with_user", "users"),
    ("launch_nested_containers_as_user", "users"),
    ("launch_nested_container_sessions_as_user", "users"),
    ("remove_nested_containers", "users"),
    ("wait_nested_containers", "users"),
    ("launch_standalone_containers", "users"),
    ("kill_standalone_containers", "users"),
    ("wait_standalone_containers", "users"),
    ("remove_standalone_containers", "users"),
    ("modify_resource_provider_configs", "resource_providers"),
    ("mark_resource_providers_gone", "resource_providers"),
    ("prune_images", "images"),
    ("get_maintenance_schedules", "machines"),
    ("update_maintenance_schedules", "machines"),
    ("get_maintenance_statuses", "machines"),
    ("start_maintenances", "machines"),
    ("stop_maintenances", "machines"),
    ("drain_agents", "agents"),
    ("deactivate_agents", "agents"),
    ("reactivate_agents", "agents"),
    ("mark_agents_gone", "agents"),
    ("label_agents", "agents"),
    ("update_priority_classes", "classes"),
    ("use_state", "namespaces"),
    ("view_objects", "objects"),
    ("update_objects", "objects"),
    // Marathon and the batch framework ask for these.
    ("create_apps", "ids"),
    ("update_apps", "ids"),
    ("delete_apps", "ids"),
    ("view_apps", "ids"),
    ("view_system", "routes"),
    ("update_system", "routes"),
];

/// Objects without names. Entries for them can only have ANY or NONE.
const ALL_OR_NONE: &[&str] =
    &["flags", "level", "logs", "machines", "images", "resource_providers"];

/// The paths that `get_endpoints` applies to. Others have actions of their own, or need no
/// protection.
const ENDPOINTS: &[&str] = &[
    "/containerizer/debug",
    "/containers",
    "/files/debug",
    "/hosts",
    "/logging/toggle",
    "/masters",
    "/masters/%",
    "/masters/backup",
    "/masters/finalize",
    "/masters/promote",
    "/masters/recovery-key",
    "/masters/remove",
    "/masters/renew-ca",
    "/masters/shut-out",
    "/masters/tokens",
    "/masters/transfer",
    "/masters/upgrade",
    "/metrics/snapshot",
    "/monitor/statistics",
    "/v1/hosts",
    "/v1/services",
];

impl Acls {
    /// Parses ACLs.
    ///
    /// # Errors
    /// See [`AclError`].
    pub fn parse(text: &str) -> Result<Self, AclError> {
        let mut file: Map<String, Value> = serde_json::from_str(text).map_err(AclError::Json)?;
        let valid = || ACTIONS.iter().map(|(action, _)| *action).chain(["permissive"]);
        let is_foreign =
            |key: &String| valid().all(|it| it != key) && closest(key, valid()).is_none();
        if let Some(key) = file.keys().next().filter(|_| file.keys().all(is_foreign)) {
            return Err(AclError::NoAction(key.clone()));
        }
        let (mut entries, mut warnings) = (BTreeMap::new(), Vec::new());
        let permissive = file.remove("permissive");
        let permissive = permissive.or_else(|| misspelled_permissive(&mut file, &mut warnings));
        let permissive = match permissive {
            None | Some(Value::Null) => true,
            Some(Value::Bool(permissive)) => permissive,
            Some(Value::String(word)) if word == "true" || word == "false" => word == "true",
            Some(_) => {
                let why = "expecting true or false".to_owned();
                return Err(AclError::Entry { action: "permissive", why });
            }
        };
        for (name, list) in file {
            let known = ACTIONS.iter().find(|(action, _)| *action == name);
            let Some((action, objects)) = known else {
                warnings
                    .push(format!("unknown key {name:?} is ignored{}", suggestion(&name, valid())));
                continue;
            };
            let read = read(list, objects, &mut warnings)
                .map_err(|why| AclError::Entry { action, why })?;
            entries.insert(*action, read);
        }
        if permissive && entries.values().all(Vec::is_empty) {
            warnings.push("there is no rule, so everybody may do everything".to_owned());
        }
        Ok(Self { permissive, entries, warnings })
    }

    /// Keys that were ignored, as Mesos does. A misspelled rule has no effect, so show these.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// What the first matching entry says, if there is one.
    fn permits(&self, action: &str, caller: Option<&str>, object: Option<&str>) -> Option<bool> {
        let entries = self.entries.get(action).into_iter().flatten();
        let mut matching = entries
            .filter(|entry| entry.principals.matches(caller) && entry.objects.matches(object));
        let entry = matching.next()?;
        Some(entry.principals.permits(caller) && entry.objects.permits(object))
    }

    fn permits_by_default(&self, caller: &Caller, action: Action) -> bool {
        self.permissive
            || match action {
                Action::RegisterAgent => caller.claims.contains_key(CERTIFICATE_CLAIM),
                // Files of Mesos and of earlier releases don't have this action.
                Action::UseState => !self.entries.contains_key("use_state"),
                _ => false,
            }
    }
}

impl Authorizer for Acls {
    fn authorize(&self, caller: &Caller, action: Action, object: &Object<'_>) -> Decision {
        // No file could restrict an action without a name.
        let Some(name) = name_of(action) else { return Decision::Refuse };
        let path;
        let object = match object {
            Object::Stored { kind, namespace, name } => {
                path =
                    Vec::from_iter([*kind].into_iter().chain(*namespace).chain([*name])).join("/");
                Some(path.as_str())
            }
            Object::Framework { principal, .. } if action == Action::TeardownFramework => {
                *principal
            }
            Object::Framework { user, .. } => Some(*user),
            Object::Path("/metrics") if action == Action::GetEndpoint => Some("/metrics/snapshot"),
            Object::Role(text)
            | Object::User(text)
            | Object::Agent(text)
            | Object::Path(text)
            | Object::Principal(text) => Some(*text),
            _ => None,
        };
        let permits = self.permits(name, caller.principal.as_deref(), object);
        match permits.unwrap_or_else(|| self.permits_by_default(caller, action)) {
            true => Decision::Permit,
            false => Decision::Refuse,
        }
    }
}

impl Entity {
    fn matches(&self, one: Option<&str>) -> bool {
        match (self, one) {
            (Self::Any | Self::None, _) => true,
            (Self::Some(values), Some(one)) => values.iter().any(|value| names(value, one)),
            (Self::Some(_), None) => false,
        }
    }

    /// Whether a matching entity permits `one`.
    fn permits(&self, one: Option<&str>) -> bool {
        match self {
            Self::Any => true,
            Self::None => false,
            Self::Some(_) => self.matches(one),
        }
    }
}

/// `eng/%` matches all roles below `eng`, but not `eng` itself. `eng.%` does the same for jobs, whose
/// ids have no slashes.
fn names(value: &str, one: &str) -> bool {
    match value.strip_suffix('%').filter(|prefix| prefix.ends_with(['/', '.'])) {
        Some(prefix) => one.strip_prefix(prefix).is_some_and(|rest| !rest.is_empty()),
        None => value == one,
    }
}

/// Takes `"permisive": false` for what it means: ignoring it would permit everything without a rule.
fn misspelled_permissive(
    file: &mut Map<String, Value>,
    warnings: &mut Vec<String>,
) -> Option<Value> {
    let (key, _) = file.iter().find(|(key, value)| {
        closest(key, ["permissive"]).is_some() && (**value == false || **value == "false")
    })?;
    let key = key.clone();
    warnings.push(format!("unknown key {key:?} is taken for 'permissive'"));
    file.remove(&key)
}

fn read(list: Value, objects: &str, warnings: &mut Vec<String>) -> Result<Vec<Entry>, String> {
    let list: Vec<Map<String, Value>> =
        serde_json::from_value(list).map_err(|error| error.to_string())?;
    let entry = |mut entry: Map<String, Value>| {
        let mut take = |name: &str| {
            let named = entry.remove(name).ok_or_else(|| format!("an entry has no '{name}'"))?;
            entity(named, warnings).map_err(|why| format!("{name}: {why}"))
        };
        let (principals, named) = (take("principals")?, take(objects)?);
        let read = Entry { principals, objects: check_objects(objects, named)? };
        warnings
            .extend(entry.keys().map(|key| format!("unknown key {key:?} of an entry is ignored")));
        Ok(read)
    };
    list.into_iter().map(entry).collect()
}

/// Rejects objects that never match, so that no rule is without effect.
fn check_objects(objects: &str, named: Entity) -> Result<Entity, String> {
    let Entity::Some(values) = named else { return Ok(named) };
    if ALL_OR_NONE.contains(&objects) {
        return Err(format!("{objects}: expecting ANY or NONE, since none has a name here"));
    }
    if objects != "paths" {
        return Ok(Entity::Some(values));
    }
    // An alias of endpoints for old tools.
    let bare = |path: String| path.strip_suffix(".json").map(str::to_owned).unwrap_or(path);
    let paths: Vec<String> = values.into_iter().map(bare).collect();
    match paths.iter().find(|path| !ENDPOINTS.contains(&path.as_str())) {
        Some(other) => Err(format!("paths: '{other}' is none of {}", ENDPOINTS.join(", "))),
        None => Ok(Entity::Some(paths)),
    }
}

fn entity(value: Value, warnings: &mut Vec<String>) -> Result<Entity, String> {
    #[derive(Deserialize)]
    struct Form {
        r#type: Option<String>,
        #[serde(default)]
        values: Vec<String>,
        #[serde(flatten)]
        unknown: Map<String, Value>,
    }
    let form: Form = serde_json::from_value(value).map_err(|error| error.to_string())?;
    for key in form.unknown.keys() {
        // Without its type, NONE would be read as SOME, and permit what it was to forbid.
        if form.r#type.is_none() && closest(key, ["type", "values"]).is_some() {
            return Err(format!("unknown key {key:?}{}", suggestion(key, ["type", "values"])));
        }
        warnings.push(format!("unknown key {key:?} of an entry is ignored"));
    }
    for value in form.values.iter().filter(|value| value.ends_with("/*") || value.ends_with(".*")) {
        warnings.push(format!(
            "{value:?} matches only itself: all below a name is NAME/%, or NAME.% for jobs"
        ));
    }
    for value in form.values.iter().filter(|value| value.trim() != *value) {
        warnings.push(format!("{value:?} begins or ends with a space, which names must match"));
    }
    match form.r#type.map(|word| word.to_uppercase()).as_deref() {
        Some("ANY") if !form.values.is_empty() => {
            Err("ANY would permit all, not only the values: remove one of the two".to_owned())
        }
        Some("ANY") => Ok(Entity::Any),
        Some("NONE") => Ok(Entity::None),
        None | Some("SOME") if !form.values.is_empty() => Ok(Entity::Some(form.values)),
        None | Some("SOME") => Err("nobody and nothing is named; say so with NONE".to_owned()),
        Some(other) => Err(format!("'{other}' is none of SOME, ANY and NONE")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(acls: &str, caller: Option<&str>, role: &str, permitted: bool) {
        let read = Acls::parse(acls).expect("valid ACLs");
        let caller = Caller { principal: caller.map(str::to_owned), ..Caller::default() };
        let decision = read.authorize(&caller, Action::UpdateQuota, &Object::Role(role));
        assert_eq!(decision == Decision::Permit, permitted, "{acls} {caller:?} {role}");
    }

    #[test]
    fn the_first_matching_entry_decides() {
        let acls = r#"{"update_quotas":[
            {"principals":{"values":["ann"]},"roles":{"values":["eng","ops/%"]}},
            {"principals":{"values":["ann"]},"roles":{"type":"NONE"}},
            {"principals":{"type":"NONE"},"roles":{"values":["eng"]}}]}"#;
        for (caller, role, permitted) in [
            (Some("ann"), "eng", true),
            (Some("ann"), "ops/web", true),
            (Some("ann"), "ops", false),
            (Some("ann"), "opsy", false),
            (Some("bob"), "eng", false),
            (Some("bob"), "ops", true),
            (None, "eng", false),
            (None, "ops", true),
        ] {
            check(acls, caller, role, permitted);
        }
    }

    #[test]
    fn a_prefix_with_a_dot_covers_jobs_and_one_with_a_slash_does_not() {
        let acls = r#"{"permissive":false,"create_apps":[
            {"principals":{"type":"ANY"},"ids":{"values":["shop.%","/ops/%"]}}]}"#;
        let acls = Acls::parse(acls).expect("valid ACLs");
        let ids =
            ["shop.report", "shop.a.b", "/ops/a", "shop", "shop.", "shops.a", "/shop/a", "ops.a"];
        let permits = |id: &&str| {
            acls.authorize(&Caller::default(), Action::CreateRunSpec, &Object::Path(id))
                == Decision::Permit
        };
        assert_eq!(Vec::from_iter(ids.into_iter().filter(permits)), ids[..3]);
    }

    #[test]
    fn without_a_matching_entry_permissive_decides() {
        check("{}", None, "eng", true);
        check(r#"{"permissive":false}"#, Some("ann"), "eng", false);
        let named = r#"{"permissive":false,"update_quotas":[
            {"principals":{"type":"ANY"},"roles":{"values":["eng"]}}]}"#;
        check(named, None, "eng", true);
        check(named, None, "ops", false);
    }

    #[test]
    fn teardown_depends_on_the_principal_and_viewing_on_the_user() {
        let acls = Acls::parse(
            r#"{"permissive":false,
            "teardown_frameworks":[{"principals":{"values":["ann"]},
                                    "framework_principals":{"values":["batch"]}}],
            "view_frameworks":[{"principals":{"values":["ann"]},"users":{"values":["web"]}}]}"#,
        );
        let acls = acls.expect("valid ACLs");
        let ann = Caller { principal: Some("ann".to_owned()), ..Caller::default() };
        for (action, user, principal, decision) in [
            (Action::TeardownFramework, "web", Some("batch"), Decision::Permit),
            (Action::TeardownFramework, "web", Some("web"), Decision::Refuse),
            (Action::TeardownFramework, "web", None, Decision::Refuse),
            (Action::ViewFramework, "web", Some("x"), Decision::Permit),
            (Action::ViewFramework, "root", Some("batch"), Decision::Refuse),
        ] {
            let object = Object::Framework { id: "f", user, principal };
            assert_eq!(acls.authorize(&ann, action, &object), decision, "{action:?} {object:?}");
        }
    }

    #[test]
    fn endpoints_match_with_and_without_json_suffix() {
        let path = "/monitor/statistics";
        for name in [path.to_owned(), format!("{path}.json")] {
            let entry =
                serde_json::json!({"principals": {"type": "NONE"}, "paths": {"values": [name]}});
            let acls = serde_json::json!({"get_endpoints": [entry]}).to_string();
            let acls = Acls::parse(&acls).expect("valid ACLs");
            let decision =
                acls.authorize(&Caller::default(), Action::GetEndpoint, &Object::Path(path));
            assert_eq!(decision, Decision::Refuse, "{name}");
        }
    }

    #[test]
    fn rules_without_effect_are_rejected() {
        for (text, error) in [
            ("[]", "expecting a JSON object"),
            (r#"{"credentials":[{"principal":"ann","secret":"1"}]}"#, "these are no ACLs"),
            (
                r#"{"run_tasks":[{"principals":{"type":"ANY","values":["a"]},"users":{"type":"ANY"}}]}"#,
                "principals: ANY would permit all",
            ),
            (
                r#"{"run_tasks":[{"principals":{"typ":"NONE","values":["a"]},"users":{"type":"ANY"}}]}"#,
                "did you mean 'type'?",
            ),
            (r#"{"permissive":"no"}"#, "'permissive': expecting true or false"),
            (r#"{"run_tasks":[{"principals":{"type":"ANY"}}]}"#, "an entry has no 'users'"),
            (r#"{"run_tasks":[{"principals":{},"users":{"type":"ANY"}}]}"#, "principals: nobody"),
            (
                r#"{"run_tasks":[{"principals":{"type":"ALL"},"users":{"type":"ANY"}}]}"#,
                "'ALL' is none of",
            ),
            (
                r#"{"set_log_level":[{"principals":{"type":"ANY"},"level":{"values":["1"]}}]}"#,
                "level: expecting ANY or NONE",
            ),
            (
                r#"{"get_endpoints":[{"principals":{"type":"ANY"},"paths":{"values":["/flags"]}}]}"#,
                "'/flags' is none of /containerizer/debug",
            ),
        ] {
            let found = Acls::parse(text).expect_err(text).to_string();
            assert!(found.contains(error), "{text}: {found}");
        }
    }

    #[test]
    fn unknown_keys_are_ignored_with_a_warning() {
        let text = r#"{"permissive": "false", "view_standalone_containers": [], "run_task": []}"#;
        let acls = Acls::parse(text).expect("Mesos takes it");
        assert!(!acls.permissive);
        assert_eq!(
            acls.warnings(),
            [r#"unknown key "run_task" is ignored; did you mean 'run_tasks'?"#]
        );
    }

    #[test]
    fn a_misspelled_permissive_still_forbids() {
        for key in ["permisive", "Permissive"] {
            check(&format!(r#"{{"{key}": false}}"#), Some("ann"), "eng", false);
        }
    }

    #[test]
    fn agents_with_a_certificate_and_the_store_need_no_rule_but_follow_one() {
        let claims = BTreeMap::from([(CERTIFICATE_CLAIM.to_owned(), "agent".to_owned())]);
        let certified = Caller { claims, ..Caller::default() };
        let ann = Caller { principal: Some("ann".to_owned()), ..Caller::default() };
        let no_agents =
            r#""register_agents":[{"principals":{"type":"NONE"},"agents":{"type":"ANY"}}]"#;
        let bobs = r#""use_state":[{"principals":{"values":["bob"]},"namespaces":{"type":"ANY"}}]"#;
        for (rules, caller, action, decision) in [
            (bobs, &certified, Action::RegisterAgent, Decision::Permit),
            (bobs, &Caller::default(), Action::RegisterAgent, Decision::Refuse),
            (no_agents, &certified, Action::RegisterAgent, Decision::Refuse),
            (no_agents, &ann, Action::UseState, Decision::Permit),
            (bobs, &ann, Action::UseState, Decision::Refuse),
        ] {
            let acls = Acls::parse(&format!(r#"{{"permissive":false,{rules}}}"#)).expect(rules);
            assert_eq!(
                acls.authorize(caller, action, &Object::Any),
                decision,
                "{rules} {caller:?}"
            );
        }
    }

    /// `Action` is non-exhaustive, so the compiler doesn't notice a new one.
    #[test]
    fn every_action_has_a_name_that_files_can_use() {
        let declared = include_str!("../../api/src/authz.rs");
        let (_, variants) = declared.split_once("pub enum Action {").expect("the actions");
        let variants = variants.lines().take_while(|line| *line != "}").map(str::trim);
        let (_, named) = include_str!("rights.rs").split_once("\nrights! {").expect("the names");
        for variant in variants.filter(|line| !line.starts_with("///") && !line.is_empty()) {
            let arm = format!(" {} => \"", variant.trim_end_matches(','));
            let name = named.split_once(&arm).and_then(|(_, rest)| rest.split('"').next());
            assert!(ACTIONS.iter().any(|(known, _)| Some(*known) == name), "{variant}");
        }
    }

    #[test]
    fn values_that_match_less_than_they_seem_to_are_warned_of() {
        let text =
            r#"{"view_apps":[{"principals":{"values":["bob "]},"ids":{"values":["/a/*"]}}]}"#;
        let acls = Acls::parse(text).expect("valid ACLs");
        let [space, star] = acls.warnings() else { panic!("{acls:?}") };
        assert!(space.contains("a space") && star.contains("NAME/%"), "{acls:?}");
    }
}
