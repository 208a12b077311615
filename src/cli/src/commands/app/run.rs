//! `meros app run`: an app from one line, as with `docker service create`.

use meros_draft::Draft;
use meros_draft::json::items;
use meros_proto::labels::ENV_PREFIX;
use meros_sdk::http::{Method, StatusCode};
use serde_json::{Value, json};

use super::Change;
use super::change::ChangeRequest;
use super::definitions::absolute_id;
use super::settings::Settings;
use super::upgrade::{Order, strategy};
use crate::client::api::Api;
use crate::failure::Failure;

/// CPUs of an instance unless they are named: it is guaranteed no more, and may use what is idle.
const CPUS: f64 = 0.1;

/// A new app.
#[derive(Debug, clap::Args)]
pub(super) struct Flags {
    /// The app's id [default: the image's name]
    #[arg(long, value_name = "ID")]
    name: Option<String>,
    #[command(flatten)]
    settings: Settings,
    /// Shell command to run; without an image it runs on the agents themselves
    #[arg(long, value_name = "COMMAND")]
    cmd: Option<String>,
    /// Network of the containers: bridge, host, or a name [default: bridge]
    #[arg(long, value_name = "NETWORK")]
    network: Option<String>,
    /// Print the app's JSON for Marathon, and create nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    change: Change,
    /// The image, and what its entry point gets as arguments
    // One argument: everything behind the image belongs to the command, options too.
    #[arg(
        value_names = ["IMAGE", "COMMAND"],
        num_args = 1..,
        trailing_var_arg = true,
        required_unless_present = "cmd"
    )]
    image: Vec<String>,
}

/// Creates the app.
pub(super) async fn run(flags: Flags) -> Result<(), Failure> {
    let draft = define(&flags)?;
    let app = draft.definition();
    if flags.dry_run {
        flags.change.format.print(&app);
        return Ok(());
    }
    // Marathon gives an app without this field a port that the user didn't ask for.
    let has_ports = !app["portDefinitions"].is_null() || !draft.has_host_network();
    let id = app["id"].as_str().unwrap_or_default().to_owned();
    let request = ChangeRequest {
        path: "/v2/apps".to_owned(),
        name_field: &|path| draft.option(path),
        ..ChangeRequest::for_app(Method::POST, &id, Some(app))
    };
    let marathon = Api::marathon(&flags.change.cluster.marathon);
    let waits = flags.change.waits();
    let made = flags.change.make(request).await;
    if made.is_ok() && waits && has_ports {
        super::listening::warn_of_closed_ports(&marathon, &id).await;
    }
    made.map_err(|failure| {
        // The other reason for this status, a running deployment, has its own hint.
        match failure.has_status(StatusCode::CONFLICT) {
            true => failure
                .or_hint(format!("`meros app update {id}` changes it, or choose another --name")),
            false => failure,
        }
    })
}

/// The app that the command line describes.
fn define(flags: &Flags) -> Result<Draft, Failure> {
    let mut draft = Draft::default();
    let (image, arguments) = match flags.image.split_first() {
        Some((image, arguments)) => (Some(image), arguments),
        None => (None, &[][..]),
    };
    let name = match (&flags.name, image) {
        (Some(name), _) => name.clone(),
        (None, Some(image)) => name_of(image),
        (None, None) => return Err(Failure::new("--cmd without an image needs a --name")),
    };
    draft.set("id", absolute_id("/", &name), "--name");
    draft.set("instances", 1, "--replicas");
    draft.set("cpus", CPUS, "--cpus");
    if let Some(cmd) = &flags.cmd {
        if !arguments.is_empty() {
            return Err(Failure::new("--cmd and a command after the image exclude each other"));
        }
        draft.set("cmd", cmd.clone(), "--cmd");
    }
    if !arguments.is_empty() {
        draft.set("args", arguments, "COMMAND");
    }
    if let Some(image) = image {
        draft.set("container", json!({ "type": "DOCKER", "docker": { "image": image } }), "IMAGE");
    }
    set_network(&mut draft, flags.network.as_deref())?;
    flags.settings.apply(&mut draft)?;
    keep_image_variables(&mut draft);
    if draft.get("upgradeStrategy").is_null() && has_fixed_port(&draft) {
        // A new instance can't take the port before the old one has left it.
        let instances = draft.get("instances").as_u64().unwrap_or(1);
        draft.set("upgradeStrategy", strategy(instances, 1, Order::StopFirst), "--publish");
    }
    Ok(draft)
}

fn set_network(draft: &mut Draft, network: Option<&str>) -> Result<(), Failure> {
    let network = match (network, draft.has_image()) {
        (Some("none"), _) => return Err(Failure::new("--network none isn't supported")),
        (Some("host"), _) => json!({ "mode": "host" }),
        (Some(_), false) => {
            return Err(Failure::new(
                "--network needs an image: commands use their agent's network",
            ));
        }
        (None, false) => return Ok(()),
        (None | Some("bridge"), true) => json!({ "mode": "container/bridge" }),
        (Some(name), true) => json!({ "mode": "container", "name": name }),
    };
    // Without this field Marathon would take a port for the app, which it didn't ask for.
    match network["mode"] == "host" {
        true => draft.set("portDefinitions", json!([]), "--publish"),
        false => draft.edit("container", "IMAGE")["portMappings"] = json!([]),
    }
    draft.set("networks", vec![network], "--network");
    Ok(())
}

/// Many images listen on `$HOST` and `$PORT`, which Marathon would set to the agent's.
fn keep_image_variables(draft: &mut Draft) {
    // The container's port 0 is the agent's, which the program has to read from `$PORT`.
    let needs_port =
        items(&draft.get("container")["portMappings"]).any(|port| port["containerPort"] == 0);
    if !draft.has_host_network() && !needs_port && draft.get("labels")[ENV_PREFIX].is_null() {
        draft.edit("labels", "--label")[ENV_PREFIX] = "MARATHON_".into();
    }
}

fn has_fixed_port(draft: &Draft) -> bool {
    let fixed = |list: &Value, key: &str| {
        list.as_array().into_iter().flatten().any(|port| port[key].as_u64() > Some(0))
    };
    fixed(&draft.get("container")["portMappings"], "hostPort")
        || fixed(draft.get("portDefinitions"), "port")
}

/// An app's id from an image: `registry:5000/team/Web_App:1.2` is `web-app`.
fn name_of(image: &str) -> String {
    let image = image.split('@').next().unwrap_or_default();
    let last = image.rsplit('/').next().unwrap_or_default();
    let name = last.split(':').next().unwrap_or_default().to_ascii_lowercase();
    name.replace(|character: char| !character.is_ascii_alphanumeric(), "-")
        .trim_matches('-')
        .to_owned()
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        flags: Flags,
    }

    fn defined(line: &str) -> Result<Value, String> {
        let words = ["run"].into_iter().chain(line.split_whitespace());
        let line = Line::try_parse_from(words).map_err(|error| error.to_string())?;
        define(&line.flags).map(|draft| draft.definition()).map_err(|failure| failure.to_string())
    }

    #[test]
    fn a_line_of_swarm_s_becomes_an_app() {
        let line = "--name web --replicas 5 -p 80:8080 --constraint rack==r1 --env A=b=c --label l \
                    --limit-memory 1g nginx:1.27 nginx -g --name=x";
        let wanted = json!({
            "id": "/web",
            "instances": 5,
            "cpus": 0.1,
            "mem": 1024.0,
            "args": ["nginx", "-g", "--name=x"],
            "env": {"A": "b=c"},
            "labels": {"l": "", "MEROS_ENV_PREFIX": "MARATHON_"},
            "constraints": [["rack", "IS", "r1"]],
            "networks": [{"mode": "container/bridge"}],
            "container": {
                "type": "DOCKER",
                "docker": {"image": "nginx:1.27"},
                "portMappings": [{
                    "containerPort": 8080, "hostPort": 0, "protocol": "tcp",
                    "labels": {"MEROS_PUBLISH": "80", "VIP_0": "/web:8080"},
                }],
            },
        });
        assert_eq!(defined(line), Ok(wanted));
    }

    #[test]
    fn an_image_keeps_its_own_port_and_host_unless_it_needs_the_agent_s() {
        for (line, prefix) in [
            ("x", Some("MARATHON_")),
            ("--network blue -p 80 x", Some("MARATHON_")),
            ("--label MEROS_ENV_PREFIX= x", Some("")),
            ("-p 8000:0 x", None),
            ("--network host x", None),
            ("--name s --cmd sleep", None),
        ] {
            assert_eq!(defined(line).expect(line)["labels"][ENV_PREFIX].as_str(), prefix, "{line}");
        }
    }

    #[test]
    fn instances_with_a_fixed_host_port_are_stopped_before_they_are_replaced() {
        let app = defined("--replicas 5 -p published=80,target=8080,mode=host x").expect("an app");
        let wanted = json!({"minimumHealthCapacity": 0.8, "maximumOverCapacity": 0.0});
        assert_eq!(app["upgradeStrategy"], wanted);
    }

    #[test]
    fn an_app_has_its_image_s_name_unless_it_is_given_one() {
        for (image, id) in [
            ("nginx", "/nginx"),
            ("registry:5000/team/web_app:1.2", "/web-app"),
            ("redis@sha256:0123", "/redis"),
        ] {
            assert_eq!(defined(image).expect(image)["id"], id, "{image}");
        }
    }

    #[test]
    fn a_command_without_an_image_runs_on_the_agents() {
        let app = defined("--name s --cmd sleep --user nobody -p 8080").expect("a command");
        let wanted = json!({
            "id": "/s", "instances": 1, "cpus": 0.1, "cmd": "sleep", "user": "nobody",
            "portDefinitions": [{"port": 8080, "protocol": "tcp"}], "requirePorts": true,
            "upgradeStrategy": {"minimumHealthCapacity": 0.0, "maximumOverCapacity": 0.0},
        });
        assert_eq!(app, wanted);
    }

    #[test]
    fn docker_s_own_settings_become_its_options() {
        let app =
            defined("-u 1000 -w /srv --entrypoint sh --network host -p 80 x").expect("an app");
        let wanted = json!([
            {"key": "user", "value": "1000"}, {"key": "workdir", "value": "/srv"},
            {"key": "entrypoint", "value": "sh"},
        ]);
        assert_eq!(app["container"]["docker"]["parameters"], wanted);
        assert_eq!(app["portDefinitions"], json!([{"port": 80, "protocol": "tcp"}]));
        assert_eq!(app["container"]["portMappings"], Value::Null);
    }

    #[test]
    fn what_does_not_fit_together_is_refused() {
        for (line, says) in [
            ("--name x", "required"),
            ("--cmd true", "needs a --name"),
            ("--cmd true x true", "exclude each other"),
            ("--cmd true --name x --workdir /", "--workdir needs an image"),
            ("--cmd true --name x --network n", "--network needs an image"),
            ("--memory 512 x", "add a unit, as in 512m"),
            ("--publish x x", "is not a port"),
        ] {
            let error = defined(line).expect_err(line);
            assert!(error.contains(says), "{line}: {error}");
        }
    }
}
