//! `meros plugin`: the plugins that are programs.

mod list;
mod test;

use meros_cli_shared::failure::Failure;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Order {
    /// List the plugins of all roles, with their health
    List(list::Flags),
    /// Run a program as a role would, and check that it keeps the protocol. Needs no cluster
    Test(test::Flags),
    /// Print the protocol's .proto file
    Proto,
}

pub(crate) async fn run(order: Order) -> Result<(), Failure> {
    match order {
        Order::List(flags) => list::run(flags).await,
        Order::Test(flags) => test::run(flags).await,
        Order::Proto => {
            outln!("{}", meros_plugin_host::protocol::PROTO.trim_end());
            Ok(())
        }
    }
}
