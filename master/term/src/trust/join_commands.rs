//! Tells the operator of the first master how other hosts join, without putting tokens into a log.

use std::io::{self, IsTerminal};
use std::time::SystemTime;

use meros_master_core::registry::Trust;
use rustix::fs::fstat;

use crate::trust::{TOKEN_TTL, tokens};

/// Prints the commands for the cluster whose master is at the address `at`.
pub fn print_join_commands(trust: &Trust, at: &str) {
    if is_output_logged() {
        println!("This cluster takes other hosts in. To see how, run:\n");
        println!("    meros master tokens --master {at}\n");
    } else {
        let until = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default() + TOKEN_TTL;
        let [master, agent] = tokens(trust, Some(until));
        println!("This cluster takes other hosts in. On each of them run one of, within a day:\n");
        println!("    meros master --join {master}@{at}\n    meros agent --join {agent}@{at}\n");
    }
    println!("To run apps, start on any host: meros marathon --master {at}");
    println!("Each role also needs credentials, or --allow-anonymous.\n");
}

/// Whether standard output goes where the log goes, as under systemd and with `2>&1`, or is that of a
/// container. A script that reads it separately gets the tokens.
fn is_output_logged() -> bool {
    let (output, log) = (fstat(io::stdout()), fstat(io::stderr()));
    let is_log = match (output, log) {
        (Ok(output), Ok(log)) => (output.st_dev, output.st_ino) == (log.st_dev, log.st_ino),
        _ => true,
    };
    std::process::id() == 1 || (is_log && !io::stdout().is_terminal())
}
