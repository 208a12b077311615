//! `--volume`, `--mount`, `--secret` and `--config`: files from outside the image.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read as _;

use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::marathon::Info;
use meros_cli_shared::failure::Failure;
use meros_draft::mounts::{Mount, mount, volume};
use meros_draft::secrets::{self, Attachment, Target};
use meros_draft::{Draft, configs};
use meros_proto::docker_values::fields;

use super::warn;

/// As much as a `data:` URI holds.
const CONFIG_BYTES_MAX: u64 = 1 << 20;

#[derive(Debug, clap::Args)]
pub(super) struct StorageFlags {
    /// Mount a directory of the agent, or a volume by its name
    #[arg(short, long, help_heading = "Storage", value_name = "SOURCE:TARGET[:ro]", value_parser = volume)]
    pub(super) volume: Vec<Mount>,
    /// Mount something: type=bind|volume|tmpfs,source=SOURCE,target=PATH,readonly, and Docker's other parts
    #[arg(long, help_heading = "Storage", visible_alias = "mount-add", value_name = "MOUNT", value_parser = mount)]
    mount: Vec<Mount>,
    /// Give it a secret, as /run/secrets/NAME. Parts: source, target or env, uid, gid, mode, signal, key
    #[arg(long, help_heading = "Storage", visible_alias = "secret-add", value_name = "NAME|source=NAME,env=VARIABLE", value_parser = secrets::secret)]
    secret: Vec<Attachment>,
    /// Give it a config, as /NAME, with the same parts. source=./FILE sends a local file along with the app
    #[arg(long, help_heading = "Storage", visible_alias = "config-add", value_name = "NAME|source=NAME,target=PATH", value_parser = config)]
    config: Vec<Config>,
    /// Set by [`StorageFlags::ask`].
    #[arg(skip)]
    has_cluster_volumes: bool,
}

#[derive(Debug, Clone)]
enum Config {
    Stored(Attachment),
    Local { file: String, target: String, mode: u32 },
}

impl StorageFlags {
    /// Finds out what the name of a volume means in this cluster.
    pub(super) async fn ask(&mut self, marathon: &Api) {
        if self.volume.iter().chain(&self.mount).any(Mount::names_volume) {
            self.has_cluster_volumes = Info::ask(marathon).await.has_volumes();
        }
    }

    pub(super) fn apply(&self, draft: &mut Draft) -> Result<(), Failure> {
        let mut by_target = BTreeMap::new();
        for mount in self.volume.iter().chain(&self.mount) {
            if let Some(earlier) = by_target.insert(&mount.target, &mount.option) {
                errln!("warning: {earlier} is ignored: {} has the same path", mount.option);
            }
            mount.add_to(draft, self.has_cluster_volumes)?;
        }
        self.secret.iter().for_each(|it| it.add_to(draft, "--secret"));
        for config in &self.config {
            let (file, target, mode) = match config {
                Config::Local { file, target, mode } => (file, target, mode),
                Config::Stored(stored) => {
                    if let Target::File(path) = &stored.target {
                        configs::remove(
                            draft,
                            &format!("/{}", path.trim_start_matches('/')),
                            "--config",
                        );
                    }
                    stored.add_to(draft, "--config");
                    continue;
                }
            };
            let option = format!("--config {file}");
            draft.docker(&option)?;
            secrets::remove(draft, true, target, &option);
            let content = read(file).map_err(|why| Failure::new(format!("{option}: {why}")))?;
            if let Some(warning) = configs::add(draft, target, &content, *mode, &option) {
                warn(&option, warning);
            }
        }
        Ok(())
    }
}

fn config(text: &str) -> Result<Config, String> {
    let is_local = |field: &String| {
        let (key, value) = field.split_once('=').unwrap_or(("source", field));
        matches!(&*key.to_ascii_lowercase(), "source" | "src") && value.contains('/')
    };
    if !fields(text)?.iter().any(is_local) {
        return secrets::config(text).map(Config::Stored);
    }
    let (mut file, mut target, mut mode) = (None, None, configs::MODE);
    for field in fields(text)? {
        let (key, value) = field.split_once('=').unwrap_or(("source", &field));
        match (&*key.to_ascii_lowercase(), value) {
            ("source" | "src", _) => file = Some(value.to_owned()),
            ("target", _) => target = Some(value.to_owned()),
            ("mode", _) => {
                mode =
                    u32::from_str_radix(value, 8).map_err(|_| "expecting a mode such as 0444")?;
            }
            // All users can read it, so its owner makes no difference.
            ("uid" | "gid", _) => {}
            _ => return Err(format!("unknown part {key:?}: use source, target, mode")),
        }
    }
    let file = file.unwrap_or_default();
    let name = file.rsplit('/').next().unwrap_or_default();
    let target = format!("/{}", target.as_deref().unwrap_or(name).trim_start_matches('/'));
    Ok(Config::Local { file, target, mode })
}

fn read(file: &str) -> Result<Vec<u8>, String> {
    let mut content = Vec::new();
    let length =
        File::open(file).and_then(|it| it.take(CONFIG_BYTES_MAX + 1).read_to_end(&mut content));
    match length.map_err(|error| error.to_string())? as u64 {
        ..=CONFIG_BYTES_MAX => Ok(content),
        _ => Err("it is larger than 1 MiB".to_owned()),
    }
}
