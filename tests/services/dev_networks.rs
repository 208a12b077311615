//! The networks that `meros dev` has as root.

use crate::home::Home;
use crate::image::Image;
use crate::process::Process;

/// For a shell in a network of its own. The second `meros dev` starts after the first has taken the host's network.
const SCRIPT: &str = r#"
ip link set lo up
state() { ip -o link | cut -d: -f2; ip -o address | cut -d/ -f1; ip rule; nft list tables | grep meros || :; }
state > before
meros dev --agents 2 --no-batch > first.log 2>&1 & first=$!
trap "kill $first; wait" EXIT
trap exit TERM
until grep -s ^networks first.log; do kill -0 $first; sleep 0.1; done
meros dev --agents 1 --no-batch --master-port 0 --marathon-port 0 > second.log 2>&1 & second=$!
until grep -s ^networks second.log; do kill -0 $second; sleep 0.1; done
kill $second; wait $second
meros network create other
run() { name=$1 host=$2; shift 2
    meros app run --name $name --constraint node.hostname==127.0.0.$host --monitor 0s --stop-grace-period 0s "$@" \
        busybox sh -c "echo page of $name > /tmp/index.html; exec httpd -f -h /tmp" > /dev/null
    echo $name runs; }
run web 2 -p published=30500,target=80,mode=host
run client 1
run stranger 2 --network other
until page=$(meros exec client -- timeout 5 wget -qO- http://web); do sleep 0.1; done
echo "by name: $page"
until page=$(busybox wget -Y off -qO- http://127.0.0.2:30500); do sleep 0.1; done
echo "by host port: $page"
connect="nc -w 2 $(meros exec web -- hostname -i) 80 < /dev/null && echo open || echo closed"
until meros exec client -- sh -c "$connect" | grep -q open; do sleep 0.1; done
echo "for strangers: $(meros exec stranger -- sh -c "$connect")"
trap - EXIT
kill $first; wait $first
echo "left behind:" $(state | diff before -)
"#;

#[tokio::test]
async fn the_agents_of_dev_share_the_networks_and_a_second_dev_does_without() {
    if nix::sched::unshare(nix::sched::CloneFlags::CLONE_NEWNET).is_err() {
        return eprintln!("skipped: needs root");
    }
    let home = Home::new();
    Image::busybox().save(&home, "busybox");
    let programs = std::path::Path::new(env!("CARGO_BIN_EXE_meros")).parent().unwrap().display();
    let (folder, docker) = (home.path().display(), home.join("missing.sock"));
    let script =
        format!("cd {folder}; export PATH={programs}:$PATH DOCKER_HOST=unix://{docker}{SCRIPT}");
    let mut shell = Process::start_program(&home, "sh".as_ref(), &["-ec", &script]);
    assert_eq!(shell.says("networks  ").await, "10.200.0.0/16");
    assert!(shell.says("networks  off: ").await.contains("another agent of this host has it"));
    for line in ["web runs", "client runs", "stranger runs"] {
        shell.says(line).await;
    }
    assert_eq!(shell.says("by name: ").await, "page of web");
    assert_eq!(shell.says("by host port: ").await, "page of web");
    assert_eq!(shell.says("for strangers: ").await, "closed");
    assert_eq!(shell.says("left behind:").await.trim(), "");
    assert_eq!(shell.ended().await.code, Some(0));
}
