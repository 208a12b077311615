//! `meros app run`: an app from one line, as with `docker service create`.

use meros_api::workload::Container;
use meros_cli_shared::client::addresses::Cluster;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::joining;
use meros_cli_shared::cluster::namespace;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::Objects;
use meros_draft::Draft;
use meros_draft::networks;
use meros_draft::resources::CPUS;
use meros_namespaces::{Amounts, Namespace};
use meros_objects::Spec;
use meros_proto::labels::ENV_PREFIX;
use meros_sdk::http::{Method, StatusCode};

use super::Change;
use super::change::ChangeRequest;
use super::from_options::Preset;
use super::settings::Settings;
use super::settings::network::{self, Network, network};
use super::settings::upgrade::{Order, strategy};

/// A new app.
#[derive(Debug, clap::Args)]
pub(super) struct Flags {
    /// The app's id [default: the image's name]
    #[arg(long, value_name = "ID")]
    pub(super) name: Option<String>,
    #[command(flatten)]
    settings: Settings,
    /// Shell command to run; without an image it runs on the agents themselves
    #[arg(long, value_name = "COMMAND")]
    cmd: Option<String>,
    /// Join networks, also as name=NETWORK,alias=NAME; or bridge, host or none [default: the network `default` if the cluster has a pool, else bridge]
    #[arg(long, value_name = "NETWORK", value_parser = network)]
    network: Vec<Network>,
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
    pub(super) image: Vec<String>,
}

impl Flags {
    pub(super) fn with(mut self, preset: Preset, change: Change) -> Self {
        self.settings.begin_with(&preset);
        Self { name: Some(preset.id), image: vec![preset.image], change, ..self }
    }
}

/// Creates the app.
pub(super) async fn run(mut flags: Flags) -> Result<(), Failure> {
    let marathon = Api::marathon(&flags.change.cluster.marathon);
    flags.settings.ask(&marathon).await;
    let sizes = default_task(&flags.change.cluster.master, flags.name.as_deref()).await;
    let mut draft = define(&flags, &sizes)?;
    let login = flags.settings.apply_login(&mut draft)?;
    let master = &flags.change.cluster.master;
    if flags.network.is_empty() && draft.has_image() && joining::is_default(master).await? {
        draft.edit("--network").networks.set([networks::cluster_default()]);
    }
    let app = draft.definition();
    if flags.dry_run {
        flags.change.format.print(&app);
        return Ok(());
    }
    let id = draft.id.to_string();
    joining::check(master, &id, &network::needed(&flags.network)).await?;
    if let Some(login) = login {
        login.store(master).await?;
    }
    // Marathon gives an app without this field a port that the user didn't ask for.
    let has_ports = draft.port_definitions.is_given() || !draft.has_host_network();
    let request = ChangeRequest {
        path: "/v2/apps".to_owned(),
        name_field: &|path| draft.option(path),
        ..ChangeRequest::for_app(Method::POST, &id, Some(app))
    };
    let waits = flags.change.waits();
    let made = flags.change.quiet(flags.settings.quiet).make(request).await;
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

/// Has Marathon check the app, and creates nothing.
pub(super) async fn preview(flags: Flags) -> Result<(), Failure> {
    let Cluster { master, marathon, .. } = &flags.change.cluster;
    let draft = define(&flags, &default_task(master, flags.name.as_deref()).await)?;
    let (app, marathon) = (draft.definition(), Api::marathon(marathon));
    super::apply::preview(&marathon, "/v2/preview/apps", &app, &|path| draft.option(path)).await?;
    flags.change.check_ports(&[draft.id.to_string()], &app).await
}

/// The default sizes of the namespace that the app `name` is in. None if the master doesn't tell: it is optional here.
async fn default_task(master: &str, name: Option<&str>) -> Amounts {
    let id = namespace::new_app_id(name.unwrap_or("any"));
    let Some((first, _)) = id.trim_start_matches('/').split_once('/') else {
        return Amounts::new();
    };
    let namespace = Objects::new(master, Namespace::KIND, None).get(first).await;
    namespace.ok().and_then(|it| it.spec::<Namespace>()).unwrap_or_default().default_task
}

/// The app that the command line describes. `sizes` are the defaults of its namespace.
fn define(flags: &Flags, sizes: &Amounts) -> Result<Draft, Failure> {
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
    draft.edit("--name").id.set(namespace::new_app_id(&name));
    draft.edit("--replicas").instances.set(1_u64);
    // Marathon's own default is a whole CPU.
    draft.edit("--cpus").cpus.set(sizes.get("cpus").copied().unwrap_or(CPUS));
    if let Some(mem) = sizes.get("mem") {
        draft.edit("--memory").mem.set(*mem);
    }
    if let Some(cmd) = &flags.cmd {
        if !arguments.is_empty() {
            return Err(Failure::new("--cmd and a command after the image exclude each other"));
        }
        draft.edit("--cmd").cmd.set(cmd);
    }
    if let Some(image) = image {
        meros_draft::words::image(image).map_err(Failure::new)?;
        draft.edit("IMAGE").container.set(Container::of_image(image));
    }
    network::set(&mut draft, &flags.network)?;
    flags.settings.apply(&mut draft, Some(arguments).filter(|it| !it.is_empty()))?;
    network::check_ports(&draft)?;
    networks::assign_ports(&mut draft, "--network");
    keep_image_variables(&mut draft);
    if !draft.upgrade_strategy.is_given() && has_fixed_port(&draft) {
        // A new instance can't take the port before the old one has left it.
        let one_by_one = strategy(*draft.instances, 1, Order::StopFirst);
        draft.edit("--publish").upgrade_strategy.set(one_by_one);
    }
    Ok(draft)
}

/// Many images listen on `$HOST` and `$PORT`, which Marathon would set to the agent's.
fn keep_image_variables(draft: &mut Draft) {
    // The container's port 0 is the agent's, which the program has to read from `$PORT`.
    let needs_port = draft.container.port_mappings.iter().any(|port| *port.container_port == 0);
    if !draft.has_host_network() && !needs_port && !draft.labels.contains_key(ENV_PREFIX) {
        draft.set_label(ENV_PREFIX, Some("MARATHON_"), "--label");
    }
}

fn has_fixed_port(draft: &Draft) -> bool {
    draft.ports().any(|port| *port.host_port > 0 || *port.port > 0)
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
    use meros_api::workload::Network;
    use meros_draft::json::items;
    use serde_json::{Value, json};

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(flatten)]
        flags: Flags,
    }

    fn defined(line: &str) -> Result<Value, String> {
        let words = meros_draft::words::split(&format!("run {line}"))?;
        let line = Line::try_parse_from(words).map_err(|error| error.to_string())?;
        define(&line.flags, &Amounts::new())
            .map(|draft| draft.definition())
            .map_err(|failure| failure.to_string())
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
            "labels": {"l": "", "MEROS_ENV_PREFIX": "MARATHON_", "MEROS_IMAGE_HEALTHCHECK": "true"},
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
    fn an_image_is_pulled_at_each_launch_on_request() {
        let app = defined("--pull always x").expect("it is valid");
        assert_eq!(app["container"]["docker"], json!({"image": "x", "forcePullImage": true}));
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
            ("redis@sha256:0123456789abcdef0123456789abcdef", "/redis"),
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
    fn a_limit_alone_reserves_as_much_and_a_reservation_alone_has_no_limit() {
        for (line, wanted) in [
            ("--limit-cpu 4", json!([4.0, null, {"cpus": 4.0}])),
            ("--limit-memory 1g", json!([0.1, 1024.0, null])),
            ("--reserve-memory 64m --limit-memory 256m", json!([0.1, 64.0, {"mem": 256.0}])),
            ("--reserve-memory 64m -m 256m", json!([0.1, 64.0, {"mem": 256.0}])),
            ("--reserve-memory 0 --limit-memory 64m", json!([0.1, 64.0, null])),
            ("--reserve-memory 64m", json!([0.1, 64.0, {"mem": "unlimited"}])),
            ("--limit-memory 0", json!([0.1, 128.0, {"mem": "unlimited"}])),
            ("--cpus 0.5 --limit-cpu 2", json!([0.5, null, {"cpus": 2.0}])),
            ("--cpus 0.5 -m 64m", json!([0.5, 64.0, null])),
        ] {
            let app = defined(&format!("{line} x")).expect(line);
            assert_eq!(json!([app["cpus"], app["mem"], app["resourceLimits"]]), wanted, "{line}");
        }
    }

    #[test]
    fn each_option_sets_its_field() {
        let rollback = json!({"parallelism": 2, "order": "stop-first", "delay": "5secs", "maxFailureRatio": 0.0});
        for (line, path, wanted) in [
            ("--entrypoint 'sh -c' x 'a b'", "/args", json!(["-c", "a b"])),
            ("-dt x", "/tty", json!(true)),
            ("--gpus 1 x", "/gpus", json!(1)),
            ("--detach=false --generic-resource NVIDIA-GPU=2 x", "/gpus", json!(2)),
            ("--restart-delay 7s x", "/backoffSeconds", json!(7)),
            ("--restart-condition on-failure x", "/labels/MEROS_RESTART", json!("on-failure")),
            ("--restart-condition none x", "/labels/MEROS_RESTART", json!("never")),
            ("--restart-max-attempts 3 x", "/labels/MEROS_RESTART_MAX_ATTEMPTS", json!("3")),
            ("--restart-window 90s x", "/labels/MEROS_RESTART_WINDOW", json!("90secs")),
            ("--hostname {{.Node.ID}} x", "/labels/MEROS_TEMPLATES", json!("true")),
            ("-v d{{.Task.Slot}}:/d x", "/labels/MEROS_TEMPLATES", json!("true")),
            ("--health-interval 1m x", "/labels/MEROS_IMAGE_HEALTHCHECK", json!("interval=60s")),
            ("--health-retries 0 x", "/labels/MEROS_IMAGE_HEALTHCHECK", json!("kill=false")),
            ("--no-healthcheck x", "/labels/MEROS_IMAGE_HEALTHCHECK", Value::Null),
            ("--network name=blue,alias=a,alias=b x", "/labels/MEROS_DNS_ALIASES", json!("a,b")),
            ("--network a,b x", "/networks", json!(["a", "b"].map(Network::named))),
            ("--network name=a,name=b,alias=c x", "/networks/0/name", json!("a")),
            ("--network a --network b --network a x", "/networks/1/name", json!("b")),
            (
                "--network a --network b -p 80 x",
                "/container/portMappings/0/networkNames",
                json!(["a"]),
            ),
            ("--endpoint-mode dnsrr -p 80 x", "/container/portMappings/0/labels", json!({})),
            ("--placement-pref spread=node.labels.a x", "/constraints", json!([["a", "GROUP_BY"]])),
            ("--replicas-max-per-node 0 x", "/constraints", Value::Null),
            ("--constraint node.platform.os==linux x", "/constraints", Value::Null),
            ("--rollback-parallelism 2 x", "/rollout/rollback", rollback),
            ("--ordered --partition 2 x", "/ordered", json!({"partition": 2})),
            ("--ordered --parallelism 2 x", "/rollout", json!({"parallelism": 2})),
            ("--mode global --update-parallelism 3 x", "/rollout", json!({"parallelism": 3})),
            (
                "--update-monitor 1m30s --update-delay 9s x",
                "/rollout",
                json!({"delay": "90secs", "maxFailureRatio": 0}),
            ),
        ] {
            let app = defined(line).expect(line);
            assert_eq!(app.pointer(path).cloned().unwrap_or_default(), wanted, "{line}");
        }
    }

    #[test]
    fn docker_supports_every_parameter_that_an_option_becomes() {
        let line = "--init --read-only --stop-signal INT --limit-pids 9 --oom-score-adj -5 --group 7 \
                    --platform linux/amd64 --log-driver local --log-opt a=b --host a=::1 --dns 10.0.0.1 \
                    --dns-search a --dns-option ndots:2 --sysctl net.a=1 --ulimit nofile=9 --container-label a \
                    --cap-add cap_kill --cap-drop all --network none x";
        let app = defined(line).expect("an app");
        let parameters = items(&app["container"]["docker"]["parameters"]);
        assert_eq!(parameters.len(), line.matches("--").count());
        for parameter in parameters {
            let [key, value] = ["key", "value"].map(|it| meros_draft::json::text(&parameter[it]));
            let docker = meros_proto::containers::RuntimeKind::Docker;
            assert_eq!(meros_proto::docker_options::check(docker, key, value), Ok(()), "{key}");
        }
    }

    #[test]
    fn every_option_of_docker_28_is_known() {
        let names = "cap-add cap-drop config constraint container-label credential-spec detach dns dns-option \
            dns-search endpoint-mode entrypoint env env-file generic-resource group health-cmd health-interval \
            health-retries health-start-interval health-start-period health-timeout host hostname init isolation \
            label limit-cpu limit-memory limit-pids log-driver log-opt max-concurrent mode mount name network \
            no-healthcheck no-resolve-image oom-score-adj placement-pref publish quiet read-only replicas \
            replicas-max-per-node reserve-cpu reserve-memory restart-condition restart-delay restart-max-attempts \
            restart-window rollback-delay rollback-failure-action rollback-max-failure-ratio rollback-monitor \
            rollback-order rollback-parallelism secret stop-grace-period stop-signal sysctl tty ulimit \
            update-delay update-failure-action update-max-failure-ratio update-monitor update-order \
            update-parallelism user with-registry-auth workdir";
        for name in names.split_whitespace() {
            let error = Line::try_parse_from(["run", &format!("--{name}")]).expect_err(name);
            assert_ne!(error.kind(), clap::error::ErrorKind::UnknownArgument, "{name}");
        }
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
            ("--reserve-memory 2g --limit-memory 1g x", "greater than the limit"),
            ("--cpus 1 --reserve-cpu 1 --limit-cpu 1 x", "exclude each other"),
            ("--network host,a x", "host can't be combined with another network"),
            ("--network a, x", "'' is no valid name"),
            ("--network Front x", "up to 63 of a-z and 0-9"),
            ("--network a,alias= x", "an alias is empty"),
            ("--network none -p 80 x", "no ports to publish"),
            ("--network a --network host x", "host can't be combined with another network"),
            ("--no-healthcheck --health-retries 2 x", "needs --health-cmd"),
            ("-p 80 --health-http / --health-start-interval 1s x", "needs --health-cmd"),
            ("Nginx", "'Nginx' is not a valid image name"),
            ("--cap-add NET_ADMN x", "--cap-add: 'NET_ADMN' is not a capability"),
            ("--ulimit nofile=10:5 x", "above the hard one"),
            ("--stop-signal TERMINATE x", "is not a signal"),
            ("--sysctl vm.max_map_count=1 x", "would change the whole host"),
            ("--host db x", "is not a host and its address"),
            ("--config site,mode=9 x", "must be octal"),
            ("--generic-resource ssd=1 x", "only GPUs"),
            ("--mode replicated-job x", "meros job run --array"),
            ("--max-concurrent 2 x", "it is for jobs"),
            ("--secret a,env=A,uid=1 x", "are for files"),
            ("--credential-spec file://a x", "Windows"),
            ("--isolation hyperv x", "Windows"),
        ] {
            let error = defined(line).expect_err(line);
            assert!(error.contains(says), "{line}: {error}");
        }
    }
}
