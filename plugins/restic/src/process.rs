//! One run of restic. Secrets are only in its environment, and it ends with its future or with this process.

use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::sync::Arc;
use std::{env, io};

use meros_objects::Spec;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, BufReader};
use tokio::process::Command;

use crate::Repository;

/// What is read of each stream: enough for a list of 50,000 snapshots.
pub(crate) const OUTPUT_BYTES: usize = 64 << 20;
/// Later releases go on like this for 15 minutes, also with a wrong key or a missing bucket.
const RETRY: &[u8] = b"Stat(<config/>) returned error";
/// All that restic gets of this process's environment.
const INHERITED: [&str; 8] = [
    "PATH",
    "TMPDIR",
    "SSL_CERT_FILE",
    "SSL_CERT_DIR",
    "HTTPS_PROXY",
    "https_proxy",
    "NO_PROXY",
    "no_proxy",
];

type Preparation = Arc<dyn Fn(&mut std::process::Command) + Send + Sync>;

/// The program, for one repository. All errors are for the user.
#[derive(Clone)]
pub struct Restic {
    pub(crate) repository: Repository,
    pub(crate) cache: PathBuf,
    preparations: Vec<Preparation>,
}

impl Restic {
    /// `cache` is a private folder, which restic makes.
    ///
    /// # Errors
    /// The host lacks the program or the directory, or the destination is invalid.
    pub async fn new(repository: Repository, cache: &Path) -> Result<Self, String> {
        let destination = &repository.destination;
        destination.credentials.as_ref().ok_or("the destination has no credentials")?;
        destination.validate()?;
        let path = env::var_os("PATH").unwrap_or_default();
        if !env::split_paths(&path).any(|it| it.join("restic").is_file()) {
            return Err("the program restic is missing: install the package restic".to_owned());
        }
        // restic would create it, also where a file system should have been mounted.
        if destination.is_directory() {
            let found = tokio::fs::metadata(&destination.url).await;
            found.map_err(|error| format!("the directory {}: {error}", destination.url))?;
        }
        let cache = std::path::absolute(cache).map_err(|error| error.to_string())?;
        Ok(Self { repository, cache, preparations: Vec::new() })
    }

    /// Lets `prepare` change each of its commands, after earlier ones.
    pub fn prepared_by(
        mut self,
        prepare: impl Fn(&mut std::process::Command) + Send + Sync + 'static,
    ) -> Self {
        self.preparations.push(Arc::new(prepare));
        self
    }

    /// Returns what it has printed, if it succeeds.
    pub(crate) async fn run(&self, arguments: &[&str]) -> Result<Vec<u8>, String> {
        let output = self.output(Path::new("/"), arguments).await?;
        if output.status.success() { Ok(output.stdout) } else { Err(complaint(&output)) }
    }

    pub(crate) async fn output(&self, folder: &Path, arguments: &[&str]) -> Result<Output, String> {
        let mut command = self.command();
        let running = async {
            let mut child = command.args(arguments).current_dir(folder).spawn()?;
            let (stdout, stderr) =
                tokio::try_join!(read(child.stdout.take()), read(child.stderr.take()))?;
            io::Result::Ok(Output { status: child.wait().await?, stdout, stderr })
        };
        running.await.map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => "the package util-linux is missing".to_owned(),
            io::ErrorKind::Unsupported => "a namespace's backup needs Linux 5.10".to_owned(),
            _ => format!("restic: {error}"),
        })
    }

    fn command(&self) -> Command {
        let Repository { destination, folder } = &self.repository;
        let credentials = destination.credentials.clone().unwrap_or_default();
        // Otherwise it could outlive an agent, and complete a snapshot of a program that writes again.
        let mut command = Command::new("setpriv");
        command.args(["--pdeathsig=KILL", "restic", "--quiet", "--cleanup-cache"]);
        command.kill_on_drop(true).env_clear();
        self.preparations.iter().for_each(|prepare| prepare(command.as_std_mut()));
        command.envs(INHERITED.iter().filter_map(|it| Some((it, env::var_os(it)?))));
        command.env("RESTIC_CACHE_DIR", &self.cache).env("TZ", "UTC").envs([
            ("RESTIC_REPOSITORY", format!("{}/{folder}", destination.url.trim_end_matches('/'))),
            ("RESTIC_PASSWORD", credentials.password),
            ("AWS_ACCESS_KEY_ID", credentials.access_key_id),
            ("AWS_SECRET_ACCESS_KEY", credentials.secret_access_key),
            ("AWS_DEFAULT_REGION", destination.region.clone()),
        ]);
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }
}

async fn read(stream: Option<impl AsyncRead + Unpin>) -> io::Result<Vec<u8>> {
    let mut stream = BufReader::new(stream.expect("it is piped")).take(OUTPUT_BYTES as u64);
    let (mut all, mut line, mut retries) = (Vec::new(), Vec::new(), 0);
    while stream.read_until(b'\n', &mut line).await? > 0 {
        retries += u8::from(line.starts_with(RETRY));
        if retries == 3 {
            let text = String::from_utf8_lossy(&line);
            return Err(io::Error::other(text.split_once(": ").map_or(&*text, |it| it.1).trim()));
        }
        all.append(&mut line);
    }
    tokio::io::copy(stream.get_mut(), &mut tokio::io::sink()).await.map(|_| all)
}

/// Why it has failed, as one line. Later releases say that in JSON.
pub(crate) fn complaint(output: &Output) -> String {
    let text = String::from_utf8_lossy(&output.stderr);
    let message = |line: &str| {
        let parsed: Value = serde_json::from_str(line).unwrap_or_default();
        parsed["message"].as_str().unwrap_or(line).replace(char::is_control, " ")
    };
    match Vec::from_iter(text.lines().take(5).map(message)).join(" ").trim() {
        "" => format!("restic has ended with {}", output.status),
        line => format!("restic: {:.1000}", line.trim_start_matches("Fatal: ")),
    }
}
