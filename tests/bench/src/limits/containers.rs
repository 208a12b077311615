//! The rates at which the kernel alone, runc and Docker run containers of busybox's `true`. Blocks.

use std::path::Path;
use std::process::Command;
use std::time::Instant;

use anyhow::ensure;

/// Makes the root file system, the image `busybox.tar`, runc's bundle and the bare program.
const PREPARE: &str = r#"
mkdir -p rootfs/bin rootfs/proc rootfs/sys rootfs/dev
cp /bin/busybox rootfs/bin; ln -s busybox rootfs/bin/true
tar -C rootfs -cf layer.tar .
echo '{"rootfs":{"diff_ids":["sha256:'$(sha256sum layer.tar | cut -c-64)'"]}}' > image.json
echo '[{"Config":"image.json","Layers":["layer.tar"]}]' > manifest.json
tar -cf busybox.tar layer.tar image.json manifest.json
runc spec; sed -i 's/"terminal": true/"terminal": false/; s/"sh"/"true"/; s/"network"/"cgroup"/' config.json
cc -std=gnu2x -O2 -Wall -Werror -o bare_container bare_container.c
"#;

pub(crate) fn prepare(directory: &Path) -> anyhow::Result<()> {
    std::fs::write(directory.join("bare_container.c"), include_str!("bare_container.c"))?;
    seconds(directory, PREPARE).map(drop)
}

/// Four at a time, as the others. `scratch` is an empty directory.
pub(crate) fn bare(directory: &Path, scratch: &Path, count: u32) -> anyhow::Result<f64> {
    let one =
        format!("mkdir @; cd @; {0}/bare_container {0}/rootfs {1}", directory.display(), count / 4);
    Ok(f64::from(count) / seconds(scratch, &format!("seq 4 | xargs -P 4 -I @ sh -ec '{one}'"))?)
}

pub(crate) fn runc(directory: &Path) -> anyhow::Result<f64> {
    Ok(200.0
        / seconds(directory, "seq 200 | xargs -P 4 -I @ runc --root state run meros-bench-$$-@")?)
}

pub(crate) fn docker(socket: &Path) -> anyhow::Result<f64> {
    let run = format!(
        "docker -H unix://{} run --rm --pull never --network host busybox true",
        socket.display()
    );
    Ok(40.0 / seconds(Path::new("/"), &format!("seq 40 | xargs -P 4 -n 1 {run}"))?)
}

fn seconds(directory: &Path, script: &str) -> anyhow::Result<f64> {
    let began = Instant::now();
    ensure!(
        Command::new("sh").args(["-ec", script]).current_dir(directory).status()?.success(),
        "failed: {script}"
    );
    Ok(began.elapsed().as_secs_f64())
}
