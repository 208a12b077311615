//! Slurm from Debian's packages (`slurmctld`, `slurmd`, `slurm-client`, `munge`), as a peer of the
//! batch framework: one node with 64 declared CPUs, no accounting and no cgroups, scheduling without
//! delay. It has its own key, ports and directory, and needs root.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};

use crate::cluster::free_address;
use crate::role::Role;

/// Tasks at once.
pub(crate) const SLOTS: usize = 64;
const CLIENTS: usize = 4;
const CONTROLLER: &str = "/usr/sbin/slurmctld";

pub(crate) fn is_available() -> bool {
    Path::new(CONTROLLER).exists() && rustix::process::geteuid().is_root()
}

/// Submits `jobs` shell commands separately, and returns how many finished in a second. Blocks.
pub(crate) fn rate(dir: &Path, jobs: usize) -> anyhow::Result<f64> {
    let _daemons = start(dir)?;
    until("Slurm's node is idle", || {
        client(dir, "sinfo", &["-h", "-o%t"]).is_ok_and(|state| state.trim() == "idle")
    })?;
    let began = Instant::now();
    std::thread::scope(|scope| {
        let submit = || {
            (0..jobs / CLIENTS).try_for_each(|_| client(dir, "sbatch", &["--wrap=true"]).map(drop))
        };
        let clients = [(); CLIENTS].map(|()| scope.spawn(submit));
        clients
            .into_iter()
            .try_for_each(|client| client.join().expect("clients return their errors"))
    })?;
    until("Slurm's queue is empty", || {
        client(dir, "squeue", &["-h", "-o%i"]).is_ok_and(|left| left.is_empty())
    })?;
    let elapsed = began.elapsed();
    let completed = client(dir, "squeue", &["-h", "-o%i", "--states=COMPLETED"])?.lines().count();
    ensure!(completed == jobs, "Slurm completed {completed} of {jobs} jobs");
    Ok(jobs as f64 / elapsed.as_secs_f64())
}

fn start(folder: &Path) -> anyhow::Result<[Role; 3]> {
    let (dir, controller, node) =
        (folder.display(), free_address()?.port(), free_address()?.port());
    let file = format!("{dir}/slurm.conf");
    fs::write(
        &file,
        format!(
            "ClusterName=bench
            SlurmctldHost=localhost(127.0.0.1)
            SlurmctldPort={controller}
            SlurmdPort={node}
            AuthInfo=socket={dir}/munge
            StateSaveLocation={dir}/state
            SlurmdSpoolDir={dir}/spool
            SlurmctldPidFile={dir}/controller.pid
            SlurmdPidFile={dir}/node.pid
            SlurmctldDebug=fatal
            SlurmdDebug=fatal
            ProctrackType=proctrack/pgid
            SelectType=select/cons_tres
            SelectTypeParameters=CR_CPU
            SchedulerParameters=batch_sched_delay=0,sched_min_interval=2000
            SlurmdParameters=config_overrides
            NodeName=node NodeAddr=127.0.0.1 CPUs={SLOTS}
            PartitionName=all Nodes=node Default=YES\n"
        ),
    )?;
    client(folder, "/usr/sbin/mungekey", &["--keyfile=key"])?;
    let files = [
        ("socket", "munge"),
        ("key-file", "key"),
        ("pid-file", "munge.pid"),
        ("seed-file", "seed"),
    ]
    .map(|(flag, name)| format!("--{flag}={dir}/{name}"));
    let daemon = |program: &str, arguments: &[&str]| Role::start(Path::new(program), arguments);
    // Without --force it wants a directory that all users can reach.
    let munge = daemon(
        "/usr/sbin/munged",
        &[
            &["--foreground", "--force", "--num-threads=10"][..],
            &files.each_ref().map(String::as_str),
        ]
        .concat(),
    )?;
    until("munged listens", || folder.join("munge").exists())?;
    let controller = daemon(CONTROLLER, &["-D", "-f", &file])?.stopped_in_order();
    Ok([
        daemon("/usr/sbin/slurmd", &["-D", "-N", "node", "-f", &file])?.stopped_in_order(),
        controller,
        munge,
    ])
}

fn client(dir: &Path, program: &str, arguments: &[&str]) -> anyhow::Result<String> {
    let output = Command::new(program)
        .args(arguments)
        .current_dir(dir)
        .env("SLURM_CONF", dir.join("slurm.conf"))
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("run {program}"))?;
    ensure!(output.status.success(), "{program}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

fn until(what: &str, holds: impl Fn() -> bool) -> anyhow::Result<()> {
    let began = Instant::now();
    while !holds() {
        ensure!(began.elapsed() < Duration::from_secs(120), "waited in vain until {what}");
        std::thread::sleep(Duration::from_millis(200));
    }
    Ok(())
}
