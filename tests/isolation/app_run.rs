//! `meros app run` with an image in a network of its own.

use serde_json::json;

use crate::host::{ADDRESS, Host, assert_contains, shell};
use crate::image::{Image, Layer};

#[tokio::test]
async fn app_run_keeps_an_image_s_variables_and_warns_of_a_port_without_a_listener() {
    let Some(mut host) = Host::start(&["--load-balancer", "none"]).await else { return };
    host.framework("marathon").await;
    Image::busybox()
        .layer(Layer::default().file("www/index.html", "page"))
        .process(json!({
            "Env": ["PATH=/bin", "PORT=3000", "HOST=0.0.0.0"],
            "Cmd": ["sh", "-c", "exec httpd -f -p $HOST:$PORT -h /www"],
        }))
        .save(&host.home, "server:latest");
    let run = async |options| {
        host.cli(&format!("meros app run --stop-grace-period 0s {options} server 2>&1")).await
    };
    let right = run("--name right -p published=21080,target=3000,mode=host").await;
    assert!(right.ends_with(" 0") && !right.contains("warning"), "{right}");
    assert_eq!(shell(&format!("busybox wget -Y off -qO- http://{ADDRESS}:21080/")), "page");
    assert_contains(&run("--name wrong -p 8000").await, "nothing listens on port 8000 of /wrong");
    host.cli("meros app remove right; meros app remove wrong").await;
    host.stop().await;
}

#[tokio::test]
async fn a_new_app_has_its_image_s_health_check_unless_an_option_turns_it_off() {
    let Some(mut host) = Host::start(&["--load-balancer", "none"]).await else { return };
    let marathon = host.framework("marathon").await;
    let check = json!({"Test": ["CMD", "true"], "Interval": 100_000_000_u64});
    Image::busybox()
        .process(json!({"Env": ["PATH=/bin"], "Cmd": ["sleep", "1000"], "Healthcheck": check}))
        .save(&host.home, "checked:latest");
    for (line, healthy) in [
        ("run --name a --stop-grace-period 0 checked", 1),
        ("update a --no-healthcheck", 0),
        ("update a --health-retries 5", 1),
    ] {
        let line = line.replacen(' ', " --monitor 0s ", 1);
        let printed = host.cli(&format!("meros app {line}")).await;
        assert!(printed.ends_with(" 0"), "{printed}");
        assert_eq!(marathon.get("/v2/apps/a").await["app"]["tasksHealthy"], healthy, "{line}");
    }
    host.cli("meros app remove a").await;
    host.stop().await;
}

#[tokio::test]
async fn an_update_s_options_reach_a_container_of_type_mesos() {
    let Some(mut host) = Host::start(&["--load-balancer", "none"]).await else { return };
    let marathon = host.framework("marathon").await;
    Image::busybox().save(&host.home, "box:latest");
    let mut app = crate::marathon::sleeper("/a", 1);
    app["container"] = json!({"type": "MESOS", "docker": {"image": "box"}});
    app["taskKillGracePeriodSeconds"] = json!(0);
    crate::marathon::deploy(&marathon, &app).await;
    let update = "meros app update a -q --monitor 0s --ulimit-add nofile=777 --ulimit-add core=0";
    let printed = host.cli(&format!("{update} && meros exec a -- grep files /proc/1/limits")).await;
    assert_contains(&printed, "Max open files 777 777");
    host.cli("meros app remove a").await;
    host.stop().await;
}
