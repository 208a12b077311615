//! An instance restarts on the agent that keeps the volumes of its image, unless that takes too long.

mod state;

use std::collections::BTreeSet;
use std::time::Duration;

use meros_marathon_core::apps::RunSpec;
use meros_marathon_core::output::Call;
use meros_proto::v1::TaskState;
use meros_service_core::AgentState::{Active, Unreachable};

use crate::containers::docker;
use crate::world::{World, app, task_of};

/// Agents report such volumes for the tasks of apps whose names begin with this.
const NAME: &str = "with-volume";
const ID: &str = "/with-volume";

/// What an agent says of the volumes of the task with this id.
pub(crate) fn reported(task: &str) -> Option<String> {
    let paths = match task.strip_prefix(NAME)?.split('.').next()? {
        "-postgres" => "/var/lib/postgresql/data:/run/postgresql",
        "-cache" => "/tmp:/var/cache/notes",
        "-sent" => "",
        // Agents of release 0.4.0 name no paths.
        "-unnamed" => "true",
        _ => "/data",
    };
    Some(paths.to_owned())
}

fn cluster(id: &str, instances: u32) -> World {
    let mut world = World::with_feed(1, 2);
    world.deploy(&[RunSpec { container: docker(Vec::new()), ..app(id, instances) }]);
    world
}

/// The agents and labels of the launches within so many seconds.
fn launches(world: &mut World, seconds: u64) -> BTreeSet<(String, String)> {
    world.run_for(Duration::from_secs(seconds));
    let calls = std::mem::take(&mut world.calls);
    let all = calls.iter().flat_map(Call::tasks).map(|task| {
        let mut labels = task.labels.as_ref().unwrap().labels.iter();
        let label = labels.find(|it| it.key() == "MEROS_IMAGE_VOLUMES").unwrap();
        (task.agent_id.as_ref().unwrap().value().to_owned(), label.value().to_owned())
    });
    all.collect()
}

/// Fails the only task, while its agent isn't offered for so long. Returns that agent's number.
fn crash(world: &mut World, id: &str, seconds: u64) -> usize {
    let home = world.counts(id).iter().position(|it| *it == 1).unwrap();
    world.lend(home, seconds * 1_000);
    world.fail_on(id, home);
    home
}

#[test]
fn each_instance_returns_with_its_own_label_however_often_it_crashes() {
    let mut world = cluster(ID, 5);
    let first = launches(&mut world, 1);
    assert_eq!(first.len(), 5);
    for round in 0..8 {
        world.lend(round % 2, 20_000);
        for instance in world.running(ID) {
            world.master.becomes(world.now, &task_of(&instance), TaskState::TaskFailed, None);
        }
        assert_eq!(launches(&mut world, 55), first, "round {round}");
    }
}

#[test]
fn a_new_leader_waits_for_the_same_agent() {
    let mut world = cluster(ID, 1);
    let first = launches(&mut world, 1);
    crash(&mut world, ID, 50);
    assert!(launches(&mut world, 35).is_empty());
    assert!(world.blockers(ID).iter().any(|it| it.to_string().contains("volumes of its image")));
    world.restart();
    world.list_agents(&[Active; 2]);
    assert_eq!(launches(&mut world, 30), first);
}

#[test]
fn the_wait_is_bounded_and_no_label_returns_to_outdated_files() {
    let mut world = cluster(ID, 1);
    let mut all = launches(&mut world, 1);
    for _ in 0..2 {
        let home = crash(&mut world, ID, 100);
        assert!(launches(&mut world, 55).is_empty());
        all.extend(launches(&mut world, 55));
        assert_eq!(world.counts(ID)[1 - home], 1);
    }
    assert_eq!(all.len(), 3);
}

#[test]
fn nothing_waits_for_a_lost_agent_or_without_such_volumes() {
    for id in [ID, "/plain"] {
        let (mut world, mut states) = (cluster(id, 1), [Active; 2]);
        let home = crash(&mut world, id, 100);
        world.run_for(Duration::from_secs(5));
        if id == ID {
            states[home] = Unreachable;
            world.list_agents(&states);
        }
        world.run_for(Duration::from_secs(15));
        assert_eq!(world.counts(id)[1 - home], 1, "{id}");
    }
}
