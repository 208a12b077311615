use meros_networks::prefix_of;
use meros_proto::networks::{Assignment, Network, Rule, Selector, Update};

use super::*;

fn at(number: u8) -> Ipv4Addr {
    [10, 0, 0, number].into()
}

/// The networks are those of `namespace`, and the first name is that of the app.
fn member(number: u8, namespace: &str, networks: &str, names: &str) -> Member {
    let names = Vec::from_iter(names.split(' ').map(str::to_owned));
    Member {
        address: at(number).into(),
        namespace: namespace.to_owned(),
        networks: networks.split(' ').map(|it| format!("{namespace}/{it}")).collect(),
        app: names[0].rsplit('.').flat_map(|it| ["/", it]).collect(),
        names,
        ready: true,
        ..Member::default()
    }
}

/// Networks called `closed` are internal. Each rule leads from a network to a network.
fn cluster(members: &[Member], rules: &[(&str, &str)]) -> (View, Index) {
    let selector =
        |name: &str| Some(Selector { networks: vec![name.into()], ..Selector::default() });
    let rule = |(from, to): &(&str, &str)| Rule {
        name: format!("{from}{to}"),
        from: selector(from),
        to: selector(to),
        ..Rule::default()
    };
    let network =
        |name: &String| Network { name: name.clone(), internal: name.ends_with("closed") };
    let pools = vec![prefix_of("10.0.0.0/24".parse().unwrap())];
    let update = Update {
        assignment: Some(Assignment { subnets: pools.clone(), pools, ..Assignment::default() }),
        networks: members.iter().flat_map(|it| &it.networks).map(network).collect(),
        rules: rules.iter().map(rule).collect(),
        ..Update::default()
    };
    let (mut view, mut index, mut changes) = (View::default(), Index::default(), Vec::new());
    view.apply(update, &mut changes);
    members.iter().for_each(|it| view.put_own(it.clone(), &mut changes));
    index.apply(&view, &changes);
    (view, index)
}

/// `~` stands for Marathon's part of the zone. No addresses: the name is left to others.
#[track_caller]
fn check(index: &Index, cases: &[(u8, &str, &[u8])]) {
    for (client, name, expected) in cases {
        let name = format!("{}.", name.replace('~', ".marathon.meros.internal"));
        let found = index.client(at(*client)).unwrap().find(&name).map(|it| it.addresses);
        let expected = BTreeSet::from_iter(expected.iter().map(|it| IpAddr::from(at(*it))));
        assert_eq!(found, Some(expected).filter(|it| !it.is_empty()), "{name} for {client}");
    }
}

#[test]
fn a_member_finds_the_names_in_its_networks_and_no_others() {
    let members = [
        member(2, "default", "front", "web.shop"),
        member(3, "default", "front back", "api.shop search.node.front sql.back"),
        Member { hostname: "zoo1".into(), ..member(4, "default", "back", "db.store") },
    ];
    let (_, index) = cluster(&members, &[]);
    check(
        &index,
        &[
            (2, "api", &[3]),
            (2, "api.shop", &[3]),
            (2, "api.shop~", &[3]),
            (2, "search.node", &[3]),
            (2, "search.node.front~", &[3]),
            (2, "tasks.api", &[3]),
            (2, "tasks.api.shop~", &[3]),
            (2, "search", &[]),
            (2, "sql", &[]),
            (4, "sql", &[3]),
            (3, "db~", &[4]),
            (3, "zoo1", &[4]),
            (3, "db.shop~", &[]),
            (2, "db", &[]),
            (2, "db.store~", &[]),
            (2, "zoo1", &[]),
            (2, "api.example", &[]),
        ],
    );
    let client = index.client(at(2)).unwrap();
    for (name, has_children) in
        [("", true), ("fw.", true), ("shop.fw.", true), ("store.fw.", false)]
    {
        assert_eq!(client.has_children(&format!("{name}{SERVICE_ZONE}")), has_children, "{name}");
    }
    let guesses = ["api.back.fw.meros.internal.", "db.back.fw.meros.internal."];
    assert_eq!(guesses.map(|it| client.finds_later(it)), [true, false]);
}

#[test]
fn groups_in_the_default_network_keep_their_short_names_apart() {
    let names = ["web.shop", "db.shop", "db.blog", "cache.blog", "db", "master.mesos"];
    let members =
        Vec::from_iter((2..).zip(names).map(|(n, it)| member(n, "default", "default", it)));
    check(
        &cluster(&members, &[]).1,
        &[
            (2, "db", &[3]),
            (2, "tasks.db", &[3]),
            (5, "db", &[4]),
            (2, "db~", &[6]),
            (2, "cache", &[]),
            (2, "cache~", &[]),
            (2, "cache.blog", &[5]),
            (2, "master.mesos", &[]),
        ],
    );
}

#[test]
fn a_job_of_a_namespace_has_the_names_that_an_app_would_have() {
    let job = Member { app: "shop.report".into(), ..member(3, "shop", "default", "shop.report") };
    let members = [member(2, "shop", "default", "web.shop"), job];
    check(&cluster(&members, &[]).1, &[(2, "report", &[3]), (2, "report.shop", &[3])]);
}

#[test]
fn in_a_shared_network_the_service_of_the_own_group_has_a_name_alone() {
    let names = ["web.shop", "db.shop db.edge", "db.blog db.edge", "proxy.gate"];
    let members = Vec::from_iter((2..).zip(names).map(|(n, it)| member(n, "default", "edge", it)));
    check(
        &cluster(&members, &[]).1,
        &[(2, "db.edge~", &[3]), (2, "tasks.db.edge~", &[3]), (5, "db.edge~", &[3, 4])],
    );
}

#[test]
fn a_rule_shows_names_one_way_and_another_namespace_only_those_that_it_owns() {
    let members = [
        member(2, "shop", "front", "web.shop"),
        member(3, "shop", "back", "db.shop"),
        Member {
            hostname: "pay.example".into(),
            ..member(4, "blog", "x", "cache.blog mq.shop blog")
        },
    ];
    let (_, index) = cluster(&members, &[("shop/front", "shop/back"), ("shop/front", "blog/x")]);
    check(
        &index,
        &[
            (2, "db", &[3]),
            (3, "web", &[]),
            (2, "cache.blog~", &[4]),
            (2, "cache.blog", &[]),
            (2, "cache~", &[]),
            (2, "blog~", &[]),
            (2, "mq.shop~", &[]),
            (2, "pay.example", &[]),
            (4, "web.shop~", &[]),
        ],
    );
}

#[test]
fn a_name_has_its_services_address_or_else_the_ready_members_or_else_all() {
    let db = |number, ready| Member { ready, ..member(number, "default", "a", "db") };
    let job = Member { app: "db".into(), ..db(5, true) };
    let web = member(2, "default", "a", "web");
    let (mut view, mut index) = cluster(&[web.clone(), db(3, false), db(4, false), job], &[]);
    check(&index, &[(2, "db", &[3, 4]), (3, "db", &[3, 4])]);
    let mut changes = Vec::new();
    view.put_own(db(4, true), &mut changes);
    index.apply(&view, &changes);
    check(&index, &[(2, "db", &[4]), (2, "tasks.db", &[3, 4])]);
    index.set_address(&Service::of(&db(3, true)), Some(at(100)));
    index.set_address(&Service::of(&web), Some(at(101)));
    check(
        &index,
        &[(2, "db", &[100]), (2, "tasks.db", &[3, 4]), (3, "web", &[101]), (2, "web", &[2])],
    );

    (2..=5).for_each(|it| view.remove_own(at(it), &mut changes));
    index.apply(&view, &changes);
    assert!(index.names.is_empty() && index.client(at(2)).is_none());
    assert!(index.is_for_members(at(2)) && !index.is_for_members(at(1)));
}

#[test]
fn a_reverse_lookup_gives_a_name_that_leads_back() {
    let members = [(2, "a", "web"), (3, "a", "db.shop"), (4, "b", "vault")];
    let members = members.map(|(number, network, name)| member(number, "default", network, name));
    let (_, mut index) = cluster(&members, &[]);
    index.set_address(&Service::of(&members[1]), Some(at(100)));
    index.set_address(&Service::of(&members[2]), Some(at(101)));
    let client = index.client(at(2)).unwrap();
    for (digits, expected) in [
        ("3.0.0.10", Some(Some("10-0-0-3.db.meros.internal."))),
        ("100.0.0.10", Some(Some("db.shop."))),
        ("4.0.0.10", Some(None)),
        ("101.0.0.10", Some(None)),
        ("1.2.0.192", None),
    ] {
        let found = client.find(&format!("{digits}.{REVERSE_ZONE}"));
        assert_eq!(found.as_ref().map(|it| it.pointer.as_deref()), expected, "{digits}");
    }
    check(
        &index,
        &[(2, "10-0-0-3.db.meros.internal", &[3]), (2, "10-0-0-4.vault.meros.internal", &[])],
    );
}

#[test]
fn the_endpoint_table_shows_members_in_reach_and_other_tasks_of_the_own_namespace() {
    use Sight::{Hidden, Plain};
    let members = [(2, "shop", "a"), (3, "shop", "closed"), (4, "default", "a")];
    let (_, index) = cluster(&members.map(|(n, namespace, it)| member(n, namespace, it, "x")), &[]);
    let task = |role: &str, address: &str| Endpoint {
        role: role.into(),
        container_addresses: vec![address.into()],
        host_local_network: true,
        ..Endpoint::default()
    };
    let other = |kind: endpoint::Kind, name: &str| Endpoint {
        kind: kind.into(),
        name: name.into(),
        ..Endpoint::default()
    };
    for (endpoint, expected) in [
        (task("shop", "10.0.0.2"), [Sight::Member(at(2)), Hidden, Hidden]),
        (task("shop", "10.0.0.9"), [Hidden; 3]),
        (task("shop/eu", "172.17.0.2"), [Plain, Hidden, Plain]),
        (task("blog", "172.17.0.2"), [Hidden, Hidden, Plain]),
        (other(endpoint::Kind::Master, "leader"), [Plain, Hidden, Plain]),
        (other(endpoint::Kind::Framework, "spark.blog"), [Hidden, Hidden, Plain]),
    ] {
        let seen = [2, 3, 4].map(|it| index.client(at(it)).unwrap().sight(&endpoint));
        assert_eq!(seen, expected, "{endpoint:?}");
    }
}

#[test]
fn an_own_name_leads_to_no_other_group_while_its_service_is_down() {
    let front =
        Member { own_names: vec!["app".into()], ..member(2, "default", "shared", "front.site") };
    let other = member(3, "default", "shared", "app.two app.shared api.shared");
    let (_, index) = cluster(&[front.clone(), other.clone()], &[]);
    for name in ["app.", "tasks.app.", "app.shared.marathon.meros.internal."] {
        assert!(index.client(at(2)).unwrap().find(name).unwrap().is_empty(), "{name}");
    }
    check(&index, &[(2, "app.two", &[3]), (2, "api", &[3])]);
    let own = member(4, "default", "shared", "app.site app.shared");
    check(&cluster(&[front, other, own], &[]).1, &[(2, "app", &[4]), (2, "app.shared~", &[4])]);
}
