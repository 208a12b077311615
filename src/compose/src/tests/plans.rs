//! What `deploy`, `compose up`, `apply` and `diff` decide. Each line of `plans.txt` is a case.

use std::collections::BTreeSet;

use meros_api::workload::{Task, Workload};
use serde_json::{Value, json};

use super::stack_for;
use crate::plan::{self, Action, NextRun, PlannedStep, Removals, Store, Wait, Waiting, Wishes};
use crate::{Deployed, Selection, Stack};

/// The service that a word of a case stands for.
fn service(word: &str) -> (&str, Value) {
    let awaits = |job: &str| json!({job: {"condition": "service_completed_successfully"}});
    let (name, variant) = word.split_once('-').unwrap_or((word, ""));
    let mut keys = match name {
        "web" | "cache" => json!({"restart": "always"}),
        "db" | "store" => json!({"restart": "always", "volumes": ["data:/data"]}),
        "notes" | "memos" => json!({"restart": "always", "volumes": ["/srv/notes:/data"]}),
        "proxy" | "watcher" => {
            json!({"restart": "always", "volumes": ["/run/docker.sock:/socket"]})
        }
        "reader" => json!({"restart": "always", "volumes": ["data:/data:ro"]}),
        "disk" => json!({"restart": "always", "volumes": ["kept:/data"]}),
        "api" => json!({"restart": "always", "depends_on": awaits("migrate")}),
        "migrate" | "backup" => json!({"deploy": {"mode": "replicated-job"}}),
        "seed" => json!({"restart": "no"}),
        other => panic!("no service {other}"),
    };
    match variant {
        "" => {}
        "v2" => keys["environment"] = json!({"VERSION": "2"}),
        "off" => keys["deploy"]["replicas"] = json!(0),
        "job" => keys = json!({"deploy": {"mode": "replicated-job"}}),
        "app" => keys = json!({"restart": "always"}),
        "data" => keys["volumes"] = json!(["data:/data"]),
        "other" => keys["volumes"] = json!(["other:/data"]),
        "late" => keys["depends_on"] = json!(["db"]),
        other => panic!("no variant {other}"),
    }
    keys["image"] = json!("busybox");
    (name, keys)
}

fn stack(words: &str, selection: &Selection, deployed: &Deployed) -> Stack {
    let words = words.split_whitespace().map(|word| word.split(':').next().unwrap());
    let volumes = json!({"data": {}, "other": {}, "kept": {"x-meros-size": "1g"}});
    let services = Value::from_iter(words.map(service));
    let file = json!({"name": "shop", "services": services, "volumes": volumes}).to_string();
    stack_for(&file, selection, deployed)
}

/// The apps and jobs of the files `words`, each in the state after its colon.
fn present(words: &str) -> Vec<Workload> {
    if words.is_empty() {
        return Vec::new();
    }
    let mut all = stack(words, &Selection::default(), &Deployed::default()).members();
    all.sort_by_key(|member| member.as_app().is_some());
    for member in &mut all {
        let name = plan::service_of(member.labels()).unwrap();
        let word = words.split_whitespace().find(|word| word.starts_with(name)).unwrap();
        observe(member, word.split_once(':').map_or("", |parts| parts.1));
    }
    all
}

fn observe(member: &mut Workload, state: &str) {
    let running = Task { state: "TASK_RUNNING".into(), ..Task::default() };
    match (member, state) {
        (Workload::App(app), "foreign") => app.labels.clear(),
        (Workload::App(app), "stopped") => app.instances.set(0_u64),
        (Workload::App(app), "") => app.tasks.push(running),
        (Workload::App(app), "failed") => app.tasks_given_up.set(1_u64),
        (Workload::App(app), "limping") => {
            app.tasks_given_up.set(1_u64);
            app.tasks.push(running);
        }
        (Workload::Job(job), "foreign") => job.labels.clear(),
        (Workload::Job(_), "") => {}
        (Workload::Job(job), "running") => job.status.set(json!({"lastRun": {"state": state}})),
        (Workload::Job(job), _) => {
            job.status.set(json!({"lastRun": {"state": state, "endedAt": "1"}}));
        }
        _ => panic!("no state {state}"),
    }
}

/// The frameworks' part: which definitions are new or differ.
fn changed(stack: &Stack, present: &[Workload]) -> BTreeSet<String> {
    let definition = |member: &Workload| {
        let mut shown = json!(member);
        let observed = ["tasks", "tasksGivenUp", "status"];
        shown.as_object_mut().unwrap().retain(|key, _| !observed.contains(&key.as_str()));
        shown
    };
    let stored = Vec::from_iter(present.iter().map(definition));
    let new = stack.members().into_iter().filter(|member| !stored.contains(&definition(member)));
    new.map(|member| member.id().to_owned()).collect()
}

fn decide(before: &str, files: &str, options: &str) -> String {
    let (present, has) = (present(before), |option| options.split(' ').any(|one| one == option));
    let services = options.split_whitespace().filter(|word| !word.starts_with("--"));
    let selection = Selection {
        services: services.map(str::to_owned).collect(),
        skips_dependencies: has("--no-deps"),
    };
    let own = present.iter().filter(|member| plan::service_of(member.labels()).is_some());
    let stack = stack(files, &selection, &Deployed::of(own));
    let wishes = Wishes {
        prunes: has("--prune"),
        needs_adoption: has("--set"),
        deletes_data: has("--volumes"),
    };
    let Removals { all, warnings } = match Removals::plan(&stack, &present, wishes) {
        Ok(removals) => removals,
        Err(mistake) => return format!("refuse: {}", mistake.what),
    };
    let removals = all.iter().map(|one| {
        format!("{} {}", if one.keeps_data { "suspend" } else { "remove" }, one.member.id())
    });
    let waiting = match (has("--wait"), has("--detach")) {
        (true, _) => Waiting::ForAll,
        (false, true) => Waiting::Detached,
        (false, false) => Waiting::Usual,
    };
    let changed = changed(&stack, &present);
    let steps = plan::steps(&stack, &present, &changed, waiting);
    let mut order = Vec::from_iter(0..steps.len());
    order.sort_by_key(|at| depth(&steps, *at));
    let number = |at: &usize| order.iter().position(|other| other == at).unwrap();
    let steps = order.iter().map(|at| &steps[*at]).map(|step| {
        let what = describe(&stack, &changed, &step.action);
        let after =
            String::from_iter(step.after.iter().map(|at| format!(" after #{}", number(at))));
        match step.wait {
            Wait::Not => format!("{what}{after} (no wait)"),
            Wait::Briefly => format!("{what}{after} (briefly)"),
            Wait::UntilEnd => format!("{what}{after}"),
        }
    });
    let warnings = warnings.iter().map(|line| format!("warn: {line}"));
    Vec::from_iter(removals.chain(steps).chain(warnings)).join("; ")
}

/// Steps run side by side. A case lists each after those that it waits for.
fn depth(steps: &[PlannedStep<'_>], at: usize) -> usize {
    steps[at].after.iter().map(|before| 1 + depth(steps, *before)).max().unwrap_or(0)
}

fn describe(stack: &Stack, changed: &BTreeSet<String>, action: &Action<'_>) -> String {
    match action {
        Action::Apps { apps, restarts } => {
            let each = apps.iter().map(|at| match stack.apps[*at].id.as_str() {
                id if restarts.contains(&id) => format!("restart {id}"),
                id if changed.contains(id) => format!("send {id}"),
                id => format!("check {id}"),
            });
            Vec::from_iter(each).join(", ")
        }
        Action::Job { definition, store, runs } => {
            let (verb, stored) = match store {
                Store::Create => ("create", *definition),
                Store::Replace(_) => ("replace", *definition),
                Store::Keep(old) => ("keep", *old),
            };
            let then = match NextRun::of(stored) {
                NextRun::Start if *runs => " and run",
                NextRun::Await(_) if *runs => " and await",
                _ => "",
            };
            format!("{verb}{then} {}", definition.id)
        }
    }
}

#[test]
fn each_case_has_its_plan() {
    let cases = include_str!("plans.txt")
        .lines()
        .filter(|line| line.contains('|') && !line.starts_with('#'));
    let wrong = cases.filter_map(|line| {
        let [before, files, options, expected] = Vec::from_iter(line.split('|').map(str::trim))[..]
        else {
            panic!("{line} lacks a column")
        };
        let found = decide(before, files, options).replace("/shop/", "").replace("shop.", "");
        (found != expected).then(|| format!("{line}\n  got: {found}\n"))
    });
    let wrong = String::from_iter(wrong);
    assert!(wrong.is_empty(), "{wrong}");
}

#[test]
fn only_a_current_unhealthy_task_of_a_service_with_compose_s_defaults_ends_the_wait() {
    let before = present("web");
    for (defaults, task_version, is_changed, version, ends) in [
        ("compose", "2", false, None, true),
        ("swarm", "2", false, None, false),
        ("compose", "1", false, None, false),
        // The change that may cure it hasn't arrived yet.
        ("compose", "2", true, None, false),
        ("compose", "2", true, Some("3"), true),
    ] {
        let mut app = before[0].as_app().unwrap().clone();
        let results = json!([{"alive": false, "lastFailureCause": "exit 1"}]);
        let task = json!({"version": task_version, "healthCheckResults": results});
        app.tasks.set([serde_json::from_value(task).unwrap()]);
        app.version_info.last_config_change_at.set("2");
        app.labels.put("MEROS_COMPOSE_DEFAULTS", Some(defaults));
        app.version.set_if_some(version);
        let changed = BTreeSet::from_iter(is_changed.then(|| "/shop/web".to_owned()));
        let found = plan::unhealthy(&app, &before, &changed);
        assert_eq!(
            found.map(|mistake| mistake.what).as_deref(),
            ends.then_some("web is unhealthy: exit 1")
        );
    }
}

#[test]
fn a_job_runs_again_after_a_change_of_the_files_that_it_mounts_in_place() {
    let (past, future) = ("2020-01-01T00:00:00.000Z", "2100-01-01T00:00:00.000Z");
    for (own, other, ended, runs_again) in [
        (".:/sql", "/tmp:/tmp", past, true),
        ("./compose.yaml:/a:ro", ".:/sql", past, true),
        (".:/sql", ".:/sql:ro", past, true),
        (".:/sql", "/tmp:/tmp", future, false),
        (".:/sql", ".:/data", past, false),
        ("/etc:/sql", "/tmp:/tmp", past, false),
        ("./absent:/sql", "/tmp:/tmp", past, false),
    ] {
        let job = json!({"image": "x", "deploy": {"mode": "replicated-job"}, "volumes": [own]});
        let services =
            json!({"migrate": job, "web": {"image": "x", "restart": "always", "volumes": [other]}});
        let file = json!({"name": "shop", "services": services}).to_string();
        let stack = stack_for(&file, &Selection::default(), &Deployed::default());
        let mut stored = stack.jobs[0].definition.clone();
        stored.status.set(json!({"lastRun": {"state": "succeeded", "endedAt": ended}}));
        let present = [stored.into()];
        let steps = plan::steps(&stack, &present, &BTreeSet::new(), Waiting::Usual);
        let replaces = steps
            .iter()
            .any(|step| matches!(step.action, Action::Job { store: Store::Replace(_), .. }));
        assert_eq!(replaces, runs_again, "{own} beside {other}, ended {ended}");
    }
}
