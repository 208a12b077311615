//! Certificates and cluster versions while some masters run an earlier release.

use std::time::Duration;

use bytes::Bytes;
use meros_proto::cluster_version::ClusterVersion;
use meros_proto::ids::AgentId;
use meros_proto::time::Timestamp;

use crate::registry::ops::{AgentAdmitted, AgentBound, AgentGone, AgentUnreachable};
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
fn operations_unknown_to_older_masters_are_not_proposed() {
    let secrets = |text: &'static [u8]| {
        let secret = Secret(Bytes::from_static(text));
        JoinSecrets { master: secret.clone(), agent: secret }
    };
    let key = Secret(Bytes::from_static(b"key"));
    let certificate = Bytes::from_static(b"first");
    let trust = Trust { certificate, key: key.clone(), secrets: secrets(b"old"), former: None };
    let mut cluster = Cluster::with(Config { masters_support: 1, ..config() }, Vec::new());
    assert_eq!(
        order(&mut cluster, TrustOrder::Establish(trust.clone())),
        Err("operation 25 needs a cluster of version 2, this one is of 1".to_owned())
    );
    cluster.input(Input::MastersSupport { version: 2 });
    assert_eq!(order(&mut cluster, TrustOrder::Establish(trust)), Ok(()));
    let renew = TrustOrder::Renew {
        certificate: Bytes::from_static(b"second"),
        key,
        bridge: Bytes::new(),
        good_for: Duration::from_secs(7),
    };
    assert_eq!(
        order(&mut cluster, renew.clone()),
        Err("operation 27 needs a cluster of version 3, this one is of 2".to_owned())
    );
    cluster.input(Input::MastersSupport { version: VERSION + 1 });
    assert_eq!(order(&mut cluster, renew), Ok(()));
    assert_eq!(order(&mut cluster, TrustOrder::ChangeSecrets(secrets(b"new"))), Ok(()));
    cluster.restart();
    let version = cluster.master.registry.state().cluster().map(|cluster| cluster.version);
    assert_eq!(version, Some(ClusterVersion::LAST_AUTOMATIC.0));
    let known = cluster.master.registry.state().trust().expect("it survives the master");
    assert_eq!(known.secrets, secrets(b"new"));
    assert_eq!(known.certificate, "second");
    let former = known.former.as_ref().expect("it survives the master, too");
    assert_eq!(former.certificate, "first");
    assert_eq!(former.until, cluster.now.wall + Duration::from_secs(7));
}

#[test]
fn an_upgrade_is_finalized_only_on_request_and_with_all_masters_upgraded() {
    let version = |cluster: &Cluster| {
        State::fold(&cluster.log).expect("the log of a master").cluster().map(|it| it.version)
    };
    let finalize = |cluster: &mut Cluster| {
        let reply = ReplyTo(cluster.number());
        let seen = cluster.input(Input::FinalizeUpgrade { reply });
        matches!(seen.answer(reply), Some(Answer::Done))
    };
    let previous = ClusterVersion::LAST_AUTOMATIC.0;
    let mut cluster = Cluster::with(Config { masters_support: previous, ..config() }, Vec::new());
    assert!(!finalize(&mut cluster));
    cluster.input(Input::MastersSupport { version: VERSION });
    assert_eq!(version(&cluster), Some(previous));
    assert!(finalize(&mut cluster) && finalize(&mut cluster));
    assert_eq!(version(&cluster), Some(VERSION));

    let mut new = Cluster::with(config(), Vec::new());
    new.input(Input::MastersSupport { version: VERSION });
    assert_eq!(version(&new), Some(VERSION));
}

#[test]
fn agents_are_bound_to_their_certificates_once_all_masters_know_of_that() {
    let mut cluster = Cluster::with(Config { masters_support: 4, ..config() }, Vec::new());
    let spec = AgentSpec { holder: Some("h".to_owned()), ..agent_spec("cpus:1") };
    let (agent, _) = cluster.register(None, spec, Vec::new(), Vec::new());
    let state = |cluster: &Cluster| State::fold(&cluster.log).expect("the log of a master");
    assert_eq!(state(&cluster).holders().of(&agent.id), None);
    cluster.input(Input::MastersSupport { version: VERSION });
    assert_eq!(state(&cluster).holders().of(&agent.id), Some("h"));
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
