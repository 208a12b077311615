//! `--volume`, `--mount` and `--config`: files from outside the image.

use std::fs::File;
use std::io::Read as _;

use meros_draft::mounts::{Mount, mount, volume};
use meros_draft::words::{NO_TEMPLATES, has_template};
use meros_draft::{Draft, configs};
use meros_proto::docker_values::fields;

use super::warn;
use crate::failure::Failure;

/// As much as a `data:` URI holds.
const CONFIG_BYTES_MAX: u64 = 1 << 20;

#[derive(Debug, clap::Args)]
pub(super) struct StorageFlags {
    /// Mount a directory of the agent, or a Docker volume by its name
    #[arg(short, long, help_heading = "Storage", value_name = "SOURCE:TARGET[:ro]", value_parser = volume)]
    volume: Vec<Mount>,
    /// Mount something: type=bind|volume|tmpfs,source=SOURCE,target=PATH,readonly, and Docker's other parts
    #[arg(long, help_heading = "Storage", visible_alias = "mount-add", value_name = "MOUNT", value_parser = mount)]
    mount: Vec<Mount>,
    /// Send a local file along with the app, and mount it read-only
    #[arg(long, help_heading = "Storage", visible_alias = "config-add", value_name = "source=./FILE,target=PATH", value_parser = config)]
    config: Vec<Config>,
}

#[derive(Debug, Clone)]
struct Config {
    file: String,
    target: String,
    mode: u32,
}

impl StorageFlags {
    pub(super) fn apply(&self, draft: &mut Draft) -> Result<(), Failure> {
        for mount in self.volume.iter().chain(&self.mount) {
            if has_template(&mount.option) {
                return Err(Failure::new(format!("{}: {NO_TEMPLATES}", mount.option)));
            }
            mount.add_to(draft)?;
        }
        for Config { file, target, mode } in &self.config {
            let option = format!("--config {file}");
            draft.docker(&option)?;
            let content = read(file).map_err(|why| Failure::new(format!("{option}: {why}")))?;
            if let Some(warning) = configs::add(draft, target, &content, *mode, &option) {
                warn(&option, warning);
            }
        }
        Ok(())
    }
}

fn config(text: &str) -> Result<Config, String> {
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
    let file = file.ok_or("source=./FILE is missing")?;
    let Some((_, name)) = file.rsplit_once('/') else {
        return Err(format!("the cluster stores no configs: name a local file, as in ./{file}"));
    };
    let target = format!("/{}", target.as_deref().unwrap_or(name).trim_start_matches('/'));
    Ok(Config { file, target, mode })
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
