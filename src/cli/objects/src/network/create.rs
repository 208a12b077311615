//! `meros network create`.

use meros_cli_shared::client::api::Api;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::Place;
use meros_objects::Spec;
use meros_objects::kinds::network::Network;
use serde_json::json;

use super::{Hosts, OFF};

#[derive(Debug, clap::Args)]
pub struct Flags {
    /// Its name: up to 63 of a-z and 0-9, with - or _ between them
    name: String,
    /// Give its members no way out of the cluster's networks
    #[arg(long)]
    internal: bool,
    #[arg(long, short, hide = true)]
    driver: Option<String>,
    #[arg(long, hide = true)]
    subnet: Vec<String>,
    #[command(flatten)]
    place: Place,
}

pub(super) async fn run(flags: Flags) -> Result<(), Failure> {
    let Flags { name, internal, driver, subnet, place } = flags;
    if driver.is_some_and(|it| it != "overlay") {
        return Err(Failure::new("--driver: each network spans all hosts, as overlay does")
            .hint("leave it out"));
    }
    if !subnet.is_empty() {
        return Err(Failure::new("--subnet: all networks share the addresses of the pools")
            .hint("leave it out; `meros network pool add` adds addresses"));
    }
    let created = place.objects(Network::KIND).create(&name, json!(Network { internal })).await?;
    outln!("{} is created", created.key);
    if Hosts::read(&Api::master(&place.cluster.master)).await.is_ok_and(|it| !it.0.enabled) {
        errln!("warning: {OFF}");
    }
    Ok(())
}
