//! Instances go only to agents whose runtimes can run them.

use std::sync::Arc;
use std::time::Duration;

use meros_marathon_core::apps::{Container, Docker, Engine};
use meros_marathon_core::offers::blockers::Blocker;
use meros_placement::{Agent, Runtimes};
use meros_service_core::AgentState;

use crate::agent_feed::snapshot;
use crate::world::{World, app};

/// Lists the agents, each with these features.
pub(crate) fn announce(world: &mut World, features: [&str; 3]) {
    let agents = world.master.described().into_iter().zip(features).map(|(agent, features)| {
        let features = Vec::from_iter(features.split_whitespace().map(str::to_owned));
        (Agent { runtimes: Runtimes::parse(&features).map(Arc::new), ..agent }, AgentState::Active)
    });
    world.batch(vec![snapshot(agents)]);
}

#[test]
fn an_app_waits_for_an_agent_that_can_run_it_or_has_said_nothing() {
    for (global, able) in [(false, "commands docker"), (false, ""), (true, "docker")] {
        let (mut world, plain) = (World::new(1, 3), "commands images");
        announce(&mut world, [plain; 3]);
        let mut spec = app("/a", if global { 1 } else { 2 });
        let docker = Docker {
            image: "a".into(),
            force_pull: false,
            privileged: true,
            parameters: Vec::new(),
        };
        spec.container = Some(Container { engine: Engine::Docker(docker), ..Container::plain() });
        spec.global = global;
        world.put(spec).unwrap();
        world.run_for(Duration::from_secs(300));
        assert!(world.running("/a").is_empty());
        if !global {
            let why = "a privileged container needs a Docker daemon".to_owned();
            assert_eq!(
                world.blockers("/a"),
                [Blocker::Unsupported { why, agents: 3, is_final: true }]
            );
        }
        announce(&mut world, [plain, able, plain]);
        world.run_for(Duration::from_secs(20));
        let hosts =
            Vec::from_iter(world.running("/a").iter().map(|it| it.agent().unwrap().id.clone()));
        assert_eq!(hosts, vec![world.master.described()[1].id.clone(); if global { 1 } else { 2 }]);
    }
}
