use clap::Parser;

use super::*;
use crate::setup::env_file;

const PACKAGE: &str = "MEROS_IP=127.0.0.1\nMEROS_HOSTNAME=127.0.0.1\nMEROS_MASTER=127.0.0.1:5050";

#[derive(Parser)]
struct Line {
    #[command(flatten)]
    options: Options,
}

type Host = BTreeMap<Role, Found>;

/// A host on which the roles `ran` have run with the settings `operators`.
fn host(operators: &str, ran: &[Role], has_certificate: bool) -> Host {
    let found = |role| Found {
        operators: env_file::parse(operators),
        own: None,
        ran_as: ran.contains(&role).then(|| "root".to_owned()),
        has_certificate: has_certificate && ran.contains(&role),
    };
    Role::ALL.into_iter().map(|role| (role, found(role))).collect()
}

/// The host after `line` has worked. That begins with `init`, or with the party of a token.
fn after(mut host: Host, line: &str) -> Result<Host, String> {
    let party = line.split(' ').next().filter(|it| *it != "init");
    let invitation =
        party.map(|party| format!("meros1.{}.{party}.secret@10.0.0.9:5050", "A".repeat(43)));
    let invitation: Option<Invitation> = invitation.map(|it| it.parse().expect("a token"));
    let request = Request {
        invitation: invitation.as_ref(),
        options: &Line::parse_from(line.split(' ')).options,
        route_address: [10, 0, 0, 1].into(),
        is_ready: host.values().any(|it| it.own.is_some()),
        change: None,
    };
    let mut all = plan(&request, &host).map_err(|it| it.to_string())?;
    let abilities = networks::Abilities {
        agent: host[&Role::Agent].operators.get("LACKS").map_or(Ok(()), |it| Err(it.to_owned())),
        wireguard: Ok("wireguard-go"),
        pool: Some(Ok("10.200.0.0/16".to_owned())),
    };
    networks::add(&request, &host, abilities, &mut all).map_err(|it| it.to_string())?;
    for (role, own) in all {
        let found = host.get_mut(&role).expect("all roles");
        (found.own, found.ran_as, found.has_certificate) = (Some(own), Some("meros".into()), true);
    }
    Ok(host)
}

fn setting(host: &Host, role: Role, name: &str) -> Option<String> {
    host[&role].operators.under(host[&role].own.as_ref()?).get(name).map(str::to_owned)
}

#[test]
fn the_token_and_the_past_choose_the_roles() {
    use Role::{Agent, Batch, Gateway, Marathon, Master};
    for (ran, line, roles) in [
        (&[][..], "init", &[Master, Agent, Marathon, Batch, Gateway][..]),
        (&[], "master --no-agent --no-gateway", &[Master, Marathon, Batch]),
        (&[], "agent", &[Agent]),
        (&[Master, Marathon], "init", &[Master, Marathon]),
        (&[Master], "init --gateway", &[Master, Gateway]),
        (&[Master], "init --no-tasks", &[Master, Agent]),
        (&[Marathon], "master", &[Marathon]),
        (&[Agent], "agent", &[Agent]),
    ] {
        let host = after(host(PACKAGE, ran, true), line).expect(line);
        let found = Vec::from_iter(Role::ALL.into_iter().filter(|it| host[it].own.is_some()));
        assert_eq!(found, roles, "{ran:?} {line}");
        for role in found {
            if role == Gateway {
                assert_eq!(setting(&host, role, "JOIN"), None);
            } else {
                assert_eq!(setting(&host, role, "ACCESS").as_deref(), Some("cluster"));
            }
            assert_eq!(setting(&host, role, "HOSTNAME").as_deref(), Some("10.0.0.1"));
        }
    }
}

#[test]
fn a_converted_role_keeps_its_ports_names_and_user() {
    let new = after(host("", &[], false), "init").expect("a new host");
    let old = after(host("MEROS_IP=10.0.0.7", &Role::ALL, false), "init").expect("an old one");
    for (role, name, in_new, in_old) in [
        (Role::Marathon, "PORT", Some("5052"), None),
        (Role::Batch, "MESOS_USER", Some("meros-task"), Some("root")),
        (Role::Agent, "HOSTNAME", Some("10.0.0.1"), None),
        (Role::Agent, "NODE_ROLE", Some("manager"), Some("manager")),
        (Role::Agent, "USERNS_TRUSTED_USERS", Some("meros-task,root"), None),
        (Role::Master, "IP", Some("0.0.0.0"), Some("10.0.0.7")),
        (Role::Batch, "MESOS_TASK_DISK", Some("0"), None),
        (Role::Master, "INIT", Some("true"), Some("true")),
    ] {
        assert_eq!(setting(&new, role, name).as_deref(), in_new, "{name}");
        assert_eq!(setting(&old, role, name).as_deref(), in_old, "{name}");
    }
}

#[test]
fn only_new_roles_get_networks_unless_they_are_asked_for() {
    let (new, old) = (host(PACKAGE, &[], false), host(PACKAGE, &Role::ALL, false));
    let (lacking, default) = (host("MEROS_LACKS=nft", &[], false), Some("10.200.0.0/16"));
    for (before, lines, pool, joins) in [
        (&new, "init", default, true),
        (&new, "init --no-agent", default, false),
        (&new, "init --no-agent;init --no-tasks;init --no-tasks", default, true),
        (&new, "init --network-pool 10.9.0.0/16", Some("10.9.0.0/16"), true),
        (&new, "init --no-networks;init", None, false),
        (&new, "init --advertise fd00::1", None, false),
        (&new, "master", None, true),
        (&new, "agent", None, true),
        (&new, "agent;agent --no-networks;agent", None, false),
        (&new, "agent --agent-flag cluster-network=", None, false),
        (&lacking, "init", None, false),
        (&lacking, "agent", None, false),
        (&old, "init", None, false),
        (&old, "init;init --network-pool 10.9.0.0/16", None, true),
        (&host(PACKAGE, &[Role::Agent], false), "agent", None, false),
    ] {
        let host = lines.split(';').try_fold(before.clone(), after).expect(lines);
        assert_eq!(setting(&host, Role::Master, "NETWORK_POOL").as_deref(), pool, "{lines}");
        assert_eq!(setting(&host, Role::Agent, "CLUSTER_NETWORK").is_some(), joins, "{lines}");
    }
    assert!(after(lacking, "init --network-pool 10.9.0.0/16").expect_err("no nft").contains("nft"));
}

#[test]
fn a_later_run_changes_only_what_it_names() {
    let line = "master --advertise 10.0.0.2 --tls-names a,b --agent-flag --attributes=rack:r1 --master-flag tls=prefer";
    let first = after(host(PACKAGE, &[], false), line).expect("valid");
    let own = |host: &Host| Vec::from_iter(host.values().map(|it| it.own.clone()));
    for again in [line, "master", "init"] {
        assert_eq!(own(&after(first.clone(), again).expect(again)), own(&first), "{again}");
    }
    let changed = after(first, "init --agent-flag attributes= --agent-flag no_dns").expect("valid");
    assert_eq!(setting(&changed, Role::Agent, "ATTRIBUTES"), None);
    assert_eq!(setting(&changed, Role::Agent, "NO_DNS").as_deref(), Some("true"));
    assert_eq!(setting(&changed, Role::Master, "TLS_NAMES").as_deref(), Some("a,b"));
}

#[test]
fn what_would_harm_the_host_or_have_no_effect_is_refused() {
    let new = host(PACKAGE, &[], false);
    let [server, agent] = ["init", "agent"].map(|line| after(new.clone(), line).expect(line));
    for (host, line, why) in [
        (&agent, "init", "belongs to a cluster already"),
        (&agent, "master", "is an agent"),
        (&server, "agent", "is a server"),
        (&server, "init --no-agent", "has an agent"),
        (&host(PACKAGE, &Role::ALL, false), "master", "the master of another cluster"),
        (&server, "init --no-gateway", "has a gateway"),
        (&server, "init --no-tasks", "may have tasks"),
        (&new, "agent --no-tasks", "needs a server"),
        (&new, "agent --gateway", "needs a server"),
        (&new, "agent --no-agent", "needs the token for servers"),
        (&new, "agent --tls-names a", "tls-names is for the master"),
        (&new, "init --network-pool 10.9.0.1/16", "begins at 10.9.0.0/16"),
        (&new, "agent --network-pool 10.9.0.0/16", "runs no master"),
        (&new, "init --agent-flag colour=red", "no such flag"),
        (&new, "init --master-flag port=high", "port: its value is invalid"),
        (&new, "init --master-flag access=files", "decide that"),
    ] {
        let refusal = after(host.clone(), line).expect_err(line);
        assert!(refusal.contains(why), "{line}: {refusal}");
    }
}

#[test]
fn the_command_of_a_boot_undoes_no_later_change_and_warns() {
    for (option, change) in [
        ("--no-agent", "--no-tasks"),
        ("--no-tasks", "--agent-flag resources="),
        ("--no-gateway", "--gateway"),
    ] {
        let boot = format!("init --foreground {option}");
        let first = after(host("", &[], false), &boot).expect(option);
        let changed = after(first, &format!("init {change}")).expect(change);
        let booted = after(changed.clone(), &boot).expect(option);
        assert!(Role::ALL.iter().all(|role| booted[role].own == changed[role].own), "{option}");
        let warnings = outdated_options(&Line::parse_from(boot.split(' ')).options, &changed);
        assert!(matches!(&warnings[..], [only] if only.starts_with(option)), "{warnings:?}");
    }
}
