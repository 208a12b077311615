//! `meros plugin test`: the contract tests.

use std::path::PathBuf;

use meros_cli_shared::failure::Failure;
use meros_plugin_host::contract::{Contract, Outcome};
use meros_plugin_host::supervision::Program;
use tokio::signal::unix::{SignalKind, signal};

#[derive(Debug, clap::Args)]
pub(crate) struct Flags {
    /// The plugin's file. It runs as you, and really prepares and releases made-up tasks
    program: PathBuf,
    /// The value of the label with which those tasks ask for it
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    parameter: String,
    /// The path of a secret that it should find in the namespace, and in no other
    #[arg(long, value_name = "PATH")]
    secret: Option<String>,
    /// The namespace of the tasks and the secret
    #[arg(long = "in-namespace", value_name = "NAME", default_value = "default")]
    in_namespace: String,
}

pub(super) async fn run(
    Flags { program, parameter, secret, in_namespace }: Flags,
) -> Result<(), Failure> {
    let failure = |error: std::io::Error| Failure::new(error.to_string());
    let name = program.file_name().unwrap_or_default().to_string_lossy();
    let file = Program::any(&program).map_err(Failure::new)?;
    let folder = tempfile::Builder::new().prefix("meros-plugin-").tempdir().map_err(failure)?;
    let output = |line: &str| errln!("        | {line}");
    let contract = Contract { parameter, namespace: in_namespace, secret, report, output };
    // The program has a process group of its own, which a terminal's signals don't reach.
    let mut interrupt = signal(SignalKind::interrupt()).map_err(failure)?;
    let mut terminate = signal(SignalKind::terminate()).map_err(failure)?;
    let interrupted = async {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
        }
    };
    match contract.run(&name, file, folder.path(), interrupted).await {
        Some(0) => Ok(()),
        Some(failures) => Err(Failure::new(format!("{name} has failed {failures} of the tests"))),
        None => Err(Failure::new("the tests were interrupted")),
    }
}

fn report(name: &str, outcome: &Outcome) {
    match outcome {
        Ok(()) => outln!("ok      {name}"),
        Err(why) => outln!("FAILED  {name}: {why}"),
    }
}
