//! The constructors that spare a runtime's tests the struct literals.

use meros_plugin_api::container_runtime::{
    ContainerLaunch, PersistentVolume, RuntimeHost, VolumeKind,
};
use meros_proto::ids::{AgentId, ContainerId, FrameworkId, TaskId};

#[test]
fn constructors_turn_on_nothing_that_a_later_release_has_added() {
    let launch = ContainerLaunch::new(
        ContainerId::parse("container").unwrap(),
        AgentId::parse("agent").unwrap(),
        FrameworkId::parse("framework").unwrap(),
        TaskId::parse("task").unwrap(),
        "/sandbox",
    );
    assert!(!launch.is_confined && launch.image_volumes.is_none() && launch.volumes.is_empty());
    assert!(RuntimeHost::new("agent", "/work").networks.is_none());
    let volume = PersistentVolume::new("/work/volumes/1", "data");
    assert_eq!((volume.kind, volume.read_only), (VolumeKind::Agent, false));
}
