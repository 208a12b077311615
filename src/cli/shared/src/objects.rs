//! The verbs that all kinds of cluster objects share.

use std::time::Duration;

use meros_objects::kinds::namespace::Namespace;
use meros_objects::{DEFAULT_NAMESPACE, Key, Kind, Object, Spec};
use meros_sdk::http::{Method, StatusCode};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::client::addresses::Cluster;
use crate::client::api::Api;
use crate::client::credential::Credential;
use crate::client::outage::outlast;
use crate::failure::Failure;
use crate::output::format::Format;
use crate::output::listing::Quiet;
use crate::output::numbers::age_of;
use crate::output::table::Table;

/// Frameworks release their claims just after the last task has ended.
pub const RELEASE_WAIT_MAX: Duration = Duration::from_secs(10);
const RELEASE_LOOK_INTERVAL: Duration = Duration::from_millis(100);
/// Names the part of the cluster that uses one of its own objects.
const SYSTEM_COLUMN: (&str, &str) = ("SYSTEM", "/status/system");

#[derive(Debug, clap::Args)]
pub struct Place {
    /// Its namespace [default: MEROS_NAMESPACE, that of your context or token, or default]
    #[arg(long, short = 'n', value_name = "NAME")]
    namespace: Option<String>,
    #[command(flatten)]
    pub cluster: Cluster,
}

impl Place {
    pub fn namespace(&self) -> &str {
        self.namespace.as_deref().or(Credential::namespace()).unwrap_or(DEFAULT_NAMESPACE)
    }

    pub fn objects(&self, kind: Kind) -> Objects {
        Objects::new(&self.cluster.master, kind, Some(self.namespace().to_owned()))
    }
}

/// The objects of one kind, in one namespace if it has any.
pub struct Objects {
    master: Api,
    kind: Kind,
    /// `None` lists all namespaces, and means `default` otherwise.
    namespace: Option<String>,
}

impl Objects {
    pub fn new(master: &str, kind: Kind, namespace: Option<String>) -> Self {
        Self { master: Api::master(master), kind, namespace }
    }

    /// Those in the namespace of `key`.
    pub fn beside(master: &str, kind: Kind, key: &Key) -> Self {
        Self::new(master, kind, kind.is_namespaced.then(|| key.namespace.clone()))
    }

    /// Prints a table, or `none`.
    pub async fn list(&self, format: Format, quiet: Quiet, none: &str) -> Result<(), Failure> {
        let objects: Vec<Value> = self.master.get(&self.path("")).await?;
        if format.is_data() {
            format.print(&objects.into());
            return Ok(());
        }
        let shows_namespaces = self.kind.is_namespaced && self.namespace.is_none();
        let namespace = shows_namespaces.then_some(("NAMESPACE", "/namespace"));
        let columns = [("NAME", "/name")].into_iter().chain(namespace);
        let has_own = objects.iter().any(|it| it.pointer(SYSTEM_COLUMN.1).is_some());
        let columns = columns.chain(self.kind.columns.iter().copied());
        let columns = Vec::from_iter(columns.chain(has_own.then_some(SYSTEM_COLUMN)));
        let mut table = Table::new(&Vec::from_iter(columns.iter().map(|it| it.0).chain(["AGE"])));
        for object in &objects {
            let cells = columns.iter().map(|column| object.pointer(column.1).map(cell));
            let age = object["created"].as_str().map(age_of);
            table.row(cells.chain([age]).map(Option::unwrap_or_default).collect());
        }
        table.print_unless(quiet, none);
        Ok(())
    }

    pub async fn show(&self, name: &str, format: Format) -> Result<(), Failure> {
        format.print(&self.master.get(&self.path_of(name)?).await?);
        Ok(())
    }

    /// Creates an object that doesn't exist yet.
    pub async fn create(&self, name: &str, spec: Value) -> Result<Object, Failure> {
        self.put(name, &json!({"version": 0, "spec": spec})).await
    }

    pub async fn get(&self, name: &str) -> Result<Object, Failure> {
        self.master.get(&self.path_of(name)?).await
    }

    pub async fn find(&self, name: &str) -> Result<Option<Object>, Failure> {
        match self.get(name).await {
            Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => Ok(None),
            object => object.map(Some),
        }
    }

    /// Waits until `find` has a result for the object, also through a failover.
    pub async fn until<T>(
        &self,
        name: &str,
        find: impl Fn(&Object) -> Option<T>,
    ) -> Result<T, Failure> {
        let path = with_query(&self.path(""), "watch=true");
        loop {
            let open = async || self.master.stream(Method::GET, &path, &[], String::new()).await;
            let mut changes = outlast(open).await?;
            // The stream begins with all objects.
            while let Some(Ok(Some(_))) = self.master.unless_silent(changes.chunk()).await {
                let object = outlast(async || self.get(name).await).await?;
                if let Some(found) = find(&object) {
                    return Ok(found);
                }
            }
        }
    }

    /// What lets an agent use the object for this caller.
    pub async fn grant(&self, name: &str, agent: &str) -> Result<String, Failure> {
        let (path, agent) = (self.path_of(name)?, crate::client::session::encoded(agent));
        let answer: Value = self.master.get(&with_query(&path, &format!("grant={agent}"))).await?;
        Ok(cell(&answer["grant"]))
    }

    /// Sends an order to a path below the object. Returns the object.
    pub async fn post(&self, name: &str, below: &str, body: &Value) -> Result<Object, Failure> {
        (self.kind.check_name)(name).map_err(Failure::new)?;
        let path = self.path(&format!("/{name}/{below}"));
        let object = self.master.call(Method::POST, &path, Some(body)).await?;
        serde_json::from_value(object).map_err(|error| Failure::new(error.to_string()))
    }

    pub async fn all(&self) -> Result<Vec<Object>, Failure> {
        self.master.get(&self.path("")).await
    }

    pub async fn put(&self, name: &str, body: &Value) -> Result<Object, Failure> {
        let object = self.send(name, body).await?;
        serde_json::from_value(object).map_err(|error| Failure::new(error.to_string()))
    }

    /// Sends the body of a PUT. The answer may have fields that are shown only once.
    pub async fn send(&self, name: &str, body: &Value) -> Result<Value, Failure> {
        self.master.call(Method::PUT, &self.path_of(name)?, Some(body)).await
    }

    pub async fn remove(&self, names: &[String]) -> Result<(), Failure> {
        for name in names {
            self.delete(name).await?;
            outln!("{} {name} is removed", self.kind.name);
        }
        Ok(())
    }

    /// Removes one without a word, with parameters such as `force=true`.
    pub async fn delete_with(&self, name: &str, query: &str) -> Result<(), Failure> {
        let path = with_query(&self.path_of(name)?, query);
        self.master.call(Method::DELETE, &path, None).await.map(drop)
    }

    /// Removes one without a word.
    pub async fn delete(&self, name: &str) -> Result<(), Failure> {
        self.master.call(Method::DELETE, &self.path_of(name)?, None).await.map(drop)
    }

    /// The same for one that may be gone already, or in use until `deadline`.
    pub async fn delete_once_released(&self, name: &str, deadline: Instant) -> Result<(), Failure> {
        loop {
            match self.delete(name).await {
                Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => return Ok(()),
                Err(failure)
                    if failure.has_status(StatusCode::CONFLICT) && Instant::now() < deadline =>
                {
                    sleep(RELEASE_LOOK_INTERVAL).await;
                }
                result => return result,
            }
        }
    }

    fn path_of(&self, name: &str) -> Result<String, Failure> {
        (self.kind.check_name)(name).map_err(Failure::new)?;
        Ok(self.path(&format!("/{name}")))
    }

    fn path(&self, rest: &str) -> String {
        let namespace = self.namespace.as_deref().map(crate::client::session::encoded);
        let query = namespace.map(|it| format!("?namespace={it}")).unwrap_or_default();
        format!("/objects/{}{rest}{query}", self.kind.plural)
    }
}

fn with_query(path: &str, query: &str) -> String {
    format!("{path}{}{query}", if path.contains('?') { '&' } else { '?' })
}

/// The namespace of an app, a group or a job: the first part of its id, if a namespace has that name.
pub async fn namespace_of(master: &str, id: &str) -> Result<String, Failure> {
    let first = match id.strip_prefix('/') {
        Some(path) => path.split('/').next(),
        None => id.split_once('.').map(|it| it.0),
    };
    let Some(name) = first.filter(|it| (Namespace::KIND.check_name)(it).is_ok()) else {
        return Ok(DEFAULT_NAMESPACE.to_owned());
    };
    match Objects::new(master, Namespace::KIND, None).get(name).await {
        Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => {
            Ok(DEFAULT_NAMESPACE.to_owned())
        }
        found => found.map(|_| name.to_owned()),
    }
}

pub fn cell(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Array(items) => Vec::from_iter(items.iter().map(cell)).join(", "),
        other => other.to_string(),
    }
}
