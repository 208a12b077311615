//! An instance keeps the files in its image's `VOLUME`s, its host paths and its sent files through every routine change.

mod databases;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use meros_marathon_core::Marathon;
use meros_marathon_core::apps::{
    Engine, NamedVolume, Ordered, Parameter, Rollout, RunSpec, UpgradeStrategy, Volume,
    VolumeSource,
};
use meros_marathon_core::input::{Input, KillMode, KillTargets, RootChange};
use meros_marathon_core::output::{Call, ChangeError, EmptyStart};
use meros_objects::kinds::cluster_version::VersionOfCluster;
use meros_objects::{Key, Object};
use meros_placement::{Constraint, Operator};
use meros_proto::caller::Caller;
use meros_proto::cluster_version::ClusterVersion;
use meros_proto::ids::AgentId;
use meros_proto::v1::TaskState;
use meros_service_core::AgentState::{self, Active, Draining, Unreachable};
use meros_service_core::EvictionReason;

use crate::agent_feed::snapshot;
use crate::containers::docker;
use crate::secrets::{send, with_secret};
use crate::space::{restore, scale};
use crate::volume_safety::put_volume;
use crate::world::{World, app, changed, id, put, task_of};

const MINUTE: Duration = Duration::from_secs(60);
const POSTGRES_DATA: &str = "/var/lib/postgresql/data";

/// An app in a cluster of three agents.
struct Case {
    world: World,
    spec: RunSpec,
    name: String,
}

/// What a user or the cluster does to an app.
type Change = fn(&mut Case);

fn with_image(name: &str, image: &str, instances: u32) -> RunSpec {
    let mut container = docker(Vec::new()).unwrap();
    if let Engine::Docker(docker) = &mut container.engine {
        image.clone_into(&mut docker.image);
    }
    with_secret(RunSpec { container: Some(container), ..app(name, instances) }, "pw")
}

fn with_host_path(mut spec: RunSpec, host: &str, path: &str) -> RunSpec {
    let source = VolumeSource::Host(host.to_owned());
    let volume = Volume { container_path: path.to_owned(), read_only: false, source };
    spec.container.as_mut().unwrap().volumes.push(volume);
    spec
}

fn with_parameter(key: &str, value: &str) -> RunSpec {
    let mut spec = with_image("/with-path", "notes", 1);
    if let Engine::Docker(docker) = &mut spec.container.as_mut().unwrap().engine {
        docker.parameters.push(Parameter { key: key.to_owned(), value: value.to_owned() });
    }
    spec
}

fn with_sent_file(target: &str, is_read_only: bool) -> RunSpec {
    let mut spec = with_image("/with-volume-sent", "notes", 1);
    let digest = format!("sha256:{}", "0".repeat(64));
    let sent = serde_json::json!([{"namespace": "default", "digest": digest, "target": target, "readOnly": is_read_only}]);
    spec.labels.insert("MEROS_FILES".to_owned(), sent.to_string());
    spec
}

fn with_volume(mut spec: RunSpec, path: &str, options: Vec<Parameter>) -> RunSpec {
    let named = NamedVolume { name: "db".into(), options, shared: false, written: None };
    let source = VolumeSource::Named(named);
    let volume = Volume { container_path: path.to_owned(), read_only: false, source };
    spec.container.as_mut().unwrap().volumes.push(volume);
    spec
}

fn with_directory(spec: &RunSpec, path: &str) -> RunSpec {
    let mut spec = spec.clone();
    spec.env.insert("PGDATA".into(), path.into());
    spec
}

fn stateless(mut spec: RunSpec) -> RunSpec {
    spec.labels.insert("MEROS_STATELESS".to_owned(), "true".to_owned());
    spec
}

/// With a constraint, by which a user takes charge of its place.
fn anywhere(spec: RunSpec) -> RunSpec {
    let any =
        Constraint { field: "hostname".into(), operator: Operator::Like, value: Some(".*".into()) };
    RunSpec { constraints: vec![any], ..spec }
}

impl Case {
    fn new(spec: RunSpec) -> Self {
        Self::of_version(spec, ClusterVersion::LATEST)
    }

    fn of_version(spec: RunSpec, version: ClusterVersion) -> Self {
        let mut world = World::with_feed(1, 3);
        world.objects.put(VersionOfCluster::object(version));
        world.objects.store("pw");
        world.run_for(Duration::from_secs(1));
        let mut case = Self { world, name: spec.id.to_string(), spec: spec.clone() };
        case.apply(put(spec));
        case
    }

    fn apply(&mut self, change: RootChange) -> Vec<EmptyStart> {
        let done = send(&mut self.world, &change, false).unwrap();
        self.world.run_until_deployed();
        done.empty_starts
    }

    /// Sends a definition that is refused, and changes nothing.
    fn refuse(&mut self, spec: RunSpec) {
        let before = self.world.view();
        let refusal = send(&mut self.world, &put(spec), false);
        assert!(matches!(refusal, Err(ChangeError::Invalid(_))), "{refusal:?}");
        assert!(format!("{refusal:?}").contains("MEROS_STATELESS=true"), "{refusal:?}");
        let after = self.world.view();
        assert_eq!((&after.root.apps, &after.instances), (&before.root.apps, &before.instances));
    }

    /// The number of the first agent with an instance, and the states of all agents if that one has `state`.
    fn first_host(&mut self, state: AgentState) -> (usize, [AgentState; 3]) {
        let host = self.world.counts(&self.name).iter().position(|count| *count > 0).unwrap();
        let mut states = [Active; 3];
        states[host] = state;
        (host, states)
    }

    fn assert_it_waits_and_names_the_way_out(&mut self) {
        self.world.run_for(20 * MINUTE);
        let why = Vec::from_iter(self.world.blockers(&self.name).iter().map(ToString::to_string));
        assert!(why.iter().any(|line| line.contains("meros task kill --wipe")), "{why:?}");
    }

    fn drain(&mut self) {
        let (host, states) = self.first_host(Draining);
        let (agent, mut leaving) =
            (&self.world.master.described()[host], self.world.running(&self.name));
        leaving.retain(|instance| instance.agent() == Some(agent));
        self.world.set_states(&states);
        self.world.request_all(&[&leaving[0]], EvictionReason::Drain);
    }

    fn wipe(&mut self) {
        let targets = KillTargets::App { app: id(&self.name), host: None };
        let (caller, mode) = (Caller::default(), KillMode::Wipe);
        self.world.ask(|reply| Input::Kill { caller, reply, targets, mode });
        self.world.run_for(MINUTE);
    }

    /// The agents and labels of all launches so far. They name the files that a task gets.
    fn places(&self) -> BTreeSet<(String, String)> {
        let tasks = self.world.calls.iter().flat_map(Call::tasks);
        let places = tasks.map(|task| {
            let mut labels = task.labels.as_ref().unwrap().labels.iter();
            let label = labels.find(|label| label.key() == "MEROS_IMAGE_VOLUMES").unwrap();
            let has_volume = self.name.contains(super::NAME);
            let label = if has_volume { label.value() } else { "a host path" };
            (task.agent_id.as_ref().unwrap().value().to_owned(), label.to_owned())
        });
        places.collect()
    }

    /// Those whose files their agents were last told to keep.
    fn kept(&self) -> BTreeSet<(String, String)> {
        let orders = self.world.calls.iter().filter_map(|call| match call {
            Call::KeepVolumes { agent, order } => {
                Some(((agent.to_string(), order.label.clone()), order.keep))
            }
            _ => None,
        });
        let last = BTreeMap::from_iter(orders);
        last.into_iter().filter_map(|(place, keep)| keep.then_some(place)).collect()
    }

    /// Updates it, and returns the most tasks that lived at once.
    fn update(&mut self, spec: RunSpec) -> usize {
        send(&mut self.world, &put(spec), false).unwrap();
        let (until, mut most) = (self.world.now.mono + 2 * MINUTE, 0);
        while self.world.step(until) {
            most = most.max(self.world.master.tasks.values().filter(|task| task.is_live()).count());
        }
        assert!(self.world.view().deployments.is_empty());
        most
    }
}

const CHANGES: [(&str, Change); 14] = [
    ("an update", |case| {
        let most = case.update(changed(case.spec.clone(), 1));
        assert_eq!(most, case.spec.instances as usize, "an old task ends first");
    }),
    ("an update that asks to start first", |case| {
        let upgrade = UpgradeStrategy { minimum_health_capacity: 1.0, maximum_over_capacity: 0.5 };
        case.update(RunSpec { upgrade, ..case.spec.clone() });
    }),
    ("a changed secret", |case| {
        let launched = case.world.master.launched.len();
        case.world.objects.store("pw");
        case.world.run_for(2 * MINUTE);
        assert!(case.world.master.launched.len() > launched);
    }),
    ("a restart", |case| assert_eq!(case.apply(RootChange::RestartApp(id(&case.name))), [])),
    ("a rollback", |case| {
        let first = RunSpec::clone(&case.world.view().root.apps[&id(&case.name)]);
        case.apply(put(changed(case.spec.clone(), 1)));
        case.apply(restore(first));
    }),
    ("an update that is undone", |case| {
        let too_large = RunSpec { cpus: 1000.0, ..case.spec.clone() };
        send(&mut case.world, &put(too_large), false).unwrap();
        case.world.run_for(MINUTE);
        case.world.undo();
    }),
    ("hours without a task", |case| {
        case.apply(scale(&case.name, 0));
        case.world.run_for(120 * MINUTE);
        case.apply(put(changed(RunSpec { instances: 0, ..case.spec.clone() }, 1)));
        case.world.restart();
        case.world.list_agents(&[Active; 3]);
        case.apply(scale(&case.name, case.spec.instances));
    }),
    ("a crash on a full host", |case| {
        let (host, _) = case.first_host(Active);
        case.world.lend(host, 1_500_000);
        case.world.fail_on(&case.name, host);
        case.assert_it_waits_and_names_the_way_out();
        case.world.run_for(10 * MINUTE);
    }),
    ("a drain", |case| {
        case.drain();
        case.assert_it_waits_and_names_the_way_out();
        case.world.set_states(&[Active; 3]);
    }),
    ("preemption", |case| {
        let instance = case.world.running(&case.name).remove(0);
        case.world.request_all(&[&instance], EvictionReason::Preemption);
    }),
    ("rebalancing", |case| {
        let (app, agents) = (id(&case.name), case.world.master.described().split_off(2));
        let refusal = case.world.change(RootChange::Rebalance { app, agents }, false);
        assert!(format!("{refusal:?}").contains("bound to their agents"), "{refusal:?}");
    }),
    ("a dead host", |case| {
        let (_, states) = case.first_host(Unreachable);
        case.world.list_agents(&states);
        case.world.run_for(30 * MINUTE);
        case.world.list_agents(&[Active; 3]);
    }),
    ("a constraint that excludes its host", |case| {
        let value = Some("elsewhere".to_owned());
        let constraint = Constraint { field: "hostname".to_owned(), operator: Operator::Is, value };
        case.refuse(RunSpec { constraints: vec![constraint], ..case.spec.clone() });
    }),
    ("a blue-green update", |case| {
        let rollout = Some(Rollout { blue_green: true, ..Rollout::default() });
        if case.spec.ordered.is_none() {
            case.refuse(RunSpec { rollout, ..case.spec.clone() });
        }
    }),
];

#[test]
fn each_routine_change_keeps_the_data_or_is_refused() {
    let programs = [("postgres", POSTGRES_DATA), ("redis", "/data"), ("notes", "/data")];
    let mut specs = vec![
        with_sent_file("/app/db.json", false),
        with_parameter("volume", "/srv/notes:/data"),
        with_parameter("mount", "type=bind,src=/srv/notes,dst=/data"),
    ];
    for (image, path) in programs {
        let places = [
            with_image(&format!("/with-volume-{image}"), image, 1),
            with_image("/with-volume-unnamed", image, 1),
            with_host_path(with_image("/with-path", image, 1), "/srv/data", path),
        ];
        for spec in places {
            let ordered = Some(Ordered::default());
            specs.push(RunSpec { instances: 2, ordered, ..spec.clone() });
            specs.extend((image != "notes").then(|| RunSpec { instances: 2, ..spec.clone() }));
            specs.push(spec);
        }
    }
    for spec in specs {
        for (what, change) in CHANGES {
            let image = spec.container.as_ref().unwrap().image().unwrap();
            println!("{what}: {} of {image} in {}, {:?}", spec.instances, spec.id, spec.ordered);
            let mut case = Case::new(spec.clone());
            let places = case.places();
            change(&mut case);
            case.world.run_for(2 * MINUTE);
            assert_eq!(case.world.running(&case.name).len(), spec.instances as usize);
            assert_eq!(case.places(), places);
            if case.name.contains(super::NAME) {
                assert_eq!(case.kept(), places);
            }
            assert_eq!(case.world.marathon.broken_invariant(), None);
        }
    }
}

#[test]
fn replicas_temporary_files_and_stateless_apps_start_first_and_leave_a_drained_host() {
    let plain = with_image("/with-path", "notes", 1);
    let mut read_only = with_host_path(plain.clone(), "/srv/site", "/site");
    read_only.container.as_mut().unwrap().volumes[0].read_only = true;
    for spec in [
        with_image("/with-volume-notes", "notes", 2),
        with_image("/with-volume-cache", "notes", 1),
        stateless(with_image("/with-volume-redis", "redis", 1)),
        with_host_path(plain.clone(), "/var/run/docker.sock", "/docker.sock"),
        with_host_path(plain, "/srv/logs", "/var/log/notes"),
        read_only,
        with_parameter("volume", "/srv/site:/site:ro"),
        with_sent_file("/app/db.json", true),
        with_sent_file("/etc/nginx/nginx.conf", false),
    ] {
        let (wanted, mut case) = (spec.instances as usize, Case::new(spec.clone()));
        assert_eq!(case.update(changed(spec, 1)), 2 * wanted, "{:?}", case.spec);
        let (host, _) = case.first_host(Active);
        case.drain();
        case.world.run_for(MINUTE);
        let counts = case.world.counts(&case.name);
        assert_eq!((counts[host], counts.iter().sum(), case.kept()), (0, wanted, BTreeSet::new()));
    }
}

#[test]
fn a_task_from_before_the_upgrade_gets_its_state_with_the_clusters_version_and_goes_on() {
    let spec = with_image("/with-volume-unnamed", "postgres", 1);
    let mut case = Case::of_version(spec.clone(), ClusterVersion::OLDEST);
    assert!(!case.world.only(&case.name).has_state() && case.kept().is_empty());
    case.world.objects.put(VersionOfCluster::object(ClusterVersion::LATEST));
    case.world.run_for(Duration::from_secs(1));
    let places = case.places();
    assert_eq!((case.kept(), case.world.master.launched.len()), (places.clone(), 1));
    case.update(changed(spec, 1));
    assert_eq!((case.places(), case.world.master.launched.len()), (places, 2));
}

#[test]
fn files_expire_after_a_wipe_a_removal_and_the_label_and_replicas_become_interchangeable() {
    let changes: [Change; 4] = [
        |case| {
            case.drain();
            case.world.run_for(MINUTE);
            case.wipe();
            assert_eq!(case.world.running(&case.name).len(), 1);
        },
        |case| {
            let warnings = case.apply(RootChange::DeleteApp(id(&case.name)));
            assert_eq!(warnings, [EmptyStart::RemovedState { app: id(&case.name) }]);
        },
        |case| {
            let warnings = case.apply(put(stateless(case.spec.clone())));
            assert_eq!(warnings, [EmptyStart::ImageVolume { app: id(&case.name) }]);
        },
        |case| {
            let warnings = case.apply(scale(&case.name, 2));
            assert_eq!(warnings, [EmptyStart::Replicas { app: id(&case.name) }]);
        },
    ];
    for change in changes {
        let mut case = Case::new(with_image("/with-volume-notes", "notes", 1));
        let places = case.kept();
        change(&mut case);
        case.world.run_for(MINUTE);
        assert!(places.len() == 1 && case.kept().is_disjoint(&places));
    }
}

#[test]
fn an_app_that_is_created_again_returns_to_its_host_paths() {
    let on_host = |name, image, instances, path| {
        with_host_path(with_image(name, image, instances), "/srv/data", path)
    };
    let (notes, database) =
        (on_host("/a", "notes", 1, "/data"), on_host("/a", "postgres", 1, POSTGRES_DATA));
    let ordered = RunSpec { instances: 2, ordered: Some(Ordered::default()), ..notes.clone() };
    let replicas = RunSpec { instances: 2, ..database.clone() };
    let hosts = |case: &mut Case| {
        let running = case.world.running(&case.name);
        BTreeSet::from_iter(
            running.iter().map(|it| (it.number(), it.agent().unwrap().hostname.clone())),
        )
    };
    for (first, second, returns) in [
        (&notes, notes.clone(), true),
        (&ordered, ordered.clone(), true),
        (&database, database.clone(), true),
        (&replicas, replicas.clone(), true),
        (&database, on_host("/b", "postgres", 1, POSTGRES_DATA), true),
        (&notes, on_host("/b", "notes", 1, "/data"), true),
        (&notes, with_host_path(with_image("/b", "notes", 1), "/srv", "/data"), false),
        (&database, stateless(database.clone()), false),
    ] {
        println!("{} after {} of {:?}", second.id, first.instances, first.container);
        let mut case = Case::new(first.clone());
        let (before, counts) = (hosts(&mut case), case.world.counts("/a"));
        case.apply(RootChange::DeleteApp(id("/a")));
        case.world.run_for(MINUTE);
        case.world.restart();
        // Only the other hosts make offers.
        let states = [0, 1, 2].map(|host| if counts[host] > 0 { Draining } else { Active });
        case.world.set_states(&states);
        case.name = second.id.to_string();
        send(&mut case.world, &put(second), false).unwrap();
        case.world.run_for(MINUTE);
        assert_eq!(hosts(&mut case).is_empty(), returns);
        if returns {
            case.assert_it_waits_and_names_the_way_out();
            case.world.set_states(&[Active; 3]);
            case.world.run_for(2 * MINUTE);
            assert_eq!(hosts(&mut case), before);
        }
        assert_eq!(case.world.marathon.broken_invariant(), None);
    }
}

#[test]
fn a_constraint_a_wipe_or_the_removal_of_its_host_lets_a_new_app_start_elsewhere() {
    let ways: [Change; 3] = [
        |case| {
            let value = Some(case.world.only("/db").agent().unwrap().hostname.clone());
            let other = Constraint { field: "hostname".into(), operator: Operator::Unlike, value };
            case.apply(RootChange::DeleteApp(id("/db")));
            case.apply(put(RunSpec { constraints: vec![other], ..case.spec.clone() }));
        },
        |case| {
            let (_, states) = case.first_host(Draining);
            case.apply(RootChange::DeleteApp(id("/db")));
            case.world.set_states(&states);
            send(&mut case.world, &put(case.spec.clone()), false).unwrap();
            case.world.run_for(MINUTE);
            case.wipe();
        },
        |case| {
            let (_, states) = case.first_host(AgentState::Gone);
            case.apply(RootChange::DeleteApp(id("/db")));
            case.world.set_states(&states);
            case.apply(put(case.spec.clone()));
        },
    ];
    for way in ways {
        let spec = with_host_path(with_image("/db", "postgres", 1), "/srv/db", POSTGRES_DATA);
        let mut case = Case::new(spec);
        let (host, _) = case.first_host(Active);
        way(&mut case);
        let counts = case.world.counts("/db");
        assert_eq!((counts[host], counts.iter().sum()), (0, 1));
    }
}

#[test]
fn a_change_that_replaces_a_sent_file_says_so() {
    let mut case = Case::new(with_sent_file("/app/db.json", false));
    let path = "/app/db.json".to_owned();
    let warnings = case.apply(put(with_sent_file(&path, true)));
    assert_eq!(warnings, [EmptyStart::SentFile { app: id(&case.name), path }]);
}

#[test]
fn a_volume_of_the_image_within_a_named_one_is_state_if_the_agent_reports_it() {
    let spec = with_image("/with-volume-postgres", "postgres:17", 1);
    let mut case = Case::new(with_volume(spec, "/var/lib/postgresql", Vec::new()));
    let places = case.places();
    case.apply(RootChange::RestartApp(id(&case.name)));
    case.update(changed(case.spec.clone(), 1));
    assert_eq!((case.places(), case.kept()), (places.clone(), places));
}

#[test]
fn a_newer_task_with_state_outlasts_a_restore_until_its_app_is_changed() {
    let on = |path| with_host_path(with_image("/with-path", "postgres", 1), path, POSTGRES_DATA);
    let mut case = Case::new(on("/srv/old"));
    let (backup, older) = (case.world.store.clone(), task_of(&case.world.only(&case.name)));
    case.apply(scale(&case.name, 0));
    case.apply(put(RunSpec { instances: 0, ..on("/srv/new") }));
    case.apply(scale(&case.name, 1));
    let (newer, launched) =
        (task_of(&case.world.only(&case.name)), case.world.master.launched.len());
    case.world.store = backup;
    case.world.take_kills();
    case.world.restart();
    case.world.list_agents(&[Active; 3]);
    case.world.run_for(Duration::from_secs(1));
    // The real master says this of a task that a connected agent doesn't have.
    case.world.batch(vec![crate::kills::status(older.as_str(), TaskState::TaskGone)]);
    case.world.run_for(30 * MINUTE);
    assert_eq!((case.world.take_kills(), case.world.master.launched.len()), (Vec::new(), launched));
    case.apply(put(on("/srv/new")));
    assert!(case.world.take_kills().contains(&newer));
    assert_eq!(case.world.only(&case.name).spec.container, on("/srv/new").container);
}

#[test]
fn an_instance_that_waits_for_another_writer_is_not_advised_to_give_its_state_up() {
    let mut case =
        Case::new(with_volume(with_image("/with-volume-notes", "notes", 1), "/other", Vec::new()));
    let instance = case.world.only(&case.name);
    assert!(instance.has_state());
    let writers = serde_json::json!([{"instance": "c", "app": "repair", "disk": "d"}]);
    put_volume(
        &mut case.world,
        ("default", "db"),
        serde_json::json!({"mode": "single-writer", "writers": writers}),
    );
    case.world.master.becomes(case.world.now, &task_of(&instance), TaskState::TaskFailed, None);
    case.world.run_for(MINUTE);
    let why =
        Vec::from_iter(case.world.blockers(&case.name).iter().map(ToString::to_string)).concat();
    assert!(why.contains("repair writes to it") && !why.contains("--wipe"), "{why}");
}

#[test]
fn no_new_mount_hides_plain_files() {
    let spec = with_image("/with-volume-notes", "notes", 1);
    let mut case = Case::new(spec.clone());
    case.refuse(with_host_path(spec.clone(), "/srv/notes", "/data"));
    for (key, value) in [
        ("tmpfs", "/data:size=1m"),
        ("mount", "type=tmpfs,target=/data"),
        ("volume", "other:/data"),
    ] {
        case.refuse(RunSpec { container: with_parameter(key, value).container, ..spec.clone() });
    }
    case.apply(put(RunSpec { container: with_parameter("tmpfs", "/other").container, ..spec }));
}

#[test]
fn a_new_volume_at_the_path_of_a_database_takes_it_over_on_its_host() {
    let spec = with_image("/with-volume-postgres", "postgres", 1);
    let mut case = Case::new(spec.clone());
    let places = case.places();
    case.refuse(with_volume(spec.clone(), "/var/lib/postgresql", Vec::new()));
    case.refuse(with_volume(spec.clone(), &format!("{POSTGRES_DATA}/pg_wal"), Vec::new()));
    let mut beside_data = Case::new(spec.clone());
    put_volume(&mut beside_data.world, ("default", "db"), serde_json::json!({}));
    beside_data.refuse(with_volume(spec.clone(), POSTGRES_DATA, Vec::new()));
    let empty = Parameter { key: "nocopy".into(), value: "true".into() };
    case.refuse(with_volume(spec.clone(), POSTGRES_DATA, vec![empty]));
    assert_eq!(case.apply(put(with_volume(spec, POSTGRES_DATA, Vec::new()))), []);
    assert_eq!((case.places(), case.world.master.launched.len()), (places, 2));
}

#[test]
fn no_two_databases_have_the_same_path_of_one_host() {
    let database = |name, instances, host| {
        with_host_path(with_image(name, "postgres", instances), host, POSTGRES_DATA)
    };
    let mut case = Case::new(database("/first", 1, "/var/tmp/db"));
    let renamed = anywhere(database("/renamed", 2, "/var/tmp/db/../db/"));
    for spec in [database("/first", 2, "/var/tmp/db"), renamed] {
        send(&mut case.world, &put(spec), false).unwrap();
        case.world.run_for(MINUTE);
    }
    let both = std::iter::zip(case.world.counts("/first"), case.world.counts("/renamed"));
    assert_eq!(Vec::from_iter(both.map(|(first, renamed)| first + renamed)), [1, 1, 1]);
    let blockers = Vec::from_iter(case.world.blockers("/renamed").iter().map(ToString::to_string));
    assert!(
        blockers.iter().any(|it| it.contains("/first has a database in /var/tmp/db")),
        "{blockers:?}"
    );
    send(&mut case.world, &put(database("/other", 3, "/srv/other")), false).unwrap();
    case.world.run_for(MINUTE);
    assert_eq!(case.world.counts("/other"), [1, 1, 1]);
}

#[test]
fn a_database_asks_for_a_local_path_only_while_another_instance_has_that_path() {
    let database = |name, instances, host| {
        with_host_path(with_image(name, "postgres", instances), host, POSTGRES_DATA)
    };
    let mut case = Case::new(database("/first", 1, "/mnt/db"));
    let refusal = send(&mut case.world, &put(database("/renamed", 1, "/mnt/db")), false);
    assert!(format!("{refusal:?}").contains("that /first has in /mnt/db on agent-"), "{refusal:?}");
    let mut below = database("/renamed", 1, "/mnt/db");
    below.env.insert("PGDATA".into(), format!("{POSTGRES_DATA}/18/docker"));
    assert!(send(&mut case.world, &put(below), false).is_err());
    for (spec, expected) in [
        (changed(database("/first", 1, "/mnt/db"), 1), &[][..]),
        (database("/elsewhere", 1, "/mnt/other"), &[]),
        (anywhere(database("/renamed", 1, "/mnt/db")), &["/mnt/db"]),
        (database("/elsewhere", 2, "/mnt/other"), &["/mnt/other"]),
        (stateless(database("/cache", 2, "/mnt/cache")), &[]),
    ] {
        case.apply(put(spec));
        let last = case.world.calls.iter().flat_map(Call::tasks).last().unwrap();
        let labels = last.labels.as_ref().unwrap().labels.iter();
        let paths = labels.filter(|it| it.key() == "MEROS_LOCAL_PATH").map(|it| it.value());
        assert_eq!(Vec::from_iter(paths), expected, "{}", last.name());
    }
}

#[test]
fn one_instance_with_a_setting_of_meros_keeps_its_own_files_in_place() {
    let setting = ("MEROS_ENV_PREFIX", "MARATHON_");
    for (instances, labels, expected) in [
        (1, vec![setting], Some("auto")),
        (2, vec![setting], None),
        (1, vec![], None),
        (1, vec![setting, ("MEROS_STATELESS", "true")], None),
        (1, vec![setting, ("MEROS_COMPOSE_SERVICE", "web")], None),
        (1, vec![("MEROS_KEEP_FILES", "false")], Some("false")),
    ] {
        let mut spec = with_image("/with-volume-sent", "notes", instances);
        spec.labels.extend(labels.iter().map(|(key, value)| (key.to_string(), value.to_string())));
        let case = Case::new(spec);
        let task = case.world.calls.iter().flat_map(Call::tasks).next().unwrap();
        let mut all = task.labels.as_ref().unwrap().labels.iter();
        let found = all.find(|label| label.key() == "MEROS_KEEP_FILES");
        assert_eq!(found.map(meros_proto::v1::Label::value), expected, "{labels:?}");
        assert!(case.kept().is_empty());
    }
}

#[test]
fn an_instance_follows_its_host_to_a_new_agent_and_no_other() {
    let mut case = Case::new(with_image("/with-volume-notes", "notes", 1));
    let (host, states) = case.first_host(AgentState::Gone);
    let task = task_of(&case.world.only(&case.name));
    case.world.master.becomes(case.world.now, &task, TaskState::TaskGoneByOperator, None);
    case.world.set_states(&states);
    case.assert_it_waits_and_names_the_way_out();

    let mut agents = case.world.master.described();
    agents[host].id = AgentId::parse("next").unwrap();
    case.world.batch(vec![snapshot(agents.into_iter().zip([Active; 3]))]);
    let view = case.world.view();
    let instance = view.instances_of(&id(&case.name)).next().unwrap();
    assert_eq!(instance.state_host.as_ref().unwrap().id.as_str(), "next");
}

#[test]
fn a_stored_instance_is_still_tied_and_left_paths_are_still_known() {
    let sample = include_str!("../../../../../tests/formats/0.5.0/marathon-state.json");
    let rows: BTreeMap<String, serde_json::Value> = serde_json::from_str(sample).unwrap();
    let rows = rows.into_iter().map(|(key, row)| (key, serde_json::to_vec(&row).unwrap()));
    let mut world = World::new(1, 0);
    world.marathon = Marathon::recover(world.config.clone(), 1, world.now, rows).unwrap();
    let view = world.view();
    let instance = view.instances_of(&id("/with-volume-notes")).next().unwrap();
    assert!(instance.is_parked() && instance.has_state() && instance.image_home.is_some());
    let spec = with_host_path(with_image("/renamed", "postgres", 1), "/srv/db", POSTGRES_DATA);
    let spec = RunSpec { secrets: app("/renamed", 1).secrets, ..spec };
    send(&mut world, &put(spec), false).unwrap();
    let view = world.view();
    let instance = view.instances_of(&id("/renamed")).next().unwrap();
    assert_eq!(instance.state_host.as_ref().unwrap().hostname, "agent-2.local");
}
