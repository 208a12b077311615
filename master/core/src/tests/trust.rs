//! Certificates, and the cluster's version.

use std::time::Duration;

use bytes::Bytes;
use meros_proto::cluster_version::ClusterVersion;
use meros_proto::ids::{AgentId, ClusterId};
use meros_proto::time::Timestamp;

use crate::registry::ops::{
    AgentAdmitted, AgentBound, AgentGone, AgentUnreachable, ClusterCreated,
};
use crate::registry::{JoinSecrets, Op, Secret, State, Trust, VERSION};
use crate::testing::{Cluster, agent_spec, config};
use crate::{AgentSpec, Answer, Config, Input, ReplyTo, TrustOrder};

fn order(cluster: &mut Cluster, order: TrustOrder) -> Result<(), String> {
    let reply = ReplyTo(cluster.number());
    let seen = cluster.input(Input::OrderTrust { reply, order });
    match seen.answer(reply).expect("an order is answered") {
        Answer::Done => Ok(()),
        Answer::Refused(refusal) => Err(refusal.to_string()),
        other => panic!("{other:?}"),
    }
}

#[test]
fn the_authority_and_its_secrets_survive_a_restart() {
    let secrets = |text: &'static [u8]| {
        let secret = Secret(Bytes::from_static(text));
        JoinSecrets { master: secret.clone(), agent: secret }
    };
    let key = Secret(Bytes::from_static(b"key"));
    let certificate = Bytes::from_static(b"first");
    let trust = Trust { certificate, key: key.clone(), secrets: secrets(b"old"), former: None };
    let mut cluster = Cluster::new();
    assert_eq!(order(&mut cluster, TrustOrder::Establish(trust)), Ok(()));
    let renew = TrustOrder::Renew {
        certificate: Bytes::from_static(b"second"),
        key,
        bridge: Bytes::new(),
        good_for: Duration::from_secs(7),
    };
    assert_eq!(order(&mut cluster, renew), Ok(()));
    assert_eq!(order(&mut cluster, TrustOrder::ChangeSecrets(secrets(b"new"))), Ok(()));
    cluster.restart();
    let known = cluster.master.registry.state().trust().expect("it survives the master");
    assert_eq!(known.secrets, secrets(b"new"));
    assert_eq!(known.certificate, "second");
    let former = known.former.as_ref().expect("it survives the master, too");
    assert_eq!(former.certificate, "first");
    assert_eq!(former.until, cluster.now.wall + Duration::from_secs(7));
}

fn version(cluster: &Cluster) -> Option<u32> {
    State::fold(&cluster.log).expect("the log of a master").cluster().map(|it| it.version)
}

#[test]
fn an_upgrade_is_finalized_only_when_all_masters_are_known_to_be_upgraded() {
    let finalize = |cluster: &mut Cluster| {
        let reply = ReplyTo(cluster.number());
        let seen = cluster.input(Input::FinalizeUpgrade { reply });
        matches!(seen.answer(reply), Some(Answer::Done))
    };
    let mut cluster = Cluster::with(Config { masters_support: 0, ..config() }, Vec::new());
    assert!(!finalize(&mut cluster));
    cluster.input(Input::MastersSupport { version: VERSION });
    assert_eq!(version(&cluster), Some(ClusterVersion::OLDEST.0));
    assert!(finalize(&mut cluster) && finalize(&mut cluster));
    assert_eq!(version(&cluster), Some(VERSION));

    let mut new = Cluster::with(config(), Vec::new());
    new.input(Input::MastersSupport { version: VERSION });
    assert_eq!(version(&new), Some(VERSION));
}

#[test]
fn a_cluster_of_an_old_version_is_raised_before_its_first_agent_is_bound() {
    for old in 1..ClusterVersion::OLDEST.0 {
        let id = ClusterId::parse("old").expect("a valid id");
        let created = ClusterCreated { id, version: old, created: Timestamp::default() };
        let silent_masters = Config { masters_support: 0, ..config() };
        let mut cluster = Cluster::with(silent_masters, vec![created.into()]);
        let spec = AgentSpec { holder: Some("h".to_owned()), ..agent_spec("cpus:1") };
        let (agent, _) = cluster.register(None, spec, Vec::new(), Vec::new());
        assert_eq!(version(&cluster), Some(ClusterVersion::OLDEST.0), "{old}");
        let state = State::fold(&cluster.log).expect("the log of a master");
        assert_eq!(state.holders().of(&agent.id), Some("h"), "{old}");
        assert!(state.location(&agent.id).is_some(), "{old}");
    }
}

#[test]
fn an_agent_that_leaves_loses_its_certificate_once_the_upgrade_is_finalized() {
    for (version, is_revoked) in [(ClusterVersion::OLDEST.0, false), (VERSION, true)] {
        let mut cluster =
            Cluster::with(Config { masters_support: version, ..config() }, Vec::new());
        let spec = AgentSpec { holder: Some("h".to_owned()), ..agent_spec("cpus:1") };
        let (agent, _) = cluster.register(None, spec, Vec::new(), Vec::new());
        cluster.input(Input::AgentUnregister { link: agent.link, reason: "leaves".to_owned() });
        let state = State::fold(&cluster.log).expect("the log of a master");
        assert_eq!(state.holders().revoked().contains_key("h"), is_revoked, "{version}");
        assert!(state.admitted().is_empty() && !state.is_gone(&agent.id));
    }
}

#[test]
fn a_certificate_is_revoked_unless_its_host_goes_on_as_another_agent() {
    let (id, at) = (|text| AgentId::parse(text).expect("a valid id"), Timestamp::default());
    for (unreachable, gone, is_revoked) in
        [("old", "new", true), ("new", "old", false), ("new", "new", false)]
    {
        let mut ops: Vec<Op> = Vec::new();
        for agent in ["old", "new"] {
            ops.push(AgentAdmitted { agent: id(agent), info: Bytes::new() }.into());
            ops.push(AgentBound { agent: id(agent), holder: "h".to_owned() }.into());
        }
        ops.push(AgentUnreachable { agent: id(unreachable), since: at }.into());
        ops.push(AgentGone { agent: id(gone), at }.into());
        let state = State::fold(&ops).expect("they are valid");
        assert_eq!(state.holders().revoked().contains_key("h"), is_revoked, "{unreachable} {gone}");
    }
}
