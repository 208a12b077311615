//! Namespaces: their quotas, and what ACCEPT lets through in their roles.

use meros_namespaces::{CONFINES, Limit, MAPS_ROOT, Namespace, Rules, is_confined};
use meros_proto::caller::Caller;
use meros_proto::v1;
use meros_proto::wire::{self, Encoding};

use crate::namespaces::Namespaces;
use crate::testing::{Cluster, accept, agent_spec, launch, role, scalar, spec_in};
use crate::{Answer, Filters, Input, LaunchTask, Operation, QuotaOrder, ReplyTo};

fn shop(cpus: Option<f64>) -> Vec<(String, Option<Rules>)> {
    let quota = cpus.map(|it| ("cpus".to_owned(), it)).into_iter().collect();
    let spec = Namespace { quota, ..Namespace::default() };
    vec![("shop".to_owned(), Some(Rules { name: "shop".to_owned(), spec }))]
}

fn command(agent: &str) -> v1::TaskInfo {
    v1::TaskInfo {
        name: Some("t".into()),
        task_id: Some(v1::TaskId { value: Some("t".into()) }),
        agent_id: Some(v1::AgentId { value: Some(agent.into()) }),
        resources: vec![scalar("cpus", 1.0), scalar("mem", 64.0)],
        command: Some(v1::CommandInfo { value: Some("true".into()), ..Default::default() }),
        ..Default::default()
    }
}

#[test]
fn a_namespace_sets_the_quota_of_its_roles_until_it_is_removed() {
    let mut cluster = Cluster::new();
    cluster.agent("cpus:4;mem:1024");
    cluster.input(Input::Namespaces(shop(Some(1.5))));
    let offer = cluster.subscribe(spec_in("shop/below")).1.offer();
    assert_eq!(offer.resources.cpus().as_f64(), 1.5);

    let (reply, order) = (ReplyTo(cluster.number()), QuotaOrder::Remove { role: role("shop") });
    let seen = cluster.input(Input::OrderQuota { caller: Caller::default(), reply, order });
    assert!(matches!(seen.answer(reply), Some(Answer::Refused(it)) if it.status() == 409));
    cluster.input(Input::Namespaces(vec![("shop".to_owned(), None)]));
    assert!(cluster.view().roles.iter().all(|it| it.quota.is_none()));
}

#[test]
fn the_role_of_the_offer_decides_whether_a_task_is_judged() {
    for (name, is_refused) in [("shop", true), ("shop/below", true), ("shopping", false)] {
        let mut cluster = Cluster::new();
        cluster.input(Input::Namespaces(shop(None)));
        let (agent, _) = cluster.agent("cpus:4;mem:1024");
        let (scheduler, seen) = cluster.subscribe(spec_in(name));
        let operations = vec![launch(vec![LaunchTask::from_proto(&command(agent.id.as_str()))])];
        let seen =
            cluster.call(&scheduler, accept(&[seen.offer()], operations, Filters::default()));
        assert_eq!(seen.to_agent(agent.link).is_empty(), is_refused, "{name}");
        assert!(!is_refused || seen.made().message.contains("without an image"), "{name}");
    }
}

#[test]
fn a_confined_task_goes_only_to_an_agent_that_can_confine_it() {
    let image = Some(v1::Image::of_docker("nginx", false));
    let container = |network: &str| v1::ContainerInfo {
        r#type: Some(v1::container_info::Type::Mesos.into()),
        mesos: Some(v1::container_info::MesosInfo { image: image.clone() }),
        network_infos: vec![v1::NetworkInfo { name: Some(network.into()), ..Default::default() }],
        ..Default::default()
    };
    let mut namespaces = Namespaces::default();
    namespaces.change(shop(None), &Default::default());
    for (network, runtimes, expected) in [
        ("mesos-bridge", &[CONFINES, MAPS_ROOT][..], Ok(true)),
        ("mesos-bridge", &[CONFINES, "docker"], Err("--userns-remap")),
        ("mesos-bridge", &[], Err("that switches users")),
        ("blue", &[CONFINES, MAPS_ROOT, "networks=blue"], Err("--cluster-network")),
        ("blue", &[CONFINES, MAPS_ROOT, meros_namespaces::CLUSTER_NETWORK], Ok(true)),
    ] {
        let info = v1::TaskInfo { container: Some(container(network).into()), ..command("a") };
        let mut agent = agent_spec("cpus:1");
        agent.runtimes = runtimes.iter().map(|it| (*it).to_owned()).collect();
        let mut operations = [launch(vec![LaunchTask::from_proto(&info)])];
        namespaces.admit(&role("shop"), ("marathon", &agent), &mut operations);
        let [Operation::Launch { tasks, .. }] = &operations else { panic!("it is a launch") };
        match (&tasks[0].spec, expected) {
            (Ok(spec), Ok(marked)) => {
                let sent = wire::decode(Encoding::Protobuf, &spec.raw).expect("it is complete");
                assert_eq!(is_confined(&sent), marked);
            }
            (Err(why), Err(part)) => assert!(why.contains(part), "{why}"),
            (found, _) => panic!("{runtimes:?}: {found:?}"),
        }
    }
}

#[test]
fn a_member_has_a_limited_number_of_frameworks_and_cannot_take_anothers_id() {
    let mut cluster = Cluster::new();
    let mut namespaces = shop(None);
    namespaces[0].1.as_mut().unwrap().spec.limits.insert(Limit::Frameworks, 1);
    cluster.input(Input::Namespaces(namespaces));
    for (id, expected) in [
        (Some("cluster-0000"), "not one of the namespace shop"),
        (None, "0.shop"),
        (None, "the limit frameworks:1"),
    ] {
        let stream = crate::StreamRef(cluster.number());
        let claims = [("grants".to_owned(), "framework:shop".to_owned())].into();
        let seen = cluster.input(Input::Subscribe(Box::new(crate::Subscribe {
            caller: Caller { principal: Some("shop/ann".into()), claims, peer: None },
            may_claim: false,
            stream,
            stream_id: meros_proto::ids::StreamId::parse("stream").unwrap(),
            attempt: None,
            framework_id: id.map(|it| meros_proto::ids::FrameworkId::parse(it).unwrap()),
            framework: Ok(crate::FrameworkSpec { name: "spark.shop".into(), ..spec_in("shop") }),
        })));
        assert!(format!("{seen:?}").contains(expected), "{seen:?}");
    }
}

#[test]
fn only_a_namespaces_own_framework_has_a_limit_of_tasks() {
    let mut namespaces = Namespaces::default();
    namespaces.change(shop(None), &Default::default());
    for (framework, expected) in [("spark.shop", [true, false]), ("marathon", [true, true])] {
        let task = || LaunchTask::from_proto(&command("a"));
        let mut operations = [launch(vec![task(), task()])];
        namespaces.limit_tasks((framework, 9_999), &mut operations);
        let [Operation::Launch { tasks, .. }] = &operations else { panic!("it is a launch") };
        assert_eq!(Vec::from_iter(tasks.iter().map(|it| it.spec.is_ok())), expected);
    }
}

#[test]
fn a_namespace_takes_only_its_share_of_an_agents_ports() {
    use meros_namespaces::Privilege;
    use meros_proto::resources::{ReservationFormat, Resources};

    let mut cluster = Cluster::new();
    let mut namespaces = shop(None);
    let spec = &mut namespaces[0].1.as_mut().unwrap().spec;
    (spec.limits, spec.privileges) = ([(Limit::HostPorts, 4)].into(), [Privilege::Host].into());
    cluster.input(Input::Namespaces(namespaces));
    let (agent, _) = cluster.agent("cpus:4;mem:1024;ports:[1-10];ports(shop):[11-11]");
    let (scheduler, seen) = cluster.subscribe(spec_in("shop"));
    let task = |(id, ports): (&str, &str)| {
        let mut info = command(agent.id.as_str());
        info.task_id = Some(v1::TaskId { value: Some(id.into()) });
        info.resources.extend(
            Resources::parse(ports, &role("*")).unwrap().to_protos(ReservationFormat::Refined),
        );
        LaunchTask::from_proto(&info)
    };
    let tasks = [("a", "ports:[1-2]"), ("b", "ports:[3-4]"), ("c", "ports:[5-5]")].map(task);
    let seen = cluster
        .call(&scheduler, accept(&[seen.offer()], vec![launch(tasks.into())], Filters::default()));
    assert_eq!(seen.to_agent(agent.link).len(), 2);
    assert!(seen.made().message.contains("host-ports:4, and this would make 5"));
}
