//! UPDATE_FRAMEWORK, and the effect of constraints and regions on offers.

use std::time::Duration;

use meros_proto::v1;
use meros_proto::v1::framework_info::capability::Type;

use crate::constraints::tests::message;
use crate::testing::{
    Cluster, Effects, Scheduler, agent_spec, config, decline, framework_info, refuse, role,
};
use crate::{
    AgentMessage, AgentSpec, Answer, Call, Config, FaultDomain, FrameworkSpec, Input,
    PatternLimits, Refusal, ReplyTo, SchedulerCall,
};

fn in_roles(roles: &[&str]) -> v1::FrameworkInfo {
    v1::FrameworkInfo {
        roles: roles.iter().map(|&role| role.to_owned()).collect(),
        ..framework_info(&[Type::MultiRole])
    }
}

fn spec(info: &v1::FrameworkInfo, suppressed: &[&str]) -> FrameworkSpec {
    let suppressed: Vec<_> = suppressed.iter().map(|&role| role.to_owned()).collect();
    FrameworkSpec::from_proto(info, &suppressed).expect("a framework of a test")
}

/// The framework with a constraint: it wants offers for `role` only from hosts that match `regex`.
fn constrained(spec: FrameworkSpec, role: &str, regex: &str) -> FrameworkSpec {
    let json = format!(
        r#"{{"role_constraints":{{"{role}":{{"groups":[{{"attribute_constraints":[{{
            "selector":{{"pseudoattribute_type":"HOSTNAME"}},
            "predicate":{{"text_matches":{{"regex":"{regex}"}}}}}}]}}]}}}}}}"#
    );
    spec.constrained(Some(&message(&json)), PatternLimits::default()).expect("they are valid")
}

fn host(name: &str) -> AgentSpec {
    AgentSpec { hostname: name.into(), ..agent_spec("cpus:4;mem:1024") }
}

impl Cluster {
    #[track_caller]
    fn update_framework(
        &mut self,
        scheduler: &Scheduler,
        framework: Result<FrameworkSpec, Refusal>,
    ) -> (Answer, Effects) {
        let reply = ReplyTo(self.number());
        let seen = self.input(Input::Call(Box::new(Call {
            caller: Default::default(),
            reply: Some(reply),
            framework: scheduler.id.clone(),
            stream_id: Some(scheduler.stream_id.to_string()),
            call: SchedulerCall::UpdateFramework { framework: framework.map(Box::new) },
        })));
        (seen.answer(reply).expect("every call is answered"), seen)
    }
}

#[test]
fn offers_and_refusals_end_when_a_framework_leaves_the_role() {
    let mut cluster = Cluster::new();
    let (scheduler, _) = cluster.subscribe(spec(&in_roles(&["a"]), &[]));
    cluster.agent("cpus:4;mem:1024");
    let (_, seen) = cluster.agent("cpus:4;mem:1024");
    let declined = seen.offer();
    cluster.call(&scheduler, decline(&[declined], refuse(3_600.0)));
    let (answer, seen) = cluster.update_framework(&scheduler, Ok(spec(&in_roles(&["b"]), &[])));
    assert!(matches!(answer, Answer::Done), "{answer:?}");
    assert_eq!(seen.rescinded().len(), 1, "the offer to the role that was left");
    let offers = seen.offers();
    assert_eq!(offers.len(), 2);
    assert!(offers.iter().all(|offer| offer.role == role("b")));
    // When the framework has the first role again, its earlier refusals are cleared.
    let (_, seen) = cluster.update_framework(&scheduler, Ok(spec(&in_roles(&["a"]), &[])));
    assert_eq!((seen.rescinded().len(), seen.offers().len()), (2, 2));
    // Without roles, the framework stays subscribed but gets no offers.
    let (_, seen) = cluster.update_framework(&scheduler, Ok(spec(&in_roles(&[]), &[])));
    assert_eq!((seen.rescinded().len(), seen.offers().len()), (2, 0));
    assert!(cluster.view().frameworks[0].connected);
}

#[test]
fn an_unsuppressed_role_is_revived() {
    let mut cluster = Cluster::new();
    let info = in_roles(&["a"]);
    let (scheduler, _) = cluster.subscribe(spec(&info, &[]));
    let (_, seen) = cluster.agent("cpus:4;mem:1024");
    cluster.update_framework(&scheduler, Ok(spec(&info, &["a"])));
    let seen = cluster.call(&scheduler, decline(&seen.offers(), refuse(3_600.0)));
    assert!(seen.offers().is_empty());
    assert!(cluster.agent("cpus:1;mem:64").1.offers().is_empty(), "it is suppressed");
    let (_, seen) = cluster.update_framework(&scheduler, Ok(spec(&info, &[])));
    assert_eq!(seen.offers().len(), 2, "what was refused too");
}

#[test]
fn a_scheduler_whose_user_was_ignored_can_update_its_framework() {
    let mut cluster = Cluster::new();
    let (first, _) = cluster.subscribe(spec(&framework_info(&[]), &[]));
    let user = cluster.view().frameworks[0].spec.user.clone();
    let of = |user: &str, name: &str| {
        let info = v1::FrameworkInfo {
            user: Some(user.to_owned()),
            name: Some(name.to_owned()),
            ..framework_info(&[])
        };
        spec(&info, &[])
    };
    let (second, _) = cluster.resubscribe(&first.id, of("standby", "before"));
    let (answer, _) = cluster.update_framework(&second, Ok(of("eve", "refused")));
    assert!(matches!(answer, Answer::Refused(_)), "{answer:?}");
    cluster.update_framework(&second, Ok(of("standby", "after")));
    let now = cluster.view().frameworks[0].spec.clone();
    assert_eq!((&*now.name, &now.user), ("after", &user));
}

#[test]
fn updates_of_fixed_fields_are_refused() {
    let mut cluster = Cluster::new();
    let (scheduler, agent) = cluster.running(spec(&framework_info(&[]), &[]));
    let before = cluster.view().frameworks[0].spec.clone();
    let changed = |change: fn(&mut v1::FrameworkInfo)| {
        let mut info = framework_info(&[]);
        info.name = Some("renamed".to_owned());
        change(&mut info);
        Ok(spec(&info, &[]))
    };
    for (framework, status, text) in [
        (changed(|info| info.user = Some("eve".to_owned())), 400, "FrameworkInfo.user"),
        (changed(|info| info.principal = Some("eve".to_owned())), 400, "FrameworkInfo.principal"),
        (changed(|info| info.checkpoint = Some(false)), 400, "FrameworkInfo.checkpoint"),
        (Err(Refusal::Invalid("no such role".to_owned())), 400, "no such role"),
        (Err(Refusal::Forbidden("not your role".to_owned())), 403, "not your role"),
    ] {
        let (answer, seen) = cluster.update_framework(&scheduler, framework);
        let Answer::Refused(refusal) = answer else { panic!("{text}: {answer:?}") };
        assert_eq!(refusal.status(), status, "{refusal}");
        assert!(refusal.to_string().contains(text), "{refusal} should name {text}");
        assert!(seen.to_agent(agent.link).is_empty());
        assert_eq!(*cluster.view().frameworks[0].spec, *before);
    }
    let (_, seen) = cluster.update_framework(&scheduler, changed(|_| {}));
    assert!(matches!(
        seen.to_agent(agent.link).as_slice(),
        [AgentMessage::UpdateFramework { framework, .. }] if *framework == scheduler.id
    ));
    assert_eq!(&*cluster.view().frameworks[0].spec.name, "renamed");
    // An unchanged FrameworkInfo isn't sent to agents.
    let (_, seen) = cluster.update_framework(&scheduler, changed(|_| {}));
    assert!(seen.to_agent(agent.link).is_empty());
}

#[test]
fn only_agents_that_the_constraints_allow_are_offered_until_they_change() {
    let mut cluster = Cluster::new();
    for name in ["a1", "a2", "b1"] {
        cluster.register(None, host(name), Vec::new(), Vec::new());
    }
    let info = in_roles(&["web", "ops"]);
    let hosts = |seen: &Effects| {
        let name = |offer: &std::sync::Arc<crate::Offer>| offer.agent_spec.hostname.to_string();
        let mut hosts: Vec<_> = seen.offers().iter().map(name).collect();
        hosts.sort();
        hosts
    };
    let first = constrained(spec(&info, &["ops"]), "web", "a.*");
    let (scheduler, seen) = cluster.subscribe(first);
    assert_eq!(hosts(&seen), ["a1", "a2"]);
    let (_, seen) = cluster.register(None, host("a3"), Vec::new(), Vec::new());
    assert_eq!(hosts(&seen), ["a3"]);
    assert!(cluster.register(None, host("b2"), Vec::new(), Vec::new()).1.offers().is_empty());
    let wider = constrained(spec(&info, &["ops"]), "web", ".*1");
    let (_, seen) = cluster.update_framework(&scheduler, Ok(wider));
    assert_eq!(hosts(&seen), ["b1"]);
    assert!(seen.rescinded().is_empty(), "offers that are out stay");
    // Empty constraints replace earlier ones too.
    let (_, seen) = cluster.update_framework(&scheduler, Ok(spec(&info, &["ops"])));
    assert_eq!(hosts(&seen), ["b2"]);
    // The constraints of one role don't apply to others.
    let (_, seen) =
        cluster.update_framework(&scheduler, Ok(constrained(spec(&info, &[]), "web", "x")));
    assert!(seen.offers().is_empty(), "all is offered");
    let (_, seen) = cluster.register(None, host("c"), Vec::new(), Vec::new());
    assert_eq!(seen.offer().role, role("ops"));
}

#[test]
fn constraints_are_checked_again_when_a_reregistered_agent_has_changed() {
    let mut cluster = Cluster::new();
    let (agent, _) = cluster.register(None, host("b"), Vec::new(), Vec::new());
    let (_, seen) = cluster.subscribe(constrained(spec(&in_roles(&["web"]), &[]), "web", "a"));
    assert!(seen.offers().is_empty());
    let (_, seen) = cluster.register(Some(&agent.id), host("a"), Vec::new(), Vec::new());
    assert_eq!(seen.offers().len(), 1);
}

#[test]
fn agents_in_other_regions_are_only_offered_to_region_aware_frameworks() {
    let domain = |region: &str| Some(FaultDomain { region: region.into(), zone: "z".into() });
    for (of_master, of_agent, aware, offered) in [
        ("eu", domain("eu"), false, true),
        ("eu", domain("us"), false, false),
        ("eu", domain("us"), true, true),
        ("eu", None, false, true),
    ] {
        let mut cluster =
            Cluster::with(Config { domain: domain(of_master), ..config() }, Vec::new());
        let capabilities: &[Type] = if aware { &[Type::RegionAware] } else { &[] };
        cluster.subscribe(spec(&framework_info(capabilities), &[]));
        let spec = AgentSpec { domain: of_agent.clone(), ..host("a") };
        let (_, seen) = cluster.register(None, spec, Vec::new(), Vec::new());
        assert_eq!(seen.offers().len(), usize::from(offered), "{of_agent:?}, aware: {aware}");
    }
}

#[test]
fn an_agent_whose_domain_does_not_match_the_masters_is_refused() {
    let domain = Some(FaultDomain { region: "eu".into(), zone: "z".into() });
    for (of_master, required, of_agent, reason) in [
        (None, false, domain.clone(), "the master has none"),
        (domain, true, None, "it has no fault domain"),
    ] {
        let config = Config { domain: of_master, require_agent_domain: required, ..config() };
        let mut cluster = Cluster::with(config, Vec::new());
        let link = crate::LinkRef(cluster.number());
        let seen = cluster.input(Input::AgentRegister(Box::new(crate::AgentRegister {
            caller: Default::default(),
            link,
            agent_id: None,
            spec: AgentSpec { domain: of_agent, ..host("a") },
            boot_id: String::new(),
            incarnation: String::new(),
            tasks: Vec::new(),
            frameworks: Vec::new(),
            operations: Vec::new(),
            executors: Vec::new(),
        })));
        let [AgentMessage::Refused { reason: told, fatal: false }] = &*seen.to_agent(link) else {
            panic!("{reason}: {seen:?}");
        };
        assert!(told.contains(reason), "{told}");
    }
    assert_eq!(config().domain, None);
    assert!(Cluster::new().wait(Duration::from_secs(1)).offers().is_empty());
}

#[test]
fn agents_hear_of_a_returning_framework_if_it_has_missed_an_update() {
    for has_missed in [false, true] {
        let mut cluster = Cluster::new();
        let (scheduler, agent) = cluster.running(crate::testing::aware());
        cluster.input(Input::StreamClosed { stream: scheduler.stream });
        if has_missed {
            cluster.update(&agent, &scheduler.id, "t", v1::TaskState::TaskFailed);
        }
        let (_, seen) = cluster.resubscribe(&scheduler.id, crate::testing::aware());
        let is_told =
            matches!(seen.to_agent(agent.link)[..], [AgentMessage::UpdateFramework { .. }]);
        assert_eq!(is_told, has_missed);
    }
}
