//! Tests with the state that launchers of earlier releases left: see `tests/formats`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use super::*;

#[path = "../../../../tests/formats/samples.rs"]
mod samples;

use samples::Samples;

#[test]
fn the_state_of_a_launcher_of_any_release_is_read_completely() {
    for release in Samples::of_all_releases() {
        let bytes = fs::read(release.path("launcher-state")).expect("it is there");
        let state = State::decode(&bytes).expect("a state of ours");
        let tasks = release.expected["tasks"].as_object().expect("tasks by name");
        let container = |task: &str| tasks[task]["container"].as_str().expect("a name").to_owned();

        let found: BTreeMap<&str, &TaskState> =
            state.tasks.iter().map(|task| (&*task.name, task)).collect();
        for task in ["running", "writer", "stopping", "pod-a", "pod-b"] {
            let left = found[&*container(task)];
            assert!(matches!(left.stage, StageState::Running(main) if main.pid > 1), "{left:?}");
            assert!(!left.groups.is_empty() && !left.reports.is_empty(), "{left:?}");
            let marker = format!("/{}", container(task));
            assert!(left.marker.ends_with(marker.as_bytes()), "{left:?}");
        }
        // A grace of one hour, which has begun.
        let grace = found[&*container("stopping")].kill_ms.expect("it is being killed");
        assert!((3_500_000..3_600_000).contains(&grace), "{grace}");
        assert_eq!(found[&*container("running")].kill_ms, None);

        let ended: BTreeSet<&str> = state.ends.iter().map(|(name, _)| &**name).collect();
        assert_eq!(ended, BTreeSet::from([&*container("unheard")]));
        let Outcome::Exited { end, oom: false, .. } = &state.ends[0].1 else {
            panic!("{:?}", state.ends)
        };
        assert_eq!(*end, End::Exit(9));
        assert_eq!(state.queued, []);
    }
}

#[test]
fn a_state_of_format_2_has_two_pipes_for_each_running_task() {
    let sample = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/formats/0.3.0/launcher-state");
    let state = State::decode(&fs::read(sample).expect("it is there")).expect("a state of ours");
    assert!(state.tasks.len() >= 5, "{:?}", state.tasks);
    assert_eq!(BTreeSet::from_iter(&state.pipes).len(), 2 * state.tasks.len());
}
