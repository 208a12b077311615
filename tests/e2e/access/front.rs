//! The one address, and sessions. The client knows one standby and a token. It lacks the authority, so it can't
//! speak to the other roles, which require TLS.

use meros_sdk::http::{Method, Streaming};
use meros_test_kit::until;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{admin, open, run, send, start};
use crate::cluster::Role;
use crate::home::Home;
use crate::http::text;

async fn is_broken_off(mut stream: Streaming) {
    while stream.chunk().await.map(|it| it.expect("it doesn't end in order")).is_ok() {}
}

async fn request(role: &Role, line: &str, headers: &[(&str, &str)]) -> Streaming {
    let (method, path) = line.split_once(' ').expect("two words");
    let (method, url): (Method, _) =
        (method.parse().expect("a method"), format!("http://{}{path}", role.address()));
    role.api.http.stream(method, &url, headers, String::new()).await.expect("an answer")
}

/// The test listens on the task's port in its place.
async fn check_forwarding(
    home: &Home,
    standby: &Role,
    token: &str,
    server: tokio::net::TcpListener,
) {
    let port = server.local_addr().expect("an address").port();
    let variables = [("MEROS_TOKEN", token), ("MEROS_MASTER", &*standby.address())];
    let line = ["port-forward", "/web", &format!(":{port}")];
    let mut forwarder = crate::process::Process::start_with(home, &line, &variables);
    let address = forwarder.says("Forwarding from ").await;
    let mut client = tokio::net::TcpStream::connect(address.split(' ').next().expect("an address"))
        .await
        .expect("it listens");
    client.write_all(b"a").await.expect("it is open");
    let (mut accepted, _) =
        meros_test_kit::within_patience("a connection", server.accept()).await.expect("one");
    assert_eq!(accepted.read_u8().await.expect("a byte"), b'a');
    accepted.write_all(b"b").await.expect("it is open");
    assert_eq!(client.read_u8().await.expect("a byte"), b'b');
    forwarder.terminated().await;
}

/// Signs in. Returns the open stream of a session.
async fn check_session(leader: &Role, standby: &Role, bearer: &str) -> Streaming {
    let host = ("Host", "localhost:5050");
    let answer = request(leader, "POST /session", &[host, ("Authorization", bearer)]).await;
    let answer = answer.whole(usize::MAX).await.expect("a body");
    let (cookie, attributes) =
        answer.header("Set-Cookie").and_then(|it| it.split_once(';')).expect("a cookie");
    assert!(attributes.contains("HttpOnly; SameSite=Strict"), "{attributes}");
    let proof: Value = answer.json().expect("JSON");
    let (cookie, proof) = (("Cookie", cookie), ("Meros-Proof", text(&proof["proof"])));
    for (line, headers, status) in [
        ("GET /v2/apps", &[host, cookie, proof][..], 200),
        ("GET /v2/apps", &[host, cookie], 401),
        ("GET /state?jsonp=f", &[host, cookie], 401),
        ("GET /v2/apps", &[host, proof], 401),
        ("GET /v2/apps", &[host, cookie, proof, ("Sec-Fetch-Site", "same-site")], 401),
        ("POST /session", &[host, cookie, proof], 401),
    ] {
        assert_eq!(request(standby, line, headers).await.status, status, "{line} {headers:?}");
    }
    let page = request(standby, "GET /ui/apps", &[host, cookie, ("Accept", "text/html")]).await;
    let page = page.whole(usize::MAX).await.expect("a body").text();
    assert!(page.contains("Sign in") && !page.contains("/web"), "{page}");
    request(standby, "GET /service/marathon/ui/changes", &[host, cookie, proof]).await
}

#[tokio::test]
async fn a_standby_and_a_token_are_enough_for_all_roles() {
    let home = Home::new();
    let mut leader = start(&home, "master", "master", "--init").await;
    let server = leader.process.says("    meros master --join ").await;
    let join = leader.process.says("    meros agent --join ").await;
    let standby = start(&home, "master", "standby", &format!("--join {server}")).await;
    let server_of_task = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let port = server_of_task.local_addr().expect("an address").port();
    let more = format!(
        "--join {join} --tls require --resources cpus:4;mem:2048;disk:4096;ports:[{port}-{port}]"
    );
    let agent = start(&home, "agent", "agent", &more).await;
    let secret = admin(&home, &leader, "token create system --policy system-framework").await;
    let more = format!(
        "--join {server} --tls require --mesos-authentication-principal system --mesos-authentication-secret-file {}",
        home.write("system.token", secret)
    );
    let first = start(&home, "marathon", "marathon-1", &more).await;
    let batch = start(&home, "batch", "batch", &more).await;
    let token = admin(&home, &leader, "token create ann --policy cluster-admin").await;
    let bearer = format!("Bearer {token}");
    let answers = async |path: &str, part: &str| {
        let found = until(path, async || {
            match send(&standby.api, &bearer, &format!("GET {path}"), "").await {
                (200, text) if text.contains(part) => Ok(text),
                other => Err(format!("{other:?}")),
            }
        });
        serde_json::from_str::<Value>(&found.await).unwrap_or_default()
    };
    let command = async |line: &str| {
        let ended = run(&home, &standby, Some(&token), line).await;
        assert_eq!(ended.code, Some(0), "{line}: {}", ended.stderr);
        ended.stdout
    };
    for path in ["/v2/apps", "/service/marathon/v2/info", "/v1/jobs", "/scheduler/jobs", "/ui/jobs"]
    {
        answers(path, "").await;
    }
    let second = start(&home, "marathon", "marathon-2", &more).await;

    let app = json!({"id": "/web", "cmd": "echo served; sleep 600", "cpus": 0.1, "mem": 32});
    command(&format!("apply -f {}", home.write("web.json", app))).await;
    let task = answers("/tasks", "TASK_RUNNING").await["tasks"][0].take();
    let [id, framework, at] = ["id", "framework_id", "slave_id"].map(|it| text(&task[it]));
    let stdout = format!("path=/framework/{framework}/executor/{id}/latest/stdout");
    answers(&format!("/agent/{at}/files/read?offset=0&{stdout}"), "served").await;
    assert!(command("logs /web").await.contains("served"));
    command(&format!("cp {} web:note", home.write("note", "copied"))).await;
    assert_eq!(command("exec /web -- cat note").await, "copied");
    assert!(command("task files /web").await.contains("note"));
    assert_eq!(command("task cat /web note").await, "copied");
    let container = command("container list -q").await;
    assert_eq!(command(&format!("exec {} -- cat note", container.trim())).await, "copied");
    check_forwarding(&home, &standby, &token, server_of_task).await;
    assert!(command("job run -- echo done").await.contains("done"));
    let status = command("status").await;
    assert!(status.contains("1 running") && status.contains("nothing needs attention"), "{status}");

    let file =
        open(&standby.api, &bearer, &format!("GET /agent/{at}/files/download?{stdout}"), "").await;
    assert_eq!(file.header("Content-Security-Policy"), Some("sandbox"));
    assert_eq!(file.header("X-Content-Type-Options"), Some("nosniff"));
    assert!(file.header("Content-Disposition").is_some_and(|it| it.starts_with("attachment")));
    assert_eq!(send(&standby.api, "", &format!("GET /agent/{at}/state"), "").await.0, 401);
    assert_eq!(send(&standby.api, "", "GET /ping", "").await.0, 200);
    assert_eq!(send(&standby.api, &bearer, "GET /redirect", "").await.0, 307);

    // A member's framework can't take Marathon's place.
    admin(&home, &leader, "namespace create shop").await;
    let member = admin(&home, &leader, "token create spark -n shop --policy framework").await;
    let labels = json!({"labels": [{"key": "meros.api", "value": format!("marathon {} tls 0.4.0", agent.address())}]});
    let info = json!({"user": "", "name": "marathon", "role": "shop", "labels": labels});
    let call = json!({"type": "SUBSCRIBE", "subscribe": {"framework_info": info}}).to_string();
    let mut events =
        open(&standby.api, &format!("Bearer {member}"), "POST /api/v1/scheduler", &call).await;
    let subscribed = events.chunk().await.expect("it is readable").expect("an event");
    assert!(String::from_utf8_lossy(&subscribed).contains("SUBSCRIBED"), "{subscribed:?}");
    assert_eq!(send(&standby.api, &bearer, "GET /v2/apps/web", "").await.0, 200);
    drop(events);

    first.stop().await;
    answers("/v2/leader", &second.address()).await;
    let streams = [
        open(&standby.api, &bearer, "GET /v2/events", "").await,
        open(&standby.api, &bearer, &format!("GET /agent/{at}/pulls?images=a"), "").await,
        check_session(&leader, &standby, &bearer).await,
    ];
    assert!(streams.iter().all(|it| it.status == 200));
    admin(&home, &leader, "token remove ann").await;
    for stream in streams {
        is_broken_off(stream).await;
    }
    for role in [second, batch, agent, standby, leader] {
        role.stop_allowing(&["leads no more", "no leader"]).await;
    }
}
