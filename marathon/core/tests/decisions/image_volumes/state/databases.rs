//! Changes after which a database would miss its files are refused, wherever those are.

use super::*;

#[test]
fn no_new_mount_or_runtime_hides_a_database() {
    for name in ["/with-volume-postgres", "/with-volume-unnamed"] {
        let spec = with_image(name, "postgres", 1);
        let mut case = Case::new(spec.clone());
        case.refuse(with_host_path(spec.clone(), "/srv/db", POSTGRES_DATA));
        let mut built_in = spec.clone();
        built_in.container.as_mut().unwrap().engine = Engine::Mesos;
        case.refuse(built_in);
        case.apply(put(with_host_path(spec, "/srv/dumps", "/dumps")));
    }
}

#[test]
fn a_database_is_neither_hidden_nor_sent_elsewhere_wherever_its_files_are() {
    let in_image = with_image("/with-volume-postgres", "postgres:17", 1);
    let on_host =
        with_host_path(with_image("/on-host", "postgres:17", 1), "/srv/db", POSTGRES_DATA);
    for spec in [in_image.clone(), on_host] {
        let mut case = Case::new(spec.clone());
        let with_directory = |path: &str| with_directory(&spec, path);
        for next in [
            with_directory("/elsewhere"),
            with_directory(&format!("{POSTGRES_DATA}/below")),
            RunSpec { cmd: Some("postgres -D /elsewhere".into()), ..spec.clone() },
            with_host_path(with_directory("/new"), "/srv/new", "/new"),
        ] {
            let refusal = format!("{:?}", send(&mut case.world, &put(next), false));
            assert!(refusal.contains("Invalid"), "{}: {refusal}", spec.id);
        }
        let inner = with_host_path(spec.clone(), "/srv/log", &format!("{POSTGRES_DATA}/pg_wal"));
        assert!(spec.id == in_image.id || send(&mut case.world, &put(inner), false).is_err());
        case.apply(put(with_directory(POSTGRES_DATA)));
        case.apply(put(with_host_path(spec.clone(), "/srv/dumps", "/var/lib/postgresql/dumps")));
    }
    let mut case = Case::new(in_image);
    case.refuse(with_image("/with-volume-postgres", "postgres:18-alpine", 1));
    case.refuse(with_image("/with-volume-postgres", "postgres", 1));
    case.apply(put(with_image("/with-volume-postgres", "postgres:17.6", 1)));
    let mut pulled_long_ago = Case::new(with_image("/with-volume-postgres", "postgres", 1));
    pulled_long_ago.refuse(with_image("/with-volume-postgres", "postgres:18", 1));
}

#[test]
fn neither_another_image_nor_another_working_directory_starts_a_database_empty() {
    let on_host = |image, path| with_host_path(with_image("/on-host", image, 1), "/srv/db", path);
    let in_folder = |mut spec: RunSpec, folder: &str| {
        if let Engine::Docker(docker) = &mut spec.container.as_mut().unwrap().engine {
            docker.parameters.push(Parameter { key: "workdir".into(), value: folder.to_owned() });
        }
        spec
    };
    let (redis, old_postgres) =
        (on_host("redis:7", "/data"), on_host("postgres:17", POSTGRES_DATA));
    let new_postgres = on_host("postgres:18", "/var/lib/postgresql");
    for (old, new, is_accepted) in [
        (&redis, on_host("redis:8", "/data"), true),
        (&redis, on_host("valkey/valkey", "/data"), true),
        (&redis, on_host("example.com/own", "/data"), true),
        (&redis, on_host("bitnami/redis", "/bitnami/redis/data"), true),
        (&redis, in_folder(redis.clone(), "/data/"), true),
        (&redis, in_folder(on_host("redis:7", "/srv"), "/srv"), true),
        (&redis, on_host("redis:8", "/other"), false),
        (&redis, on_host("bitnami/redis", "/data"), false),
        (&redis, in_folder(redis.clone(), "/srv"), false),
        (&redis, in_folder(on_host("redis:8", "/data"), "/data/below"), false),
        (&old_postgres, in_folder(old_postgres.clone(), "/srv"), true),
        (&old_postgres, new_postgres.clone(), true),
        (&old_postgres, on_host("postgres:18", POSTGRES_DATA), false),
        (&old_postgres, on_host("bitnami/postgresql", POSTGRES_DATA), false),
        (
            &old_postgres,
            with_host_path(with_image("/on-host", "postgres:17", 1), "/srv/new", POSTGRES_DATA),
            false,
        ),
        (&new_postgres, with_directory(&new_postgres, "/var/lib/postgresql/18/docker"), true),
        (&new_postgres, with_directory(&new_postgres, "/var/lib/postgresql/17/docker"), false),
        (&new_postgres, on_host("postgres:19", "/var/lib/postgresql"), true),
        (&new_postgres, on_host("postgres:17", "/var/lib/postgresql"), false),
    ] {
        let (mut case, container) = (Case::new(old.clone()), new.container.clone());
        let answer = send(&mut case.world, &put(new), false);
        assert_eq!(answer.is_ok(), is_accepted, "{container:?}: {answer:?}");
    }
}

#[test]
fn a_new_database_is_refused_if_it_would_write_beside_its_mount() {
    let on_host = |image, path| with_host_path(with_image("/new", image, 1), "/srv/db", path);
    let old_postgres = on_host("postgres:17", POSTGRES_DATA);
    for (spec, is_accepted) in [
        (with_directory(&old_postgres, &format!("{POSTGRES_DATA}/below")), true),
        (with_directory(&on_host("postgres:18", POSTGRES_DATA), POSTGRES_DATA), true),
        (with_directory(&on_host("postgres:17", "/dumps"), "/home/pg"), true),
        (on_host("postgres:17", "/var/lib/postgresql"), true),
        (on_host("postgres", POSTGRES_DATA), true),
        (with_directory(&on_host("redis", "/data"), POSTGRES_DATA), true),
        (with_host_path(on_host("bitnami/redis", "/data"), "/srv/own", "/bitnami"), true),
        (with_directory(&old_postgres, "/home/pg"), false),
        (on_host("postgres:18", POSTGRES_DATA), false),
        (on_host("bitnami/postgresql", POSTGRES_DATA), false),
    ] {
        let (mut case, shown) =
            (Case::new(app("/other", 0)), format!("{:?} {:?}", spec.env, spec.container));
        let answer = send(&mut case.world, &put(spec), false);
        assert_eq!(answer.is_ok(), is_accepted, "{shown}: {answer:?}");
    }
}

#[test]
fn a_suspended_database_may_get_another_host_path() {
    let in_path = |host| with_host_path(with_image("/db", "postgres", 1), host, POSTGRES_DATA);
    let mut case = Case::new(in_path("/srv/db"));
    let counts = case.world.counts("/db");
    case.apply(scale("/db", 0));
    case.apply(put(in_path("/srv/new")));
    assert_eq!(case.world.counts("/db"), counts);
}

#[test]
fn a_database_moves_from_its_host_path_only_to_a_filled_volume_on_its_host_and_not_back() {
    let plain = with_image("/db", "postgres", 1);
    let on_host = with_host_path(plain.clone(), "/srv/db", POSTGRES_DATA);
    let in_volume = with_volume(plain, POSTGRES_DATA, Vec::new());
    let mut case = Case::new(on_host.clone());
    let (host, _) = case.first_host(Active);
    let fill = |case: &mut Case, host: usize| {
        let agent = &case.world.master.described()[host];
        let home =
            serde_json::json!({"id": agent.id.as_str(), "hostname": agent.hostname, "disk": "d"});
        let status = serde_json::json!({"agent": home, "generation": 1, "database": "PostgreSQL"});
        let key = Key::of::<meros_objects::kinds::volume::Volume>("default", "db");
        case.world.objects.put(Object { key, status, ..Object::default() });
        case.world.run_for(Duration::from_secs(1));
    };
    let refusal = |case: &mut Case, change| {
        format!("{:?}", send(&mut case.world, &change, false).unwrap_err())
    };

    case.apply(scale("/db", 0));
    let why = refusal(&mut case, put(in_volume.clone()));
    assert!(why.contains(&format!("volume import db FILE --agent agent-{host}")), "{why}");
    fill(&mut case, (host + 1) % 3);
    let why = refusal(&mut case, put(in_volume.clone()));
    assert!(why.contains(&format!("volume move db --to agent-{host}")), "{why}");
    fill(&mut case, host);
    case.apply(put(in_volume));
    assert_eq!(case.world.counts("/db")[host], 1);
    let why = refusal(&mut case, put(on_host));
    assert!(why.contains("its database, which is in the volume db"), "{why}");
}
