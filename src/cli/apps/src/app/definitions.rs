//! Reads app definitions from files, folders and standard input.
//!
//! A document has an app or a pod, a list of them, or a group; also as Marathon's API returns them, so that
//! what was read from one cluster can be deployed on another.

use std::collections::BTreeMap;
use std::path::PathBuf;

use meros_cli_shared::cluster::app_ids::{absolute_id, path_in};
use meros_cli_shared::cluster::namespace;
use meros_cli_shared::documents::{self, Source};
use meros_cli_shared::failure::Failure;
use serde_json::{Map, Value, json};

/// Keys that only jobs have, also those of Chronos and Metronome.
const JOB_KEYS: [&str; 7] =
    ["schedule", "schedules", "cron", "after", "completions", "everyAgent", "run"];

/// App definitions that were read, in order.
#[derive(Debug, Default)]
pub struct Definitions {
    /// Also pods.
    apps: Vec<Definition>,
    /// Without their members, outer ones first.
    groups: Vec<Value>,
}

#[derive(Debug)]
struct Definition {
    source: Source,
    app: Map<String, Value>,
    /// The dependencies of the groups around it.
    inherited: Vec<String>,
}

impl Definitions {
    /// Reads the apps and pods of files, of folders, and of standard input for `-`.
    ///
    /// # Errors
    /// The first file that can't be read or has no apps, a job, or an id that is defined twice.
    pub fn read(paths: &[PathBuf]) -> Result<Self, Failure> {
        let all = Self::with_jobs(documents::read(paths)?)?;
        match all.apps.iter().find(|it| it.is_job()) {
            Some(job) => Err(job
                .source
                .failure(format_args!("{} is a job", job.app["id"]))
                .hint("`meros apply -f FILE` takes apps, pods and jobs")),
            None => Ok(all),
        }
    }

    /// The same with jobs.
    pub(super) fn with_jobs(files: Vec<documents::File>) -> Result<Self, Failure> {
        let mut all = Self::default();
        for file in files {
            let mut reader = Reader { all: &mut all, count: 0 };
            for (value, source) in file.documents {
                reader.add(value, &source, "/", &[])?;
            }
            if reader.count == 0 {
                return Err(Failure::new(format!("{}: there is no app in it", file.name)));
            }
        }
        let mut files = BTreeMap::new();
        for definition in &all.apps {
            let (id, file) = (definition.id(), &definition.source.file);
            if let Some(other) = files.insert((id.clone(), definition.is_job()), file) {
                let places = match other == file {
                    true => format!("twice in {other}"),
                    false => format!("in {other} and in {file}"),
                };
                return Err(Failure::new(format!("{id} is defined {places}")));
            }
        }
        Ok(all)
    }

    /// All that the Marathon at `source` has in its `root` group.
    pub(super) fn of_root(source: &str, root: Value) -> Result<Self, Failure> {
        let mut all = Self::default();
        Reader { all: &mut all, count: 0 }.add(root, &Source::named(source), "/", &[])?;
        Ok(all)
    }

    /// Groups, apps and pods with their kinds, each with only its own settings.
    pub(super) fn with_groups(&self) -> impl Iterator<Item = (&'static str, Value)> {
        let members = self.apps.iter().map(|it| {
            let mut body = Value::Object(it.app.clone());
            body["id"] = it.id().into();
            (if it.is_pod() { "pod" } else { "app" }, body)
        });
        self.groups.iter().map(|group| ("group", group.clone())).chain(members)
    }

    /// What is sent together, and where to: each pod, and then all apps, which may depend on pods.
    pub fn requests(self) -> impl Iterator<Item = (String, Self)> {
        let (pods, apps): (Vec<_>, Vec<_>) = self.apps.into_iter().partition(Definition::is_pod);
        let pods = pods.into_iter().map(|pod| (path_in("pods", &pod.id()), vec![pod]));
        let all = pods.chain((!apps.is_empty()).then(|| ("/v2/apps".to_owned(), apps)));
        all.map(|(path, apps)| (path, Self { apps, groups: Vec::new() }))
    }

    fn pod(&self) -> Option<&Definition> {
        self.apps.first().filter(|first| first.is_pod())
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.apps.is_empty()
    }

    /// Removes the jobs, and returns each with its source.
    pub(super) fn take_jobs(&mut self) -> Vec<(Source, Value)> {
        self.apps.extract_if(.., |it| it.is_job()).map(|job| (job.source, job.app.into())).collect()
    }

    /// Each definition with its absolute id.
    pub(super) fn bodies_mut(&mut self) -> impl Iterator<Item = (String, &mut Map<String, Value>)> {
        self.apps.iter_mut().map(|definition| (definition.id(), &mut definition.app))
    }

    /// The apps' absolute ids.
    pub fn ids(&self) -> Vec<String> {
        self.apps.iter().map(Definition::id).collect()
    }

    /// The first app that runs in a Docker container, with its file.
    pub fn docker_app(&self) -> Option<String> {
        let needs_docker = |definition: &&Definition| {
            let container = definition.app.get("container").unwrap_or(&Value::Null);
            // DOCKER is the default.
            container.is_object() && container["type"] != "MESOS"
        };
        let found = self.apps.iter().find(needs_docker)?;
        Some(format!("{}: {}", found.source, found.id()))
    }

    /// The body of one of [`Self::requests`].
    pub fn to_body(&self) -> Value {
        match self.pod() {
            Some(pod) => Value::Object(pod.app.clone()),
            None => self.apps.iter().map(Definition::with_inherited).collect(),
        }
    }

    /// Names file and app in an error that Marathon reports for a field of [`Self::to_body`], such as `(0)/cpus`.
    pub fn locate(&self, path: &str) -> Option<String> {
        if let Some(pod) = self.pod() {
            return Some(pod.source.field(&pod.id(), path));
        }
        let (index, field) = path.trim_start_matches('/').strip_prefix('(')?.split_once(')')?;
        let definition = self.apps.get(index.parse::<usize>().ok()?)?;
        let field = if field.is_empty() { "/" } else { field };
        Some(definition.source.field(&definition.id(), field))
    }
}

impl Definition {
    fn is_job(&self) -> bool {
        self.app.get("task").is_some_and(Value::is_object)
    }

    fn is_pod(&self) -> bool {
        self.app.contains_key("containers")
    }

    fn with_inherited(&self) -> Value {
        let mut app = self.app.clone();
        for id in &self.inherited {
            if let Value::Array(all) = app.entry("dependencies").or_insert(json!([]))
                && !all.iter().any(|other| other == id)
            {
                all.push(id.clone().into());
            }
        }
        app.into()
    }
    fn id(&self) -> String {
        absolute_id("/", self.app["id"].as_str().unwrap_or_default())
    }
}

/// Collects the apps of one file.
struct Reader<'a> {
    all: &'a mut Definitions,
    count: usize,
}

impl Reader<'_> {
    /// Adds an app, or all apps of a list or a group. `dependencies` are those of the groups around it.
    fn add(
        &mut self,
        value: Value,
        source: &Source,
        group: &str,
        dependencies: &[String],
    ) -> Result<(), Failure> {
        match value {
            Value::Array(items) => items.into_iter().enumerate().try_for_each(|(index, item)| {
                self.add(item, &source.at(&format!("({index})")), group, dependencies)
            }),
            Value::Object(mut fields) => {
                // `GET /v2/apps/ID` wraps the app, and a status wraps its pod.
                for key in ["app", "spec"] {
                    if let Some(app @ Value::Object(_)) = fields.remove(key) {
                        return self.add(app, &source.at(&format!("/{key}")), group, dependencies);
                    }
                }
                if ["apps", "pods", "groups"].iter().any(|key| fields.contains_key(*key)) {
                    return self.add_group(fields, source, group, dependencies);
                }
                self.add_app(fields, source, group, dependencies)
            }
            _ => Err(source.failure("an app, or a list of apps, is expected")),
        }
    }

    fn add_group(
        &mut self,
        mut fields: Map<String, Value>,
        source: &Source,
        parent: &str,
        dependencies: &[String],
    ) -> Result<(), Failure> {
        let id = fields.get("id").and_then(Value::as_str).unwrap_or_default();
        let id = if parent == "/" { namespace::app_id(id) } else { absolute_id(parent, id) };
        let own = fields.get("dependencies").and_then(Value::as_array).into_iter().flatten();
        let own: Vec<_> =
            own.filter_map(Value::as_str).map(|other| absolute_id(&id, other)).collect();
        if id != "/" {
            self.all.groups.push(
                json!({"id": id, "dependencies": own, "enforceRole": fields.get("enforceRole")}),
            );
        }
        let dependencies = [dependencies, &own].concat();
        for members in ["apps", "pods", "groups"] {
            let source = source.at(&format!("/{members}"));
            match fields.remove(members) {
                None | Some(Value::Null) => {}
                Some(list @ Value::Array(_)) => self.add(list, &source, &id, &dependencies)?,
                Some(_) => {
                    return Err(source.failure(format!("{members:?} of group {id} is not a list")));
                }
            }
        }
        Ok(())
    }

    fn add_app(
        &mut self,
        app: Map<String, Value>,
        source: &Source,
        group: &str,
        dependencies: &[String],
    ) -> Result<(), Failure> {
        self.count += 1;
        let mut app = Value::Object(app);
        let Some(id) = app["id"].as_str().map(str::to_owned) else {
            return Err(source.failure(format!("app {} has no id", self.count)));
        };
        if let Some(key) =
            JOB_KEYS.iter().find(|key| !app[key].is_null() && !app["task"].is_object())
        {
            let why = format!("{id} has {key:?}, which is for jobs, but no \"task\"");
            return Err(source.at(&format!("/{key}")).failure(why).hint(
                "a job has cmd, cpus and mem below \"task\": `meros job init` writes an example",
            ));
        }
        source.resolve_units(&id, &mut app)?;
        if app["task"].is_object() {
            meros_cli_tasks::job::put_into_namespace(&mut app);
        } else if namespace::current().is_some() {
            app["id"] = namespace::new_app_id(&id).into();
        }
        let Value::Object(mut app) = app else { return Ok(()) };
        if group != "/" {
            let id = absolute_id(group, &id);
            app.insert("id".to_owned(), id.into());
        }
        let given = app.get("dependencies").and_then(Value::as_array);
        let resolve = |other: &Value| match other.as_str() {
            Some(other) if group != "/" => Value::from(absolute_id(group, other)),
            _ => other.clone(),
        };
        let all: Vec<Value> = given.into_iter().flatten().map(resolve).collect();
        app.retain(|key, value| {
            key != "versionInfo" && !(key == "dependencies" && value.is_null())
        });
        if !all.is_empty() {
            app.insert("dependencies".to_owned(), all.into());
        }
        // With other fields beside it, `version` only says which version was read.
        if app.len() > 2 {
            app.remove("version");
        }
        self.all.apps.push(Definition {
            source: source.clone(),
            app,
            inherited: dependencies.to_vec(),
        });
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    fn read(files: &[(&str, &str)], paths: &[&str]) -> Result<Definitions, String> {
        let dir = tempfile::tempdir().expect("a temporary folder");
        for (name, text) in files {
            fs::write(dir.path().join(name), text).expect("it is written");
        }
        let paths: Vec<PathBuf> = paths.iter().map(|path| dir.path().join(path)).collect();
        Definitions::read(&paths).map_err(|failure| failure.to_string())
    }

    #[test]
    fn files_lists_and_folders_are_read_in_order() {
        let files = [
            ("b.json", r#"[{"id":"/b"},{"id":"c"}]"#),
            ("a.JSON", "\u{feff}{\"id\":\"./a\",} // saved on Windows\r\n"),
            ("notes.txt", "no json"),
            ("c.yml", "id: d\n---\n- id: e\n"),
            ("compose.yaml", "services: {web: !reset }"),
            ("rules.yaml", "groups: [{name: alerts}]"),
        ];
        assert_eq!(read(&files, &[""]).expect("readable").ids(), ["/a", "/b", "/c", "/d", "/e"]);
        assert_eq!(
            read(&files, &["b.json", "a.JSON"]).expect("readable").ids(),
            ["/b", "/c", "/a"]
        );
    }

    #[test]
    fn a_group_is_read_as_its_apps_with_absolute_ids() {
        let group = json!({
            "id": "shop",
            "dependencies": ["/db"],
            "apps": [{"id": "web", "cmd": "x", "dependencies": ["../db", "cart"]}],
            "groups": [{"id": "back", "apps": [{"id": "/shop/back/cart", "cmd": "x"}]}],
        });
        let read = read(&[("g.json", &group.to_string())], &["g.json"]).expect("readable");
        assert_eq!(read.ids(), ["/shop/web", "/shop/back/cart"]);
        let body = read.to_body();
        assert_eq!(body[0]["id"], "/shop/web");
        assert_eq!(body[0]["dependencies"], json!(["/db", "/shop/cart"]));
        assert_eq!(body[1]["dependencies"], json!(["/db"]));
    }

    #[test]
    fn what_marathon_returned_can_be_deployed_again() {
        for (text, wanted) in [
            (r#"{"app":{"id":"/a","cmd":"x","version":"2026"}}"#, json!([{"id":"/a","cmd":"x"}])),
            (r#"{"apps":[{"id":"/a","version":"2026"}]}"#, json!([{"id":"/a","version":"2026"}])),
        ] {
            let read = read(&[("a.json", text)], &["a.json"]).expect("readable");
            assert_eq!(read.to_body(), wanted, "{text}");
        }
    }

    #[test]
    fn a_file_without_an_app_is_refused_by_name() {
        for (text, says) in [
            ("{", "a.json: EOF while parsing"),
            ("", "a.json: there is no app in it"),
            ("[]", "a.json: there is no app in it"),
            ("7", "a.json:1:1: an app, or a list of apps, is expected"),
            ("id: a\nmem: 1x", "a.json:2:1: a: /mem: unknown unit"),
            ("id: a\ncmd: b\nschedule: daily", "a.json:3:1: a has \"schedule\", which is for jobs"),
            ("id: a\ntask: {cmd: b}", "\"a\" is a job"),
            (r#"[{"id":"a"},{"cmd":"x"}]"#, "a.json: app 2 has no id"),
            (r#"{"id":"/g","apps":{}}"#, "a.json: \"apps\" of group /g is not a list"),
            (r#"[{"id":"a"},{"id":"/a"}]"#, "/a is defined twice in "),
        ] {
            let error = read(&[("a.json", text)], &["a.json"]).expect_err(text);
            assert!(error.contains(says), "{error}");
        }
        assert!(read(&[], &[""]).expect_err("an empty folder").contains("holds no .json file"));
        assert!(
            read(&[], &["gone.json"]).expect_err("no such file").contains("gone.json: No such")
        );
    }

    #[test]
    fn a_field_that_marathon_refuses_is_found_in_its_file() {
        let files = [("a.json", r#"[{"id":"a"},{"id":"b"}]"#)];
        let read = read(&files, &["a.json"]).expect("readable");
        let found = read.locate("(1)/cpus").expect("the second app");
        assert!(found.ends_with("a.json: /b: /cpus"), "{found}");
        assert_eq!(read.locate("/cpus"), None);
        assert_eq!(read.locate("(2)/cpus"), None);
    }

    #[test]
    fn a_field_of_yaml_is_found_by_line_and_column() {
        let text = "id: a\n---\nid: g\napps:\n  - id: b\n    cpus: 0\n    mem: 1g\n";
        let read = read(&[("a.yaml", text)], &["a.yaml"]).expect("readable");
        let found = read.locate("(1)/cpus").expect("the second app");
        assert!(found.ends_with("a.yaml:6:5: /g/b: /cpus"), "{found}");
        assert_eq!(read.to_body()[1]["mem"], 1_024);
    }
}
