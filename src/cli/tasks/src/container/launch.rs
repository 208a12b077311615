//! `meros container launch`: LAUNCH_CONTAINER.

use meros_cli_shared::failure::Failure;
use meros_draft::units;
use meros_sdk::http::{Method, StatusCode};
use serde_json::{Value, json};

use super::Which;
use crate::exec;

#[derive(Debug, clap::Args)]
pub struct Flags {
    #[command(flatten)]
    which: Which,
    /// The program and its arguments [default: the image's]
    #[arg(trailing_var_arg = true, required_unless_present_any = ["image", "container_info"])]
    command: Vec<String>,
    /// Run it in this image instead of the host's files
    #[arg(long, value_parser = meros_draft::words::image, conflicts_with = "container_info")]
    image: Option<String>,
    /// A ContainerInfo of Mesos, for volumes, networks and other settings
    #[arg(long, value_name = "JSON", value_parser = container_info)]
    container_info: Option<Value>,
    /// CPUs. They aren't deducted from offers [default: 0.1; a nested one shares its parent's]
    #[arg(long, value_parser = units::cpus)]
    cpus: Option<f64>,
    /// Memory, likewise [default: 128m]
    #[arg(short, long, value_name = "SIZE", value_parser = units::mebibytes)]
    memory: Option<f64>,
    /// Run as this user
    #[arg(short, long)]
    user: Option<String>,
    /// Set a variable. Without a value it gets the one that it has here
    #[arg(short, long, value_name = "NAME[=VALUE]")]
    env: Vec<String>,
}

pub(super) async fn run(flags: Flags) -> Result<(), Failure> {
    let Flags { which, command, image, container_info, cpus, memory, user, env } = flags;
    let new = which.find().await?;
    let image = image.map(|name| json!({"type": "MESOS", "mesos": {"image": {"type": "DOCKER", "docker": {"name": name}}}}));
    let mut launch = json!({
        "container_id": new.container_id(),
        "command": {
            "shell": false, "value": command.first(), "arguments": command, "user": user,
            "environment": exec::environment(&env),
        },
        "container": image.or(container_info),
    });
    let is_nested = new.id.parent().is_some();
    if !is_nested || cpus.or(memory).is_some() {
        let scalar =
            |name, value: f64| json!({"name": name, "type": "SCALAR", "scalar": {"value": value}});
        launch["resources"] =
            json!([scalar("cpus", cpus.unwrap_or(0.1)), scalar("mem", memory.unwrap_or(128.0))]);
        if is_nested {
            launch["container"]["type"] = "MESOS".into();
            launch["container"]["linux_info"]["share_cgroups"] = false.into();
        }
    }
    let call = json!({"type": "LAUNCH_CONTAINER", "launch_container": launch}).to_string();
    let headers = [("Content-Type", "application/json")];
    if new.agent.stream(Method::POST, "/api/v1", &headers, call).await?.status
        == StatusCode::ACCEPTED
    {
        return Err(Failure::new(format!("the container {} exists", new.id))
            .hint("choose another id, or delete it with `meros container remove`"));
    }
    outln!("{}", new.id);
    Ok(())
}

fn container_info(text: &str) -> Result<Value, &'static str> {
    let is_valid =
        |it: &Value| it.is_object() && (it["linux_info"].is_null() || it["linux_info"].is_object());
    serde_json::from_str(text).ok().filter(is_valid).ok_or("write a ContainerInfo as a JSON object")
}
