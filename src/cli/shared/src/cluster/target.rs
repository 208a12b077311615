//! Finds the tasks that a name stands for: that of a task, an instance, an app, a group, a job, a run or a framework.
//!
//! It asks only the master. The ids of tasks tell the app or the job that they belong to.

use super::agents::Agents;
use super::containers::container_of;
use super::frameworks;
use super::names::GENERATED_PART_MIN;
use super::tasks::{Task, app_of, id_matches, in_task_id, is_named, job_of, short_id};
use crate::client::api::Api;
use crate::cluster::namespace;
use crate::failure::Failure;

/// What a name stands for. Apps, pods and groups have absolute ids.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Target {
    Task(String),
    /// The tasks of one instance of an app or pod, by the name that was given.
    Instance(String),
    /// An app or a pod.
    App(String),
    /// One container in all instances of a pod.
    Container {
        app: String,
        name: String,
    },
    Group(String),
    Job(String),
    Run {
        job: String,
        run: u64,
    },
    Framework(String),
    /// Those of an outside framework that have this name, and an id that begins with it.
    Named(String),
    /// No whole name: the tasks whose id contains this text.
    Part(String),
}

impl Target {
    /// The first meaning of `wanted` that one of `tasks` has.
    pub async fn find(master: &Api, tasks: &[Task], wanted: &str) -> Result<Self, Failure> {
        if let Some(found) = Self::among(tasks, wanted) {
            return Ok(found);
        }
        let all = frameworks::Frameworks::without_tasks(master).await.unwrap_or_default();
        if let Some(framework) = all.named(wanted) {
            return Ok(Self::Framework(framework.id.clone()));
        }
        let mut what = format!("no task id contains {wanted:?}");
        if Agents::of(master).await.is_ok_and(|it| it.are_some_away()) {
            what.push_str(", unless its host is down: see `meros agent list`");
        }
        Err(Failure::new(what).hint(
            "`meros task list --all` lists them; `meros why NAME` explains an app or job without one",
        ))
    }

    /// The same without frameworks.
    pub fn among(tasks: &[Task], wanted: &str) -> Option<Self> {
        if wanted.is_empty() || wanted.starts_with('/') {
            return Self::as_typed(tasks, wanted);
        }
        let whole =
            |name: &String| Self::as_typed(tasks, name).filter(|it| !matches!(it, Self::Part(_)));
        let is_listed =
            |target: &Self| tasks.iter().any(|it| target.contains(it) && it.is_listed());
        namespace::current()
            .and_then(|_| {
                [namespace::app_id(wanted), namespace::job_id(wanted)].iter().find_map(whole)
            })
            .or_else(|| Self::as_typed(tasks, wanted).filter(is_listed))
    }

    fn as_typed(tasks: &[Task], wanted: &str) -> Option<Self> {
        let task = |is_meant: &dyn Fn(&str) -> bool| {
            tasks.iter().find(|it| is_meant(&it.id)).map(|it| Self::Task(it.id.clone()))
        };
        let path = format!("/{}", in_task_id(wanted.trim_end_matches('/')).replace('_', "/"));
        let by_dns_name = || {
            let mut apps = tasks.iter().filter_map(|it| app_of(&it.id));
            apps.find(|app| dns_name(app) == wanted).map(Self::App)
        };
        let (above, last) = wanted.rsplit_once('/').unwrap_or_default();
        let container = path
            .rsplit_once('/')
            .map(|(app, _)| Self::Container { app: app.to_owned(), name: last.to_owned() });
        let is_container = |task: &&Task| {
            let own = wanted.rsplit('.').next();
            task.container().is_some_and(|it| it["value"].as_str() == own)
                && container_of(task).is_some_and(|id| id.as_str() == wanted)
        };
        let by_number = || {
            let (app, number) = path.rsplit_once(['/', '-'])?;
            let all = tasks.iter().filter(|it| {
                it.number() == Some(number) && app_of(&it.id).is_some_and(|it| it == app)
            });
            Some(Self::Instance(
                all.min_by_key(|it| it.has_ended())?.id.rsplit_once("._app.")?.0.to_owned(),
            ))
        };
        let meanings = [
            task(&|id| id == wanted),
            Some(Self::App(path.clone())),
            by_dns_name(),
            task(&|id| short_id(id) == wanted),
            Some(Self::Instance(wanted.to_owned())),
            container,
            Some(Self::Job(wanted.to_owned())),
            Some(Self::Job(job_of_service(wanted))),
            last.parse().ok().map(|run| Self::Run { job: above.to_owned(), run }),
            Some(Self::Group(path.clone())),
            by_number(),
            tasks.iter().find(is_container).map(|it| Self::Task(it.id.clone())),
            tasks.iter().any(|it| it.name == wanted).then(|| Self::Named(wanted.to_owned())),
            Some(Self::Part(wanted.to_owned())),
        ];
        meanings.into_iter().flatten().find(|target| tasks.iter().any(|it| target.contains(it)))
    }

    /// For the text that filters a list: whether a task's id contains it, or belongs to what it names.
    pub fn filter(tasks: &[Task], text: &str) -> impl Fn(&Task) -> bool + use<> {
        let (named, text) = (Self::among(tasks, text), text.to_owned());
        move |task| {
            task.is_listed() && id_matches(&task.id, &text)
                || named.as_ref().is_some_and(|it| it.contains(task))
        }
    }

    pub fn contains(&self, task: &Task) -> bool {
        self.contains_id(&task.id, &task.framework_id)
            && (task.is_listed() || !matches!(self, Self::Part(_)))
    }

    pub fn contains_id(&self, task: &str, framework: &str) -> bool {
        let is_of = |app: &str| app_of(task).is_some_and(|own| own == app);
        match self {
            Self::Task(id) => task == id,
            Self::Instance(name) => is_named(task, name),
            Self::App(id) => is_of(id),
            Self::Container { app, name } => {
                let rest = task.rsplit_once(".instance-").map(|(_, rest)| rest);
                is_of(app) && rest.and_then(|rest| rest.split('.').nth(1)) == Some(name)
            }
            Self::Group(id) => app_of(task)
                .is_some_and(|app| app.strip_prefix(id).is_some_and(|rest| rest.starts_with('/'))),
            Self::Job(id) => job_of(task).is_some_and(|(job, _)| job == id),
            Self::Run { job, run } => job_of(task) == Some((job, *run)),
            Self::Framework(id) => framework == id,
            Self::Named(name) => task.strip_prefix(name).is_some_and(|it| it.starts_with('.')),
            Self::Part(text) if text.len() < GENERATED_PART_MIN => {
                id_matches(task.split(".instance-").next().unwrap_or(task), text)
            }
            Self::Part(text) => id_matches(task, text),
        }
    }
}

/// The job that the service `PROJECT/SERVICE` of a Compose file becomes if it ends.
pub fn job_of_service(name: &str) -> String {
    match name.trim_start_matches('/').rsplit_once('/') {
        Some((project, service)) => {
            format!("{}.{}", project.replace('/', "."), service.replace(['_', '.'], "-"))
        }
        None => name.to_owned(),
    }
}

/// An app's id as the name of its tasks and in DNS: `/shop/web` is `web.shop`.
pub(crate) fn dns_name(app: &str) -> String {
    Vec::from_iter(app.trim_start_matches('/').rsplit('/')).join(".")
}

#[cfg(test)]
mod tests {
    use super::*;

    const IDS: [&str; 10] = [
        "shop_web.instance-62f37f59-aa._app.1",
        "shop_web.instance-62f37f59-aa._app.2",
        "shop_web.instance-77777777-bb._app.1",
        "shop_web-2.instance-88888888-cc._app.1",
        "clock.instance-99999999-dd.tick.1",
        "clock.instance-99999999-dd.tock.1",
        "daily.report.1700000000000.7.0.1",
        "daily.report.1700000000000.8.0.1",
        "ct:1700000000000:1:backup:9",
        "clean_up_202601020304050000a.1",
    ];

    #[test]
    fn every_printed_name_selects_its_tasks() {
        let tasks = Vec::from_iter(IDS.map(|id| Task { id: id.to_owned(), ..Task::default() }));
        for (names, expected) in [
            ("/shop/web shop/web web.shop shop_web", &[0, 1, 2][..]),
            ("shop_web.62f37f59 shop_web.instance-62f37f59-aa shop_web.62f3 62f37f59", &[0, 1]),
            ("shop_web.62f37f59.2 shop_web.instance-62f37f59-aa._app.2", &[1]),
            ("shop /shop /shop/", &[0, 1, 2, 3]),
            ("clock clock.99999999", &[4, 5]),
            ("clock/tock clock.99999999.tock clock.99999999.tock.1", &[5]),
            ("daily.report daily/report", &[6, 7]),
            ("daily.report/8", &[7]),
            ("backup backup/9", &[8]),
            ("clean_up clean_up/10", &[9]),
            ("daily.report/9 shop.web nothing bb 2f3", &[]),
        ] {
            for name in names.split(' ') {
                let target = Target::among(&tasks, name);
                let is_found =
                    |at: &usize| target.as_ref().is_some_and(|it| it.contains(&tasks[*at]));
                assert_eq!(Vec::from_iter((0..IDS.len()).filter(is_found)), expected, "{name}");
            }
        }
        assert_eq!(Target::among(&tasks, "sho"), Some(Target::Part("sho".into())));
        assert_eq!(Target::among(&tasks, "clock.99"), Some(Target::Part("clock.99".into())));
    }
}
