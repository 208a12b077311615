//! Checks the objects of files, compares them with those of the masters, and stores them.

use std::collections::BTreeMap;

use meros_api::previews::Change;
use meros_cli_objects::namespace::{Addresses, refuse_takeover};
use meros_cli_objects::network::short_names;
use meros_cli_shared::client::credential::Credential;
use meros_cli_shared::cluster::frameworks::MARATHON;
use meros_cli_shared::cluster::namespace;
use meros_cli_shared::documents::Source;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::Objects;
use meros_cli_shared::output::warnings::warn;
use meros_draft::json::text;
use meros_objects::kinds::domain::Domain;
use meros_objects::kinds::namespace::Namespace;
use meros_objects::kinds::network_rule::NetworkRule;
use meros_objects::kinds::route::{EarlierRules, Route, Rule};
use meros_objects::kinds::secret::{Config, Secret, Versions};
use meros_objects::kinds::volume::{Mode, Volume};
use meros_objects::{DEFAULT_NAMESPACE, Key, Kind, Object, Spec, check_label_name};
use meros_proto::spelling::suggestion;
use meros_secrets::VALUE_BYTES_MAX;
use meros_web::diff;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::kinds;

/// With those that the API adds, so that its answers can be applied.
const FIELDS: [&str; 9] =
    ["kind", "name", "namespace", "labels", "spec", "version", "created", "updated", "status"];

#[derive(Deserialize)]
struct Document {
    name: String,
    namespace: Option<String>,
    labels: Option<BTreeMap<String, String>>,
    spec: Option<Map<String, Value>>,
}

/// An object of a file.
pub(super) struct Planned {
    kind: Kind,
    pub(super) key: Key,
    labels: BTreeMap<String, String>,
    spec: Value,
    source: Source,
    stored: Option<Object>,
    pub(super) change: Option<Change>,
}

/// Returns them in the order in which they are to be stored.
pub(super) async fn plan(
    addresses: Addresses<'_>,
    documents: Vec<(Value, Source)>,
) -> Result<Vec<Planned>, Failure> {
    let all = documents.into_iter().map(|(value, source)| Planned::read(value, source));
    let mut all = all.collect::<Result<Vec<_>, _>>()?;
    all.sort_by_cached_key(|it| (kinds::rank(it.kind.name), it.key.clone()));
    if let Some([one, other]) = all.windows(2).find(|pair| pair[0].key == pair[1].key) {
        return Err(other
            .source
            .failure(format!("the {} is defined in {} too", one.key, one.source)));
    }
    check_namespaces(&addresses.0.master, &all).await?;
    for object in &mut all {
        let place = object.source.to_string();
        object.compare(addresses).await.map_err(|it| it.about(&place))?;
    }
    Ok(all)
}

/// Returns whether a secret or config that existed has got a new value.
pub(super) async fn store(all: &[Planned], master: &str) -> Result<bool, Failure> {
    let mut has_new_values = false;
    for object in all {
        let Planned { kind, key, labels, spec, source, stored, change } = object;
        if change.is_none() && !object.is_sent_uncompared() {
            continue;
        }
        // The masters change the status of a stored one, and with it its version.
        let body =
            json!({"version": stored.is_none().then_some(0), "labels": labels, "spec": spec});
        let new = Objects::beside(master, *kind, key).put(&key.name, &body).await;
        let version = Versions::of(&new.map_err(|it| it.about(&source.to_string()))?).current;
        if object.has_value()
            && stored.as_ref().is_some_and(|old| Versions::of(old).current != version)
        {
            errln!("{key} has version {version}");
            has_new_values = true;
        }
    }
    Ok(has_new_values)
}

async fn check_namespaces(master: &str, all: &[Planned]) -> Result<(), Failure> {
    let mut used = BTreeMap::from_iter(all.iter().map(|it| (&*it.key.namespace, &it.source)));
    let defined = all.iter().filter(|it| it.is_namespace()).map(|it| &*it.key.name);
    for known in defined.chain(["", DEFAULT_NAMESPACE]).chain(Credential::namespace()) {
        used.remove(known);
    }
    for (name, source) in used {
        Objects::new(master, Namespace::KIND, None)
            .get(name)
            .await
            .map_err(|it| it.about(&source.to_string()))?;
    }
    Ok(())
}

impl Planned {
    fn read(mut value: Value, source: Source) -> Result<Self, Failure> {
        let at = |field: &str, why: String| source.at(&format!("/{field}")).failure(why);
        let kind = kinds::find(text(&value["kind"])).map_err(|why| at("kind", why))?;
        if let Some(field) = value
            .as_object()
            .into_iter()
            .flat_map(Map::keys)
            .find(|it| !FIELDS.contains(&it.as_str()))
        {
            let why = format!("unknown field '{field:.80}'{}", suggestion(field, FIELDS));
            return Err(at(field, why).hint("an object's settings are below `spec`"));
        }
        // A parser's message would repeat the value.
        if kind.name == Secret::KIND.name
            && !value["spec"].is_null()
            && (kind.normalize)(value["spec"].clone()).is_err()
        {
            return Err(at("spec", "give either `text` or `data`, in quotes".to_owned()));
        }
        if !value["name"].is_string() {
            return Err(at("name", "an object needs a `name`, as text".to_owned()));
        }
        source.resolve_units(kind.name, &mut value)?;
        let Document { name, namespace, labels, spec } =
            serde_json::from_value(value).map_err(|why| source.failure(why))?;
        (kind.check_name)(&name).map_err(|why| at("name", why))?;
        let namespace = namespace_for(kind, namespace).map_err(|why| at("namespace", why))?;
        let written = Value::from(spec.unwrap_or_default());
        let mut spec = (kind.normalize)(written.clone()).map_err(|why| at("spec", why))?;
        if kind.name == Namespace::KIND.name && (spec["adopt"] == true || spec["removing"] == true)
        {
            return Err(at(
                "spec",
                "use `meros namespace create --adopt` or `remove` for that".to_owned(),
            ));
        }
        if kind.name == Volume::KIND.name && spec["mode"].is_null() {
            spec["mode"] = json!(Mode::default());
        }
        if kind.name == Route::KIND.name {
            complete_backends(&mut spec, &namespace);
            // Only as they are written do they show which login is to be removed.
            spec["rules"] = written["rules"].clone();
        } else if let (Ok(rule), true) =
            (NetworkRule::deserialize(&spec), kind.name == NetworkRule::KIND.name)
        {
            short_names(&rule, &namespace).for_each(|why| warn(&format!("{source}: {why}")));
        }
        let (key, labels) =
            (Key { kind: kind.name.to_owned(), namespace, name }, labels.unwrap_or_default());
        Ok(Self { kind, key, labels, spec, source, stored: None, change: None })
    }

    async fn compare(&mut self, addresses: Addresses<'_>) -> Result<(), Failure> {
        self.stored =
            Objects::beside(&addresses.0.master, self.kind, &self.key).find(&self.key.name).await?;
        if self.is_namespace() && self.stored.is_none() {
            refuse_takeover(&self.key.name, addresses).await?;
        }
        let mut before =
            self.stored.as_ref().map(|it| json!({"labels": it.labels, "spec": kinds::spec_of(it)}));
        let mut after = json!({"labels": self.labels, "spec": kinds::visible(self.kind.name, self.spec.clone()).0});
        if self.has_value() {
            self.compare_values(before.as_mut(), &mut after)?;
        } else if self.kind.name == Route::KIND.name {
            after["spec"] = self.with_stored_logins().map_err(Failure::new)?;
        }
        // Until an upgrade is finalized, the masters refuse any mode.
        let mode = before.as_ref().map_or(json!(Mode::default()), |it| it["spec"]["mode"].clone());
        if let Some(spec) =
            self.spec.as_object_mut().filter(|_| self.kind.name == Volume::KIND.name)
        {
            spec.retain(|field, value| field != "mode" || *value != mode);
        }
        self.change = (before.as_ref() != Some(&after))
            .then(|| diff::change(&title(&self.key), before.as_ref(), Some(&after)));
        Ok(())
    }

    /// The spec of a route as the masters will store it: a rule that names no login keeps the stored one.
    fn with_stored_logins(&self) -> Result<Value, String> {
        let stored: Route = self.stored.as_ref().and_then(|old| old.spec()).unwrap_or_default();
        let mut spec = self.spec.clone();
        let written = spec["rules"].as_array().map_or(&[][..], Vec::as_slice);
        spec["rules"] =
            EarlierRules::new(&stored.rules, &Rule::may_share_port).pass_on_to(written)?.into();
        Route::normalize(spec)
    }

    /// A file without a value leaves the stored one. Of a secret's value only the size is known.
    fn compare_values(&self, before: Option<&mut Value>, after: &mut Value) -> Result<(), Failure> {
        let Key { kind, namespace, name } = &self.key;
        if self.spec == json!({}) {
            let missing = || {
                Failure::new(format!("the {} doesn't exist, and the file has no value for it", self.key))
                    .hint(format!("`meros {kind} create {name} FILE -n {namespace}` creates it, once its namespace exists"))
            };
            after["spec"] = before.ok_or_else(missing)?["spec"].clone();
            return Ok(());
        }
        let size =
            kinds::value_in(&self.spec).ok_or_else(|| Failure::new("`data` isn't base64"))?.len();
        if !(1..=VALUE_BYTES_MAX).contains(&size) {
            return Err(Failure::new(format!(
                "the value is empty, or has over {} KiB",
                VALUE_BYTES_MAX >> 10
            )));
        }
        let old_size = self.stored.as_ref().and_then(|it| Some(Versions::of(it).get(None)?.bytes));
        if kind == Secret::KIND.name && old_size != Some(size) {
            after["spec"] = json!("a new value");
        }
        // So that a difference shows only the lines that have changed.
        for spec in before.into_iter().chain([after]).map(|it| &mut it["spec"]) {
            if let Some(text) = spec["text"].as_str() {
                *spec = text.split('\n').collect();
            }
        }
        Ok(())
    }

    pub(super) fn is_sent_uncompared(&self) -> bool {
        self.change.is_none() && kinds::visible(self.kind.name, self.spec.clone()).1
    }

    fn has_value(&self) -> bool {
        [Secret::KIND.name, Config::KIND.name].contains(&self.kind.name)
    }

    pub(super) fn is_namespace(&self) -> bool {
        self.kind.name == Namespace::KIND.name
    }

    pub(super) fn creates_current_namespace(&self) -> bool {
        self.is_namespace() && namespace::current() == Some(&self.key.name)
    }

    /// Whether the frameworks may judge a definition differently after this change.
    pub(super) fn changes_rules(&self) -> bool {
        self.change.is_some() && (self.is_namespace() || self.kind.name == Domain::KIND.name)
    }
}

/// As a difference names it.
pub(super) fn title(key: &Key) -> String {
    format!("{} {}", key.kind, key.title())
}

/// Gives the apps of a route their whole ids.
fn complete_backends(route: &mut Value, namespace: &str) {
    let backends = route["backends"].as_array_mut().into_iter().flatten();
    for backend in backends.filter(|it| it["framework"] == MARATHON) {
        backend["app"] = namespace::app_id_in(namespace, text(&backend["app"])).into();
    }
}

fn namespace_for(kind: Kind, given: Option<String>) -> Result<String, String> {
    match given {
        Some(_) if !kind.is_namespaced => {
            Err(format!("{} belong to the whole cluster", kind.plural))
        }
        Some(name) => check_label_name(&name).map(|()| name),
        None if kind.is_namespaced => Ok(namespace::name().to_owned()),
        None => Ok(String::new()),
    }
}
