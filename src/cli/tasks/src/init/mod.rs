//! `meros app init` and `meros job init`: a commented file to start from, which runs as it is.

use std::fs::File;
use std::io::{ErrorKind, Write as _};
use std::path::PathBuf;

use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::print::print;
use serde_json::Value;

#[derive(Debug, clap::Args)]
pub struct Flags {
    /// The file to create; `-` prints it [default: app.yaml or job.yaml]
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
    /// The id in it
    #[arg(long, value_name = "ID", default_value = "example")]
    name: String,
    /// Run this image instead of a command on the agents
    #[arg(long, value_name = "IMAGE")]
    image: Option<String>,
}

/// What a file defines.
#[derive(Debug, Clone, Copy)]
pub enum Kind {
    App,
    Job,
}

pub fn run(kind: Kind, flags: &Flags) -> Result<(), Failure> {
    let text = fill(kind, flags);
    let default = match kind {
        Kind::App => "app.yaml",
        Kind::Job => "job.yaml",
    };
    let path = flags.file.clone().unwrap_or_else(|| default.into());
    if path.as_os_str() == "-" {
        print(format_args!("{text}"));
        return Ok(());
    }
    let name = path.display();
    File::create_new(&path).and_then(|mut file| file.write_all(text.as_bytes())).map_err(
        |error| match error.kind() {
            ErrorKind::AlreadyExists => {
                Failure::new(format!("{name} exists")).hint("name another file, or `-` to print it")
            }
            _ => Failure::new(format!("write {name}: {error}")),
        },
    )?;
    outln!("wrote {name}; edit it, and run `meros apply -f {name}`");
    Ok(())
}

/// In a template, lines that begin with `+` are only for images, and those with `!` only for commands.
fn fill(kind: Kind, Flags { name, image, .. }: &Flags) -> String {
    let template = match kind {
        Kind::App => include_str!("app.template"),
        Kind::Job => include_str!("job.template"),
    };
    let (kept, dropped) = if image.is_some() { ('+', '!') } else { ('!', '+') };
    let lines = template.split_inclusive('\n').filter(|line| !line.starts_with(dropped));
    let text: String = lines.map(|line| line.strip_prefix(kept).unwrap_or(line)).collect();
    // A JSON string is one in YAML too.
    let quoted = |text: &str| Value::from(text).to_string();
    text.replace("@ID@", &quoted(name)).replace("@IMAGE@", &quoted(image.as_deref().unwrap_or("")))
}
