//! The receivers of a namespace, in a cluster with tokens.

use meros_test_kit::until;
use serde_json::{Value, json};

use super::listeners::{Hook, Mode, SECRET};
use super::{TAKES_NOTHING, too_large};
use crate::access::{admin, run, send, start};
use crate::app_waiting::check;
use crate::home::Home;

#[tokio::test]
async fn a_namespace_hears_only_of_itself_and_only_at_allowed_hosts() {
    let home = Home::new();
    let mut master = start(&home, "master", "master", "--init").await;
    let join = master.process.says("    meros master --join ").await;
    let by_admin = async |line: &str| admin(&home, &master, line).await;
    by_admin("namespace create shop --allow host").await;
    by_admin("namespace create blog --allow host").await;
    let file =
        home.write("token", by_admin("token create marathon --policy system-framework").await);
    let more = format!(
        "--master {} --join {join} --mesos-authentication-principal marathon --mesos-authentication-secret-file {file}",
        master.address()
    );
    let marathon = start(&home, "marathon", "marathon", &more).await;
    let owner = by_admin("token create owner -n shop --policy admin").await;
    let deployer = by_admin("token create ci -n shop --policy deployer").await;
    let root = format!("Bearer {}", by_admin("token create root --policy cluster-admin").await);
    let ends = async |token: &str, line: &str, code, part| {
        let ended = run(&home, &master, Some(token), line).await;
        check(&ended, code, &[part]);
        assert!(!format!("{ended:?}").contains(SECRET), "{ended:?}");
    };

    let [of_shop, of_cluster, forbidden] = [Mode::Takes; 3].map(Hook::start);
    let create = format!("alert create team --webhook {} --after 1s", of_shop.url());
    ends(&owner, &create, 1, "is not in --notify-hosts").await;
    ends(&owner, "alert configure --notify-hosts 127.0.0.1", 1, "Not authorized").await;
    by_admin(&format!("alert configure --notify-hosts {},192.0.2.0/24", of_shop.address)).await;
    ends(&deployer, &create, 1, "Not authorized").await;
    ends(&owner, &format!("{create} -n blog"), 1, "Not authorized").await;
    ends(&owner, &create, 0, "in namespace shop is created").await;
    ends(&owner, &format!("alert create b --heartbeat {}", of_shop.url()), 1, "only the cluster")
        .await;
    ends(&owner, &format!("alert create b --webhook {}", forbidden.url()), 1, "is not in").await;
    // A name can be judged only by its addresses.
    let by_name = format!(
        "alert create b --webhook http://localhost:{}/a --kinds job",
        forbidden.address.port()
    );
    ends(&owner, &by_name, 0, "is created").await;
    ends(&owner, "alert test b", 1, "no address of localhost is in --notify-hosts").await;
    ends(&deployer, "alert test team", 1, "Not authorized").await;
    ends(&deployer, "alerts", 0, "no receivers that you may see").await;
    by_admin(&format!("alert create ops --webhook {} --after 1s", of_cluster.url())).await;

    for id in ["/blog/web", "/shopping", "/shop/web"] {
        until("Marathon", async || {
            let (status, text) =
                send(&master.api, &root, &format!("PUT /v2/apps{id}"), &too_large(id).to_string())
                    .await;
            (status < 300).then_some(()).ok_or(text)
        })
        .await;
        of_cluster.gets(id, &["firing"]).await;
    }
    of_shop.gets("/shop/web", &["firing"]).await;
    let told = Value::from(of_shop.messages());
    assert_eq!([&told[0]["namespace"], &told[0]["receiver"]], [&json!("shop"), &json!("team")]);
    assert!(!["blog", "shopping"].iter().any(|it| told.to_string().contains(it)), "{told}");
    ends(&owner, "alert show team", 0, "/shop/web").await;

    // What the cluster's admin withdraws holds for receivers that exist.
    by_admin("alert configure --notify-hosts 192.0.2.0/24").await;
    assert_eq!(send(&master.api, &root, "DELETE /v2/apps/shop/web?force=true", "").await.0, 200);
    of_cluster.gets("shop/team", &["firing"]).await;
    ends(&owner, "status -o wide", 0, "is not in --notify-hosts").await;
    assert_eq!((of_shop.about("/shop/web").len(), forbidden.requests().len()), (1, 0));

    by_admin("namespace remove shop --yes").await;
    of_cluster.gets("shop/team", &["firing", "resolved"]).await;
    assert_eq!(by_admin("alerts -q").await, "ops");
    let audit = std::fs::read_to_string(home.join("master.audit")).expect("a log");
    assert!(audit.contains("/alerts/test") && !(audit + &master.process.stderr()).contains(SECRET));
    marathon.stop().await;
    master.stop_allowing(&[TAKES_NOTHING]).await;
}
