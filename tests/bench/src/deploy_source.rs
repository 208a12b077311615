//! From a changed line of source to its first answer, and large pushes to the cluster's registry.
//!
//! Users' own programs do the work: `meros deploy`, and skopeo for both registries.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::sleep;

use crate::cluster::{Cluster, Place, free_address};
use crate::report::{Figure, Must, Report, since};
use crate::script::shell;
use crate::{docker_registry, secured};

const DOCKERFILE: &str = "FROM busybox
RUN head -c 20000000 /dev/urandom >/libraries
COPY page /www/
RUN md5sum /www/page >/www/sum
EXPOSE 8000
CMD [\"httpd\", \"-f\", \"-p\", \"8000\", \"-h\", \"/www\"]
";
const DOMAIN: &str = "site.test";
const PUSHES: usize = 10;
const PATIENCE: Duration = Duration::from_secs(120);

#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// A folder with the images busybox and buildah, as `tests/images/make` prints it
    #[arg(long, env = "MEROS_TEST_IMAGES")]
    images: PathBuf,
    /// The folder into which `tests/run` has installed Buildah [default: buildah, beside the images]
    #[arg(long, value_name = "DIR")]
    buildah: Option<PathBuf>,
    /// The size of a pushed image
    #[arg(long, default_value_t = 1_000)]
    megabytes: u64,
    #[arg(long, default_value_t = 5)]
    runs: usize,
}

pub(crate) async fn run(flags: &Flags, place: &Place, report: &mut Report) -> anyhow::Result<()> {
    changes(flags, place, report).await?;
    pushes(flags, place, report).await?;
    pushes_beside_elections(flags, place, report).await?;
    report.note("limit of a change: 1.3 times Buildah's own cached build, plus 1 s");
    report.note("limit of a push: skopeo to docker-registry, with TLS too");
    Ok(())
}

async fn changes(flags: &Flags, place: &Place, report: &mut Report) -> anyhow::Result<()> {
    let mut cluster = secured::start(place).await?;
    let _marathon = secured::marathon(place, &mut cluster).await?;
    let _batch = secured::batch(place, &mut cluster).await?;
    let _agent = secured::agent_with_images(place, &cluster, &flags.images)?;
    let (_gateway, front) = secured::gateway(place, &mut cluster).await?;
    cluster.until_agents(1).await?;
    let (dir, meros) = (cluster.dir.path(), || secured::command(place.binary(), &cluster));
    ensure!(meros().args(["image", "builder", "buildah"]).output()?.status.success(), "no builder");
    let (site, images) = (dir.join("site"), fs::canonicalize(&flags.images)?);
    fs::create_dir(&site)?;
    fs::write(site.join("Dockerfile"), DOCKERFILE)?;
    let prefix = flags.buildah.clone().unwrap_or_else(|| images.with_file_name("buildah"));
    ensure!(
        prefix.join("bin/buildah").exists(),
        "Buildah is missing: micromamba create -p {} -c conda-forge buildah=1.43",
        prefix.display()
    );
    let buildah = |line: &str| {
        let (program, policy) =
            (prefix.join("bin/buildah"), prefix.join("etc/containers/policy.json"));
        // It looks for netavark also where a build has no network of its own. Its mounts end with the namespace.
        let script = format!(
            "ln -sf /bin/true netavark; CONTAINERS_HELPER_BINARY_DIR=$PWD unshare -m '{}' --root own --runroot run \
             --storage-driver overlay {line} --signature-policy '{}'",
            program.display(),
            policy.display()
        );
        move |what: &str| shell(dir, &format!("{script} {what}"))
    };
    buildah("pull")(&format!("docker-archive:{}/busybox.tar", images.display()))?;
    let build = buildah("build --isolation chroot --network host --layers --format docker");

    let mut whole = Figure::alone("a changed line answers", "ms", Vec::new());
    let mut own = Figure::alone("Buildah's own cached build", "ms", Vec::new());
    for run in 0..=flags.runs {
        let text = format!("version {run}.");
        fs::write(site.join("page"), &text)?;
        let built = build("--ulimit nofile=1024:1024 --ulimit nproc=1024:1024 site")?;
        let began = Instant::now();
        let mut deploy = meros();
        deploy.arg("deploy").arg(&site).args(["--domain", DOMAIN, "--", "--stop-grace-period=0s"]);
        let deploying = deploy.stdout(Stdio::null()).stderr(Stdio::piped()).spawn()?;
        while !page(front).await.is_ok_and(|it| it.ends_with(&text)) && began.elapsed() < PATIENCE {
            sleep(Duration::from_millis(10)).await;
        }
        let (took, ended) = (since(began), deploying.wait_with_output()?);
        ensure!(ended.status.success(), "{}", String::from_utf8_lossy(&ended.stderr));
        ensure!(page(front).await?.ends_with(&text), "{DOMAIN} doesn't answer");
        // The first run fills the caches.
        if run > 0 {
            whole.runs.push(took);
            whole.limit.push(1.3 * built + 1_000.0);
            own.runs.push(built);
        }
    }
    report.add(Figure { must: Must::RatioAtMost(1.0), ..whole });
    report.add(own);
    Ok(())
}

async fn page(front: SocketAddr) -> anyhow::Result<String> {
    let (mut stream, mut answer) = (TcpStream::connect(front).await?, String::new());
    let request = format!("GET /page HTTP/1.1\r\nHost: {DOMAIN}\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    stream.read_to_string(&mut answer).await?;
    Ok(answer)
}

async fn pushes(flags: &Flags, place: &Place, report: &mut Report) -> anyhow::Result<()> {
    let cluster = secured::start(place).await?;
    let (dir, peer) = (cluster.dir.path(), free_address()?);
    shell(
        dir,
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=a -keyout key -out cert",
    )?;
    let tls = json!({"certificate": dir.join("cert"), "key": dir.join("key")});
    let _peer = docker_registry::start(dir, &json!({"addr": peer, "tls": tls}))?;
    let pusher = Pusher::new(flags, &cluster)?;
    let mut rate = Figure::alone("a push of a new image", "MB/s", Vec::new());
    for _ in 0..flags.runs.min(3) {
        pusher.make_image("one")?;
        for (rates, server) in [(&mut rate.runs, cluster.address), (&mut rate.limit, peer)] {
            shell(dir, "sync -f .")?;
            rates.push(flags.megabytes as f64 * 1e3 / shell(dir, &pusher.line("one", server))?);
        }
    }
    report.add(Figure { must: Must::RatioAtLeast(1.0), ..rate });

    let (master, script) = (cluster.masters.only(), pusher.all_at_once(cluster.address)?);
    let (before, mut most) = (master.private_bytes()?, 0);
    let mut pushing = Command::new("sh").args(["-ec", &script]).current_dir(dir).spawn()?;
    while pushing.try_wait()?.is_none() {
        most = most.max(master.private_bytes()?);
        sleep(Duration::from_millis(50)).await;
    }
    ensure!(pushing.wait()?.success(), "a push has failed");
    let growth = vec![most.saturating_sub(before) as f64 / 1e6];
    report.add(Figure {
        must: Must::AtMost(100.0),
        ..Figure::alone("more memory in ten pushes", "MB", growth)
    });
    Ok(())
}

/// The three masters share one disk, which is the worst case for their logs.
async fn pushes_beside_elections(
    flags: &Flags,
    place: &Place,
    report: &mut Report,
) -> anyhow::Result<()> {
    let cluster = place.three_masters().await?;
    // Four copies of each image have to fit.
    let pusher = Pusher { bytes: flags.megabytes * 1_000_000 / 3, ..Pusher::new(flags, &cluster)? };
    let (leader, before) = cluster.masters.leader(&cluster.http).await?;
    shell(cluster.dir.path(), &pusher.all_at_once(leader)?)?;
    let elections = vec![(cluster.masters.leader(&cluster.http).await?.1 - before) as f64];
    report.add(Figure {
        must: Must::AtMost(0.0),
        ..Figure::alone("elections in ten pushes", "", elections)
    });
    Ok(())
}

struct Pusher<'a> {
    dir: &'a Path,
    bytes: u64,
    login: String,
}

impl<'a> Pusher<'a> {
    fn new(flags: &Flags, cluster: &'a Cluster) -> anyhow::Result<Self> {
        let header = cluster.masters.admin.as_deref().unwrap_or("Bearer none");
        let token = header.strip_prefix("Bearer ").context("the admin has a token")?;
        Ok(Self {
            dir: cluster.dir.path(),
            bytes: flags.megabytes * 1_000_000,
            login: format!("any:{token}"),
        })
    }

    /// Writes an image in skopeo's format `dir`. Its layer is random behind the header of gzip, so nobody compresses it.
    fn make_image(&self, name: &str) -> anyhow::Result<()> {
        let script = format!(
            r#"rm -rf {name}; mkdir {name}; cd {name}
            {{ printf '\037\213\010'; openssl enc -aes-128-ctr -pbkdf2 -k "$(date +%N)" </dev/zero 2>/dev/null | head -c {bytes}; }} >layer
            layer=$(openssl sha256 -r layer | cut -c -64); mv layer $layer
            printf '{{"architecture":"amd64","os":"linux","rootfs":{{"type":"layers","diff_ids":["sha256:%s"]}}}}' $layer >config
            config=$(sha256sum config | cut -c -64); mv config $config
            part() {{ printf '{{"mediaType":"application/vnd.oci.image.%s","digest":"sha256:%s","size":%s}}' $1 $2 $(stat -c %s $2); }}
            printf '{{"schemaVersion":2,"mediaType":"application/vnd.oci.image.manifest.v1+json","config":%s,"layers":[%s]}}' \
                $(part config.v1+json $config) $(part layer.v1.tar+gzip $layer) >manifest.json"#,
            bytes = self.bytes
        );
        shell(self.dir, &script).map(drop)
    }

    fn line(&self, name: &str, server: SocketAddr) -> String {
        let options = format!(
            "--quiet --insecure-policy --dest-tls-verify=false --dest-creds {}",
            self.login
        );
        format!("skopeo copy {options} dir:{name} docker://{server}/images/default/{name}")
    }

    /// Makes the images, and returns the script that pushes them.
    fn all_at_once(&self, server: SocketAddr) -> anyhow::Result<String> {
        let mut script = String::new();
        for name in (0..PUSHES).map(|number| format!("image{number}")) {
            self.make_image(&name)?;
            script = format!("{script}{} & all=\"$all $!\"\n", self.line(&name, server));
        }
        shell(self.dir, "sync -f .")?;
        Ok(script + "for one in $all; do wait $one; done")
    }
}
