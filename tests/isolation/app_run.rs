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
