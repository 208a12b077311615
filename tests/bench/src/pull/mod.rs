//! A cold start with a real image, compared with `tar` and with other programs' pulls.
//!
//! Each run has an agent with an empty store. All files come from the page cache, and the registry is on loopback.
//!
//! Unlike `tar`, a pull computes two digests and shares the cores with the registry. Faster decompression makes up for that
//! with gzip. With zstd both use the same library, and runs have given 0.9 to 1.24.
//! Without instructions for SHA-256 the digests cost more.

mod hosts;
mod images;
mod peers;

use std::path::{Path, PathBuf};
use std::thread;

use anyhow::anyhow;

use self::images::{Image, REGISTRY};
pub(crate) use self::images::{LARGE, LargeImage};
use self::peers::PEERS;
use crate::cluster::{Place, free_address};
use crate::report::{Figure, Must, Report};
use crate::script::shell;
use crate::statistics::percentile;

const IDLE_STARTS: usize = 20;

#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// Runs of each program, in turns
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    runs: u32,
    #[command(flatten)]
    large: LargeImage,
    /// Its copies make the image of small files
    #[arg(long, value_name = "FOLDER", default_value = "/usr/share/nodejs")]
    small_files: PathBuf,
    /// The least number of files in that image
    #[arg(long, default_value_t = 100_000)]
    files: usize,
    /// How many agents get the large image at once
    #[arg(long, default_value_t = 10)]
    hosts: u32,
}

/// What one cold start has measured, in seconds.
struct Start {
    cold: f64,
    /// The median start of a tiny image before the pull, and during it.
    others: Option<(f64, f64)>,
}

pub(crate) async fn run(flags: &Flags, place: &Place, report: &mut Report) -> anyhow::Result<()> {
    let folder = place.folder()?;
    let (dir, registry) = (folder.path(), images::start_registry(folder.path())?);
    let (large, small) = (
        Image::large(&flags.large.layers),
        Image::of_small_files(&flags.small_files, flags.files)?,
    );
    Image::tiny().push(dir)?;
    report.note(format!(
        "unpacked: large {} MiB, small {} MiB",
        large.push(dir)?,
        small.push(dir)?
    ));
    for (image, format, [to_tar, to_peer], most) in [
        ("large", "gzip", ["large_gzip", "large_gzip_to_peer"], 1.0),
        ("large", "zstd", ["large_zstd", "large_zstd_to_peer"], 1.0),
        ("small", "gzip", ["small_gzip", "small_gzip_to_peer"], 1.2),
    ] {
        let name = format!("{image}:{format}");
        let mut own =
            Figure { must: Must::RatioAtMost(most), ..Figure::alone(to_tar, "s", Vec::new()) };
        let mut peers =
            Vec::from_iter(PEERS.iter().filter(|it| it.is_installed()).map(|it| (it, Vec::new())));
        for run in 1..=flags.runs {
            eprintln!("{name}: run {run} of {}", flags.runs);
            own.runs.push(start(place, &name, false).await?.cold);
            own.limit.push(tar(place, &dir.join(image).join(format), format)?);
            for (peer, seconds) in &mut peers {
                seconds.extend(peer.seconds(place.folder()?.path(), &name)?);
            }
        }
        peers.retain(|it| !it.1.is_empty());
        for (peer, seconds) in &peers {
            report.note(format!("{name} with {}: {:.1} s", peer.program, percentile(seconds, 50)));
        }
        let best = peers
            .into_iter()
            .map(|it| it.1)
            .min_by(|one, other| percentile(one, 50).total_cmp(&percentile(other, 50)));
        let against_peer = Figure {
            limit: best.unwrap_or_default(),
            ..Figure::alone(to_peer, "s", own.runs.clone())
        };
        report.add(own);
        report.add(against_peer);
    }
    let mut others = Figure {
        must: Must::RatioAtMost(2.0),
        ..Figure::alone("start_during_pull", "s", Vec::new())
    };
    for _ in 0..flags.runs {
        if let Some((idle, during)) = start(place, "large:gzip", true).await?.others {
            others.runs.push(during);
            others.limit.push(idle);
        }
    }
    report.add(others);
    report.note("limits: tar with two layers at once and sync; the fastest peer's pull and sync; a start without a pull");
    let packed =
        crate::namespace::shell(&format!("cat {}/large/gzip/blobs/*/* | wc -c", dir.display()))?;
    hosts::run(place, (&registry, packed.parse()?), flags.hosts, report).await
}

/// From `meros job run` until its `true` has ended.
async fn start(place: &Place, image: &str, has_others: bool) -> anyhow::Result<Start> {
    let (cluster, batch) = (place.with_agent(&["--containerizers=mesos"]).await?, free_address()?);
    let _batch = cluster.start_framework("batch", batch.port())?;
    cluster
        .until("the batch framework leads", async |it| {
            it.metric("master/frameworks_active").await.is_ok_and(|count| count > 0.0)
        })
        .await?;
    let run = |image: &str| {
        let (meros, master) = (place.binary().display(), cluster.address);
        let line = format!(
            "{meros} job run --master {master} --batch {batch} --image {REGISTRY}/{image} -- /bin/busybox true"
        );
        shell(cluster.dir.path(), &line).map(|it| it / 1e3)
    };
    let idle = (0..IDLE_STARTS).map(|_| run("tiny:gzip")).collect::<anyhow::Result<Vec<_>>>()?;
    shell(cluster.dir.path(), "sync -f .")?;
    thread::scope(|scope| {
        let (pull, mut during) = (scope.spawn(|| run(image)), Vec::new());
        while has_others && !pull.is_finished() {
            during.push(run("tiny:gzip")?);
        }
        let cold = pull.join().map_err(|_| anyhow!("the pull's thread has panicked"))??;
        let others = (!during.is_empty()).then(|| (percentile(&idle, 50), percentile(&during, 50)));
        Ok(Start { cold, others })
    })
}

/// It checks no digest. The largest layers come first.
fn tar(place: &Place, layout: &Path, format: &str) -> anyhow::Result<f64> {
    let folder = place.folder()?;
    shell(folder.path(), "sync -f .")?;
    let blobs = format!("ls -S $(find {}/blobs -type f -size +64k)", layout.display());
    let unpack = format!("xargs -P 2 -n 1 sh -c 'tar -x --{format} -C $(mktemp -d -p .) -f $0'");
    Ok(shell(folder.path(), &format!("{blobs} | {unpack}; sync -f ."))? / 1e3)
}
