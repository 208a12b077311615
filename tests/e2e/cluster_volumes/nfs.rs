//! NFS with nfs-ganesha and the kernel's client. The server takes port 2049, so only `tests/isolation/vm` runs this.

use std::fs;
use std::path::Path;

use rustix::process::Signal;

use super::{kill, released, task};
use crate::cluster::Roles;
use crate::home::Home;
use crate::leftovers::mounts_in;
use crate::process::Process;
use crate::scheduler::Scheduler;
use crate::secret_tasks::{framework, launch, prints, run};

/// Exports the folder `export` as `/export`.
async fn serve(home: &Home, program: &str) -> Process {
    let (export, state) = (home.join("export"), home.join("state"));
    for folder in ["export/one", "export/two", "state"] {
        fs::create_dir_all(home.join(folder)).expect("it is ours");
    }
    let config = format!(
        "NFS_CORE_PARAM {{ Protocols = 4; Enable_NLM = false; Enable_RQUOTA = false; Enable_UDP = false; }}
         NFSV4 {{ Graceless = true; Only_Numeric_Owners = true; RecoveryRoot = {state}; }}
         NFS_KRB5 {{ Active_krb5 = false; }}
         EXPORT {{ Export_Id = 1; Path = {export}; Pseudo = /export; Access_Type = RW; Squash = None;
                   SecType = sys; FSAL {{ Name = VFS; }} }}"
    );
    let (config, pid) = (home.write("ganesha.conf", config), home.join("ganesha.pid"));
    let mut server = Process::start_program(
        home,
        Path::new(program),
        &["-F", "-L", "STDERR", "-f", &config, "-p", &pid],
    );
    server.logs("NFS SERVER INITIALIZED").await;
    server
}

/// With the options of Docker's manual.
fn named(name: &str) -> String {
    format!("{name} opt.type=nfs opt.o=addr=127.0.0.1,rw,nfsvers=4 opt.device=:/export/{name}")
}

#[tokio::test]
async fn a_server_that_hangs_delays_only_the_tasks_of_its_volumes() {
    let Ok(program) = std::env::var("MEROS_TEST_GANESHA") else {
        return eprintln!("skipped: needs MEROS_TEST_GANESHA");
    };
    let roles = Roles::start(1).await;
    let (home, master) = (&roles.home, &roles.master.api);
    let mut server = serve(home, &program).await;
    let mut scheduler = Scheduler::subscribe(master.address, framework("*")).await;
    let script = "grep ' nfs4 .*nosuid,nodev' /proc/mounts && echo one >data/file && echo ready && exec sleep 6000";
    launch(&mut scheduler, "writer", task(script, &named("one")), false).await;
    scheduler.status_of("TASK_RUNNING").await;
    prints(home, "writer", "ready").await;
    assert_eq!(fs::read_to_string(home.join("export/one/file")).expect("it has arrived"), "one\n");
    let refusal = run(&mut scheduler, "none", task("true", &named("none")), "TASK_FAILED").await;
    assert!(refusal.contains("mount :/export/none"), "{refusal}");

    // One task gets the existing mount, and two wait for a new one.
    server.signal(Signal::STOP);
    for (id, name) in [("mounted", "one"), ("killed", "two"), ("mounting", "two")] {
        launch(&mut scheduler, id, task("touch data/late", &named(name)), false).await;
    }
    launch(&mut scheduler, "other", task("touch data/file", "local"), false).await;
    assert_eq!(scheduler.status_of("TASK_FINISHED").await["task_id"]["value"], "other");
    for id in ["killed", "writer"] {
        scheduler.accepted(kill(id)).await;
        assert_eq!(scheduler.status_of("TASK_KILLED").await["task_id"]["value"], id);
    }
    roles.agents[0].api.get("/containers").await;

    server.signal(Signal::CONT);
    for _ in 0..2 {
        scheduler.status_of("TASK_FINISHED").await;
    }
    for name in ["one", "two"] {
        assert!(home.path().join("export").join(name).join("late").exists());
        released(master, name).await;
    }
    assert!(mounts_in(home.path()).is_empty());
    server.signal(Signal::KILL);
    server.ended().await;
    roles.stop().await;
}
