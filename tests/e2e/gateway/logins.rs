//! The three kinds of logins in front of an app.

use serde_json::{Value, json};

use super::frameworks::{HTML, start};
use super::site::{Gateway, Site, loopback_address};
use crate::access::send;

/// All are of the password `sesame`.
const APR1: &str = "$apr1$saltsalt$1wcO0UXrrrYuRqru5simD1";
const BCRYPT: &str = "$2y$05$abcdefghijklmnopqrstuuKcS.CYWVYVaLiiCKrrc0A5s3mGesJ9O";
const SHA_CRYPT: &str = "$6$saltsalt$g3uPFdehVnKoLXdidvSAg1zlVgYomPr0X/xgdXSBn2LuxZUOGgYW4IULZkguZ77fzYteIur49AGHmF9iek6Sf1";

/// Begins a login with the cookies in `jar`, and does what the masters' page does. Returns the URL with the code.
async fn code_for(site: &Site, gateway: &Gateway, jar: &str, token: &str) -> String {
    let line = format!("-i {HTML} -b {jar} -c {jar} https://shop.test/flask/who");
    let answer = site.answers(gateway, &line, "/ui/enter?").await;
    let state = answer.split("&state=").nth(1).and_then(|it| it.lines().next()).unwrap();
    let order = json!({"domain": "shop.test", "state": state}).to_string();
    let (status, body) =
        send(&site.masters[0].api, &format!("Bearer {token}"), "POST /session/enter", &order).await;
    assert_eq!(status, 200, "{body}");
    let body: Value = serde_json::from_str(&body).unwrap();
    format!(
        "https://shop.test/.meros/login?next=/flask/who&state={state}&code={}",
        body["code"].as_str().unwrap()
    )
}

#[tokio::test]
async fn the_clusters_users_sign_in_and_the_app_gets_nothing_but_their_identity() {
    let Some((site, gateway, ann)) = start().await else { return };
    let answers = async |url: &str, part: &str| site.answers(&gateway, url, part).await;
    let once = async |url: &str| site.get(&gateway, url).await;
    site.ends(Some(&ann), "app update flask --domain-login members", 0, "").await;
    answers("https://shop.test/flask", "needs a login.\n401").await;
    answers("-o keys.json https://shop.test/.meros/keys", "200").await;

    let bob = site.admin("token create bob -n shop --policy viewer").await;
    let url = code_for(&site, &gateway, "bob", &bob).await;
    code_for(&site, &gateway, "thief", &ann).await;
    assert!(once(&format!("-b thief {url}")).await.ends_with("400"));
    assert_eq!(once(&format!("-L -b bob -c bob {url}")).await, "verified shop/bob200");
    assert!(once(&format!("-b bob {url}")).await.ends_with("400"), "a code counts once");

    // Two tabs have begun at once, and the browser has the cookies of both.
    let mut tabs = Vec::new();
    for jar in ["tab-1", "tab-2"] {
        tabs.push(code_for(&site, &gateway, jar, &bob).await);
    }
    for url in tabs {
        let seen = once(&format!("-L -b tab-1 -b tab-2 -c tabs {url}")).await;
        assert_eq!(seen, "verified shop/bob200");
    }

    let forged =
        "-HX-Meros-User:root -HX_Meros_Groups:admins -b __Host-meros-5050=session;own=kept";
    for app in ["flask", "express"] {
        let seen = once(&format!("-b bob {forged} https://shop.test/{app}")).await;
        assert!(
            seen.contains("own=kept") && seen.contains("shop/bob") == (app == "flask"),
            "{seen}"
        );
        assert!(
            ["meros-login", "meros-5050", "root", "admins"].iter().all(|it| !seen.contains(it)),
            "{seen}"
        );
    }
    let jar = std::fs::read_to_string(site.home.join("bob")).unwrap();
    let pass = jar.lines().find_map(|it| it.split_once("__Host-meros-login\t")).unwrap().1;
    let master = &site.masters[0].api;
    assert_eq!(send(master, &format!("Bearer {pass}"), "GET /auth/whoami", "").await.0, 401);
    site.ends(
        Some(&ann),
        "app update express --domain two.shop.test --domain-login members",
        0,
        "",
    )
    .await;
    answers(&format!("-b meros-login={pass} http://two.shop.test"), "401").await;

    for (place, status) in [
        ("https://shop.test/a", 200),
        ("https://evil.test/", 404),
        ("https://shop.test:31000/", 404),
        ("http://shop.test/", 404),
    ] {
        let page = format!("GET /ui/enter?state=a&url={place}");
        assert_eq!(send(master, &format!("Bearer {bob}"), &page, "").await.0, status, "{place}");
    }
    site.admin("namespace create other").await;
    let eve = site.admin("token create eve -n other --policy admin").await;
    let url = code_for(&site, &gateway, "eve", &eve).await;
    assert!(once(&format!("-L -b eve -c eve {url}")).await.ends_with("403"));
    site.ends(Some(&ann), "app update flask --domain-login members,user:other/eve", 0, "").await;
    answers("-b eve https://shop.test/flask/who", "verified other/eve").await;
    site.ends(Some(&ann), "logs --requests flask", 0, "other/eve GET shop.test/flask/who 200")
        .await;

    site.admin("token rm bob -n shop").await;
    answers("-b bob https://shop.test/flask/who", "401").await;
    answers("-b eve -c eve https://shop.test/.meros/logout", "signed out").await;
    assert!(once("-b eve https://shop.test/flask/who").await.ends_with("401"));
    site.stop(&[]).await;
}

#[tokio::test]
async fn passwords_and_another_app_keep_visitors_out() {
    let Some((site, gateway, ann)) = start().await else { return };
    let member = async |line: &str| site.ends(Some(&ann), line, 0, "").await;
    let answers = async |url: &str, part: &str| site.answers(&gateway, url, part).await;
    let once = async |url: &str| site.get(&gateway, url).await;
    site.ends(Some(&ann), "app update flask --domain-passwords staff", 0, "").await;
    answers("-i https://shop.test/flask", "www-authenticate: Basic").await;
    site.says("status", "the secret staff is unusable").await;
    site.home
        .write("staff", format!("# staff\r\nann:sesame\r\nbob:{BCRYPT}\r\ncarol:{SHA_CRYPT}\r\n"));
    member("secret create staff staff").await;
    for user in ["ann", "bob", "carol"] {
        let seen = answers(&format!("-u {user}:sesame https://shop.test/flask"), "flask {").await;
        assert!(
            seen.contains(&format!(r#""X-Meros-User": "{user}""#))
                && !seen.contains("Authorization"),
            "{seen}"
        );
        assert!(once(&format!("-u {user}:other https://shop.test/flask")).await.ends_with("401"));
        let seen = once(&format!("-u {user}:sesame https://shop.test/express")).await;
        assert!(seen.ends_with("200") && !seen.contains("Basic"), "{seen}");
    }
    assert!(once("-u own:user https://shop.test/express").await.contains("Basic"));
    member("app update flask --domain shop.test/flask/upload --domain new.shop.test").await;
    answers("http://new.shop.test", "401").await;
    assert!(once("https://shop.test/flask/upload").await.ends_with("401"));
    member("app update flask --domain-rm shop.test/flask/upload --domain-rm new.shop.test").await;
    site.home.write("staff", "ann:changed");
    member("secret update staff staff").await;
    answers("-u bob:sesame https://shop.test/flask", "401").await;
    answers("-u ann:guess https://shop.test/flask", "429").await;

    member("app update flask --domain-login-app express --domain-login-path /verify --domain-login-header Remote-User").await;
    answers("-i https://shop.test/flask/a?b", "location: /form?for=/flask/a?b").await;
    let seen = once("-i -b ticket=good -HRemote_User:root -d body https://shop.test/flask").await;
    for part in ["carol by POST", "set-cookie: seen=yes", "} body200"] {
        assert!(seen.contains(part) && !seen.contains("root"), "{seen}");
    }
    member("app update flask --domain-login-app express --domain-header X-Seen:again").await;
    let seen = answers("-i https://shop.test/flask/a", "x-seen: again").await;
    assert!(seen.contains("location: /form?for=/flask/a"), "it is still asked at /verify: {seen}");
    member("app update flask --domain-login-path /verify?as=dan").await;
    answers("-b ticket=good https://shop.test/flask", "dan by GET").await;
    member("app scale express 0").await;
    answers("-b ticket=good https://shop.test/flask", "can't be checked at the moment.\n503").await;
    member("app update flask --domain-login none").await;
    answers("https://shop.test/flask", "flask {").await;

    let mut old = crate::marathon::server("/old", 1);
    old["cmd"] = format!("exec {} serve", env!("CARGO_BIN_EXE_meros")).into();
    old["healthChecks"] = json!([]);
    old["labels"] = json!({"HAPROXY_GROUP": "external", "HAPROXY_0_VHOST": "old.test", "HAPROXY_0_AUTH": format!("Old:dan:{SHA_CRYPT}")});
    site.admin(&format!("apply -f {} --monitor 0s", site.home.write("old.json", old))).await;
    answers("-i http://old.test", r#"realm="Old""#).await;
    answers("-u dan:sesame http://old.test", "200").await;
    site.admin("app update old --domain older.test").await;
    answers("http://older.test", "401").await;
    site.stop(&[]).await;
}

#[tokio::test]
async fn a_site_asks_for_its_password_after_ordinary_changes() {
    let site = Site::with_users().await;
    let gateway = site.gateway(loopback_address()).await;
    let answers = async |url: &str, part: &str| site.answers(&gateway, url, part).await;
    let is_protected = async |url: &str| {
        answers(&format!("-u ann:sesame {url}"), "wiki\n200").await;
        assert!(site.get(&gateway, url).await.ends_with("401"), "{url}");
    };
    site.home.write("users", format!("ann:{APR1}\n"));
    site.admin("secret create users users").await;
    let apply = async |routes: Value| {
        let command = format!("exec {} serve --text wiki", env!("CARGO_BIN_EXE_meros"));
        let app = json!({"id": "/wiki", "cmd": command, "cpus": 0.1, "mem": 64, "env": {"KEY": "planted"}, "routes": routes});
        site.admin(&format!("apply -f {} --monitor 0s", site.home.write("wiki.json", app))).await
    };
    apply(json!([{"domains": ["a.test"]}])).await;
    site.admin("route create older --domain old.test --to wiki").await;
    site.ends(None, "app update wiki --domain-passwords users", 1, "the route older").await;
    let protect_older = "route update older --passwords users";
    site.ends(None, protect_older, 1, "--domain-open-port=false").await;
    site.admin("route remove older").await;
    site.admin("app update wiki --domain-passwords users --monitor 0s").await;
    answers("http://a.test", "401").await;
    site.admin("app update wiki --domain-rm a.test").await;
    answers("http://a.test", "Failed to connect").await;
    site.admin("route create between --domain between.test --to wiki").await;
    is_protected("http://between.test").await;
    site.admin("route remove between").await;
    site.admin("app update wiki --domain a.test").await;
    is_protected("http://a.test").await;
    apply(json!([{"domains": ["a.test", "b.test"]}])).await;
    is_protected("http://b.test").await;
    is_protected("http://a.test").await;
    assert!(apply(json!([{"domains": ["a.test", "b.test"]}])).await.starts_with("no differences"));

    // Routes that users write inherit the login of their app, and keep their own.
    site.admin("route create further --domain c.test --to wiki").await;
    is_protected("http://c.test").await;
    site.admin("app update wiki --domain-login none").await;
    answers("http://a.test", "wiki\n200").await;
    site.admin("route update further --domain c.test --domain d.test --to wiki").await;
    is_protected("http://d.test").await;
    is_protected("http://c.test").await;
    site.admin("route update further --login none").await;
    answers("http://c.test", "wiki\n200").await;
    site.admin("route remove further").await;

    site.admin("app update wiki --domain a.test/admin --domain-passwords users").await;
    site.ends(None, "app update wiki --domain-rm a.test/admin", 1, "without its protection").await;
    for line in [
        "app update wiki -e OTHER=1 --dry-run",
        "app update wiki -e OTHER=1 --monitor 0s",
        "app rollback wiki --monitor 0s",
    ] {
        assert!(!site.admin(line).await.contains("planted"), "{line}");
    }
    let changes = apply(json!([{"domains": ["a.test"]}, {"domains": ["a.test"], "paths": ["/new"], "redirectTo": "b.test"}])).await;
    assert!(!changes.contains("planted"), "{changes}");
    answers("http://a.test/new", "301").await;
    is_protected("http://a.test/admin").await;
    site.stop(&[]).await;
}

#[tokio::test]
async fn a_route_of_ones_own_has_a_login_only_beside_closed_ports() {
    let site = Site::with_users().await;
    let gateway = site.gateway(loopback_address()).await;
    site.home.write("users", format!("ann:{APR1}\n"));
    site.admin("secret create users users").await;
    let command = format!("exec {} serve --text wiki", env!("CARGO_BIN_EXE_meros"));
    let mut app = json!({"id": "/wiki", "cmd": command, "cpus": 0.1, "mem": 64});
    site.admin(&format!("apply -f {} --monitor 0s", site.home.write("wiki.json", &app))).await;
    let create = "route create own --domain own.test --to wiki --passwords users";
    site.ends(None, create, 1, "meros app update /wiki --domain-open-port=false").await;
    site.admin("app update /wiki --domain-open-port=false --monitor 0s").await;
    site.admin(create).await;
    site.answers(&gateway, "-u ann:sesame http://own.test", "wiki\n200").await;

    // The file has never had the label, and Marathon keeps the port closed.
    let applied = site.admin(&format!("apply -f {}", site.home.write("wiki.json", &app))).await;
    assert!(applied.starts_with("no differences"), "{applied}");
    app["portDefinitions"] = json!([{"port": 0, "labels": {"MEROS_PUBLISH": "8000"}}]);
    let apply = format!("apply -f {}", site.home.write("wiki.json", &app));
    site.ends(None, &apply, 1, "the published port 8000").await;

    // The master sees no task of a suspended app.
    (app["id"], app["instances"]) = (json!("/idle"), json!(0));
    site.admin(&format!("apply -f {} --monitor 0s", site.home.write("idle.json", &app))).await;
    site.admin("route create idle --domain idle.test --to idle --passwords users").await;
    site.ends(None, "app scale idle=1 --timeout 5s", 1, "the published port 8000").await;
    site.stop(&[]).await;
}
