//! Fuzzes each parser that reads from the network or from the files of users: it must not panic, and its memory must stay in
//! proportion to the input.
//!
//! `cargo test` gives each target a number of inputs from one seed (`MEROS_FUZZ_INPUTS`,
//! `MEROS_FUZZ_SEED`). `cargo run --release -p meros-fuzz -- [TARGET]...` continues until it finds
//! something, or for `--seconds`. Both print the failing input as a Rust byte string: add it to the
//! seeds of its target.
//!
//! The targets are functions from bytes, so that other fuzzers can use them too; [`mutate`] creates
//! new inputs from old ones, and [`run`] feeds them.

mod mutate;
mod run;

use std::time::{Duration, Instant};

use clap::Parser;
use meros_fuzz::all;

use crate::run::Fuzzer;

#[derive(Debug, Parser)]
struct Cli {
    /// What to feed [default: all in turns]
    #[arg(value_name = "TARGET")]
    targets: Vec<String>,
    /// The seed; runs of one seed are identical [default: the time]
    #[arg(long)]
    seed: Option<u64>,
    /// Stop after this time
    #[arg(long)]
    seconds: Option<u64>,
}

/// The number of inputs between two checks of the time.
const ROUND: usize = 1_000;

fn main() -> anyhow::Result<()> {
    let cli = Cli::parse();
    let unknown = cli.targets.iter().find(|name| all().all(|target| target.name != **name));
    if let Some(name) = unknown {
        let names: Vec<&str> = all().map(|target| target.name).collect();
        anyhow::bail!("there is no target {name}: {}", names.join(", "));
    }
    let seed = cli.seed.unwrap_or_else(|| {
        let since = std::time::SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        since.as_secs()
    });
    println!("seed {seed}");
    let wanted = |name: &str| cli.targets.is_empty() || cli.targets.iter().any(|one| one == name);
    let targets = all().filter(|target| wanted(target.name));
    let mut fuzzers: Vec<Fuzzer> = targets.map(|target| Fuzzer::new(target, seed)).collect();
    let end = cli.seconds.map(|seconds| Instant::now() + Duration::from_secs(seconds));
    let mut rounds = 0_usize;
    while end.is_none_or(|end| Instant::now() < end) {
        for fuzzer in &mut fuzzers {
            if let Err(found) = fuzzer.feed(ROUND) {
                anyhow::bail!("{found}");
            }
        }
        rounds += 1;
        if rounds.is_multiple_of(100) {
            println!("{} inputs for each of {} targets", rounds * ROUND, fuzzers.len());
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of inputs for each target, unless `MEROS_FUZZ_INPUTS` is set.
    const INPUTS: u64 = 500;

    fn variable(name: &str) -> Option<u64> {
        let text = std::env::var(name).ok()?;
        Some(text.parse().unwrap_or_else(|error| panic!("{name}={text}: {error}")))
    }

    /// One test for all targets, because allocations are counted for the whole process.
    #[test]
    fn arbitrary_input_is_parsed_or_refused_with_bounded_memory() {
        let inputs = variable("MEROS_FUZZ_INPUTS").unwrap_or(INPUTS);
        let seed = variable("MEROS_FUZZ_SEED").unwrap_or_default();
        let is_root = nix::unistd::geteuid().is_root();
        for target in all() {
            if target.name == "layer" && !is_root {
                eprintln!("skipped: the target layer needs root");
                continue;
            }
            let accepts = (target.seeds)().iter().any(|seed| (target.read)(seed));
            assert!(accepts, "{} refuses all its seeds", target.name);
            if let Err(found) = Fuzzer::new(target, seed).feed(inputs as usize) {
                panic!("{found}");
            }
        }
    }
}
