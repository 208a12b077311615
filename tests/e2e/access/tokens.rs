//! API tokens: who may create them, and when they begin and stop to work.

use std::fs;

use meros_access::{Audience, Subject};
use meros_sdk::driver::Credential;
use meros_sdk::http::Streaming;
use meros_test_kit::{until, within_patience};
use rustix::process::Signal;

use super::{admin, asserted, assertions, open, run, send, start};
use crate::cluster::Role;
use crate::home::Home;
use crate::process::Process;

const WATCH: &str = "GET /objects/namespaces?watch=true";

async fn ends(what: &str, mut stream: Streaming) {
    within_patience(what, async { while let Ok(Some(_)) = stream.chunk().await {} }).await;
}

#[tokio::test]
async fn nobody_grants_more_than_they_have_and_a_token_is_shown_once() {
    let home = Home::new();
    let master = start(&home, "master", "master", "--init").await;
    for line in
        ["namespace create shop", "namespace create blog", "auth set-group ops cluster-admin"]
    {
        admin(&home, &master, line).await;
    }
    let owner = admin(&home, &master, "token create ann -n shop --policy admin").await;
    let created =
        run(&home, &master, Some(&owner), "token create ci -n shop --policy deployer").await;
    let ci = created.stdout.trim();
    for (token, line, code, text) in [
        (ci, "auth whoami", 0, "shop/ci\ngroups     none\npolicies   deployer:shop"),
        (ci, "auth can-i update_apps /shop/web", 0, "yes"),
        (ci, "auth can-i update_apps /blog/web", 1, "no"),
        (ci, "auth can-i update_app", 1, "did you mean 'update_apps'"),
        (ci, "token create more -n shop --policy viewer", 1, "missing right update_objects"),
        (&owner, "token create own --policy viewer", 0, "principal shop/own"),
        (&owner, "token rm own", 0, ""),
        (
            &owner,
            "token create more -n default --policy viewer:shop",
            1,
            "missing right update_objects",
        ),
        (&owner, "token create more -n blog --policy viewer", 1, "missing right update_objects"),
        (&owner, "token create more -n shop --policy viewer:blog", 1, "not viewer:blog"),
        (&owner, "token create more -n shop --policy cluster-viewer", 1, "not cluster-viewer"),
        (&owner, "token create more -n shop --group ops", 1, "no group"),
        (&owner, "auth set-group ops viewer:shop", 1, "missing right update_objects"),
        (&owner, "token ls", 0, "shop/ci"),
    ] {
        let ended = run(&home, &master, Some(token), line).await;
        let output = ended.stdout + &ended.stderr;
        assert!(ended.code == Some(code) && output.contains(text), "{line}: {output}");
    }
    let removal = run(&home, &master, None, "namespace rm shop").await.stderr;
    assert!(removal.contains("with 2 tokens"), "{removal}");

    let set = format!(
        "context set shop --master https://{} --token-file {} --authority {}",
        master.address(),
        home.write("token", format!("{ci}\n")),
        home.join("master/authority.pem")
    );
    let configuration = home.join("configuration");
    let mut shown = admin(&home, &master, "token ls --json").await;
    for line in [&*set, "context ls --json", "--context shop auth whoami"] {
        let line = Vec::from_iter(line.split(' '));
        shown += &Process::start_with(&home, &line, &[("XDG_CONFIG_HOME", &configuration)])
            .ended()
            .await
            .stdout;
    }
    assert!(shown.ends_with("policies   deployer:shop\nnamespace  shop\n"), "{shown}");

    // A stranger at the same address locks out nobody.
    let basic =
        |secret: &str| Credential { principal: "any".into(), secret: secret.into() }.basic();
    let whoami =
        async |secret: &str| send(&master.api, &basic(secret), "GET /auth/whoami", "").await.0;
    let wrong = format!("{}x", &ci[..ci.len() - 1]);
    assert_eq!(whoami(&wrong).await, 401);
    until("wrong tokens are limited", async || {
        let status = whoami(&wrong).await;
        if status == 429 { Ok(()) } else { Err(status) }
    })
    .await;
    assert_eq!(whoami(ci).await, 200);

    let audit = fs::read_to_string(home.join("master.audit")).expect("there is a log");
    let line = r#""principal":"shop/ann","address":"127.0.0.1","method":"PUT","uri":"/objects/tokens/ci?namespace=shop","status":201"#;
    assert!(audit.contains(line), "{audit}");
    let secret = ci.rsplit('_').next().expect("a token has parts");
    assert!(!(shown + &audit + &master.process.stderr()).contains(secret));
    master.stop().await;
    let grep =
        std::process::Command::new("grep").args(["-rq", secret, &home.join("master")]).status();
    assert_eq!(grep.expect("grep runs").code(), Some(1), "only its hash is stored");
}

#[tokio::test]
async fn a_master_without_cluster_access_creates_no_token() {
    let home = Home::new();
    let master =
        Role::start(&home, "master", &["--init", "--work-dir", &home.join("master")]).await;
    let key = asserted(&assertions(&home, "master"), Audience::Master, "cluster-admin");
    for (authorization, kinds) in [("", "tokens"), ("", "user-groups"), (&*key, "tokens")] {
        let (request, body) =
            (format!("PUT /objects/{kinds}/a"), r#"{"spec": {"policies": ["cluster-admin"]}}"#);
        let (status, text) = send(&master.api, authorization, &request, body).await;
        assert!(status == 403 && text.contains("--access cluster"), "{status} {text}");
    }
    master.stop().await;
    let line = ["master", "--access", "cluster", "--port", "0", "--work-dir", &home.join("other")];
    let refusal = Process::run(&home, &line).await.stderr;
    assert!(refusal.contains("--access cluster needs a certificate"), "{refusal}");
}

#[tokio::test]
async fn a_token_works_at_once_on_other_masters_and_its_streams_end_with_it() {
    let home = Home::new();
    let mut first = start(&home, "master", "master", "--init").await;
    let join = first.process.says("    meros master --join ").await;
    let second = start(&home, "master", "second", &format!("--join {join}")).await;
    let key = assertions(&home, "master");
    until("the second master has joined", async || {
        let key = asserted(&key, Audience::Master, "cluster-admin");
        let (status, text) = send(&second.api, &key, "GET /objects/tokens", "").await;
        if status == 200 { Ok(()) } else { Err(text) }
    })
    .await;
    admin(&home, &first, "auth set-group staff cluster-viewer").await;
    let create = async |options: &str| {
        format!("Bearer {}", admin(&home, &first, &format!("token create {options}")).await)
    };
    let status = async |token: &str| open(&second.api, token, WATCH, "").await.status.as_u16();
    let watch = async |token: &str| {
        let stream = open(&second.api, token, WATCH, "").await;
        assert_eq!(stream.status, 200);
        stream
    };
    let brief = create("brief --policy cluster-viewer --expires 3s").await;
    let expiring = open(&second.api, &brief, WATCH, "").await;
    let (member, removed) =
        (create("member --group staff").await, create("removed --policy cluster-viewer").await);
    let (of_removed, of_member) = (watch(&removed).await, watch(&member).await);

    admin(&home, &first, "token rm removed").await;
    ends("the stream of a removed token", of_removed).await;
    assert_eq!(status(&removed).await, 401);
    admin(&home, &first, "auth set-group staff system-framework").await;
    ends("the stream of a changed group", of_member).await;
    ends("the stream of an expired token", expiring).await;
    assert_eq!(send(&second.api, &brief, WATCH, "").await, (401, "The token has expired".into()));

    // A master that hears nothing can't know what is revoked.
    let cut_off = watch(&member).await;
    first.process.signal(Signal::STOP);
    ends("a stream without a leader", cut_off).await;
    until("the token is refused", async || {
        let (status, text) = send(&second.api, &member, "GET /metrics", "").await;
        if status == 503 { Ok(()) } else { Err(text) }
    })
    .await;
    first.process.signal(Signal::CONT);
    until("the token works again", async || {
        let (status, text) = send(&second.api, &member, "GET /objects/namespaces", "").await;
        if status == 200 { Ok(()) } else { Err(text) }
    })
    .await;
    for master in [second, first] {
        master.stop_allowing(&[""]).await;
    }
}

#[tokio::test]
async fn the_clusters_own_tokens_are_marked_and_go_only_by_force() {
    let home = Home::new();
    let master = start(&home, "master", "master", "--init").await;
    // As `meros init` of any release creates them.
    let create = async |name: &str, principal: &str, policy: &str| {
        let options = format!("--principal {principal} --policy {policy} --expires never");
        admin(&home, &master, &format!("token create {name}-10-0-0-1 {options}")).await
    };
    let token = create("admin", "admin", "cluster-admin").await;
    let secret = home.write("secret", create("marathon", "marathon", "system-framework").await);
    create("batch", "batch", "system-framework").await;
    let more = format!(
        "--master {} --mesos-authentication-principal marathon --mesos-authentication-secret-file {secret}",
        master.address()
    );
    let line = format!("--work-dir {} --hostname 127.0.0.1 {more}", home.join("marathon"));
    let mut marathon = Role::start(&home, "marathon", &Vec::from_iter(line.split(' '))).await;
    marathon.process.logs("subscribed").await;

    assert!(admin(&home, &master, "token ls").await.contains("Marathon on 10.0.0.1"));
    let bearer = format!("Bearer {token}");
    let (_, page) = send(&master.api, &bearer, "GET /ui/tokens", "").await;
    assert!(page.contains("system: Marathon on 10.0.0.1") && !page.contains("DELETE"), "{page}");
    for credential in [Some(&*token), None] {
        let ended = run(&home, &master, credential, "token rm marathon-10-0-0-1").await;
        assert!(ended.code == Some(1) && ended.stderr.contains("use --force"), "{ended:?}");
    }
    let removal = "DELETE /objects/tokens/batch-10-0-0-1";
    assert_eq!(send(&master.api, &bearer, removal, "").await.0, 409);
    let key = assertions(&home, "master").header(Audience::Master, Subject::key_holder());
    assert_eq!(
        send(&master.api, &key.expect("there is a key"), &format!("{removal}?force=true"), "")
            .await
            .0,
        204
    );

    let ended = run(&home, &master, Some(&token), "token rm marathon-10-0-0-1 --force").await;
    assert_eq!(ended.code, Some(0), "{ended:?}");
    let ended = marathon.process.ended().await;
    assert!(ended.stderr.contains("`sudo meros init` on this server"), "{ended:?}");
    until("the remedy in the status", async || {
        let status = run(&home, &master, Some(&token), "status").await.stdout;
        if status.contains("`sudo meros init` on its server") { Ok(()) } else { Err(status) }
    })
    .await;
    master.stop().await;
}

#[tokio::test]
async fn a_member_gets_the_status_as_json_without_the_masters_figures() {
    let home = Home::new();
    let master = start(&home, "master", "master", "--init").await;
    admin(&home, &master, "namespace create shop").await;
    let token = admin(&home, &master, "token create ann -n shop --policy viewer").await;
    let ended = run(&home, &master, Some(&token), "status --json").await;
    let status: serde_json::Value = serde_json::from_str(&ended.stdout).expect(&ended.stderr);
    assert!(status["master"].is_null() && status["attention"].is_array(), "{status}");

    admin(&home, &master, "auth set-group staff viewer:shop").await;
    let ended = run(&home, &master, None, "namespace remove shop --yes").await;
    assert!(ended.stderr.contains("`meros token remove`"), "{ended:?}");
    master.stop().await;
}

#[tokio::test]
async fn whoever_removes_a_token_decides_about_those_that_it_has_created() {
    let home = Home::new();
    let master = start(&home, "master", "master", "--init").await;
    admin(&home, &master, "namespace create shop").await;
    let create = async |creator: Option<&str>, name: &str, expires: &str| {
        let line = format!("token create {name} -n shop --policy admin --expires {expires}");
        let ended = run(&home, &master, creator, &line).await;
        assert_eq!(ended.code, Some(0), "{ended:?}");
        (
            ended.stdout.trim().to_owned(),
            ended.stderr.contains("it outlasts the token that has created it"),
        )
    };
    let names = async || admin(&home, &master, "token ls -n shop --quiet").await.replace('\n', " ");
    let (ann, _) = create(None, "ann", "1h").await;
    let (child, outlasts) = create(Some(&ann), "child", "never").await;
    let (grandchild, also_outlasts) = create(Some(&child), "grandchild", "2h").await;
    assert_eq!((outlasts, also_outlasts), (true, false));
    let listed = admin(&home, &master, "token ls -n shop").await;
    assert!(
        listed.lines().any(|line| line.starts_with("child") && line.contains("shop/ann")),
        "{listed}"
    );

    for line in ["token rm ann -n shop", "token rm ann -n shop --force"] {
        let ended = run(&home, &master, None, line).await;
        assert!(
            ended.code == Some(1) && ended.stderr.contains("shop/child, shop/grandchild"),
            "{ended:?}"
        );
    }
    let removal = "DELETE /objects/tokens/ann?namespace=shop";
    assert_eq!(send(&master.api, &format!("Bearer {ann}"), removal, "").await.0, 409);
    assert_eq!(names().await, "ann child grandchild");

    // Another token of the same name hasn't created them.
    admin(&home, &master, "token rm ann -n shop --created keep").await;
    create(None, "ann", "1h").await;
    admin(&home, &master, "token rm ann -n shop --created remove").await;
    assert_eq!(names().await, "child grandchild");
    create(Some(&grandchild), "last", "never").await;
    admin(&home, &master, "token rm child -n shop --created remove").await;
    assert_eq!(names().await, "");
    master.stop().await;
}
