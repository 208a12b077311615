//! `meros app update`: changes what was named of an app, and nothing else.

use meros_draft::constraints::{Constraint, constraint};
use meros_draft::ports::{Published, published};
use meros_draft::{Draft, Mistake, configs, mounts, secrets};
use meros_sdk::http::Method;
use serde_json::{Value, json};

use super::change::ChangeRequest;
use super::settings::container::{Command, command, host_parts, name_in};
use super::settings::network::{self, Network, network};
use super::settings::{PREFERENCE, Settings, preference, resources, warn};
use super::{Change, read_app, rollback};
use crate::client::api::Api;
use crate::failure::Failure;

/// What changes.
#[derive(Debug, clap::Args)]
pub(super) struct Flags {
    /// The app's id
    id: String,
    /// Run another image
    #[arg(long, value_name = "IMAGE", value_parser = meros_draft::words::image)]
    image: Option<String>,
    /// Run another shell command
    #[arg(long, value_name = "COMMAND", conflicts_with = "command")]
    cmd: Option<String>,
    /// Arguments for the image's entry point in one text, in place of all earlier ones
    #[arg(long, value_name = "COMMAND", value_parser = command, allow_hyphen_values = true, conflicts_with_all = ["cmd", "command"])]
    args: Option<Command>,
    /// Move the containers to another network
    #[arg(long, value_name = "NETWORK", value_parser = network)]
    network_add: Vec<Network>,
    /// Return to the previous revision, as `meros app rollback` does
    #[arg(long)]
    rollback: bool,
    #[command(flatten)]
    settings: Settings,
    #[command(flatten)]
    removals: Removals,
    /// Print the JSON of the changed fields for Marathon, and change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    change: Change,
    /// Arguments for the image's entry point, in place of all earlier ones
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<String>,
}

/// What the app has no longer.
#[derive(Debug, clap::Args)]
struct Removals {
    /// Publish a port no longer: the one that the app listens on
    #[arg(long, help_heading = "Removing", value_name = "PORT", value_parser = published)]
    publish_rm: Vec<Published>,
    /// Unset an environment variable
    #[arg(long, help_heading = "Removing", value_name = "NAME")]
    env_rm: Vec<String>,
    /// Remove a label
    #[arg(long, help_heading = "Removing", value_name = "NAME")]
    label_rm: Vec<String>,
    /// Remove a constraint
    #[arg(long, help_heading = "Removing", value_name = "CONSTRAINT", value_parser = constraint)]
    constraint_rm: Vec<Constraint>,
    /// Remove a placement preference
    #[arg(long, help_heading = "Removing", value_name = PREFERENCE, value_parser = preference)]
    placement_pref_rm: Vec<Constraint>,
    /// Remove what is mounted at a path in the container
    #[arg(long, help_heading = "Removing", value_name = "PATH")]
    mount_rm: Vec<String>,
    /// Remove a secret, by its name or its path in the container
    #[arg(long, help_heading = "Removing", value_name = "NAME|PATH")]
    secret_rm: Vec<String>,
    /// Remove a config, likewise
    #[arg(long, help_heading = "Removing", value_name = "NAME|PATH")]
    config_rm: Vec<String>,
    /// Leave a network; without --network-add, for the bridge
    #[arg(long, help_heading = "Removing", value_name = "NETWORK")]
    network_rm: Vec<String>,
    /// Reserve no GPUs
    #[arg(long, help_heading = "Removing", value_name = "gpu", value_parser = resources::gpu)]
    generic_resource_rm: Vec<()>,
    /// Remove a group of the user
    #[arg(long, help_heading = "Removing", value_name = "GROUP")]
    group_rm: Vec<String>,
    /// Remove lines from /etc/hosts
    #[arg(long, help_heading = "Removing", value_name = "NAME[:ADDRESS]")]
    host_rm: Vec<String>,
    /// Remove a DNS server
    #[arg(long, help_heading = "Removing", value_name = "ADDRESS")]
    dns_rm: Vec<String>,
    /// Remove a search domain
    #[arg(long, help_heading = "Removing", value_name = "DOMAIN")]
    dns_search_rm: Vec<String>,
    /// Remove an option of the resolver
    #[arg(long, help_heading = "Removing", value_name = "OPTION")]
    dns_option_rm: Vec<String>,
    /// Remove a kernel parameter
    #[arg(long, help_heading = "Removing", value_name = "NAME")]
    sysctl_rm: Vec<String>,
    /// Remove a limit of each process
    #[arg(long, help_heading = "Removing", value_name = "NAME")]
    ulimit_rm: Vec<String>,
    /// Remove a label of the Docker container
    #[arg(long, help_heading = "Removing", value_name = "NAME")]
    container_label_rm: Vec<String>,
}

/// Fields that Marathon resets in a partial update that doesn't name them.
const RESET_FIELDS: [&str; 2] = ["executorResources", "resourceLimits"];

/// Changes the app.
pub(super) async fn run(flags: Flags) -> Result<(), Failure> {
    let app = match flags.dry_run {
        true => super::find(&Api::marathon(&flags.change.cluster.marathon), &flags.id).await?.app,
        false => flags.change.app(&flags.id).await?,
    };
    let id = app["id"].as_str().unwrap_or(&flags.id).to_owned();
    let mut draft = Draft::of(app.clone());
    flags.apply(&mut draft)?;
    let login = flags.settings.apply_login(&mut draft)?;
    secrets::drop_unused(&mut draft, &app);
    let change = flags.change.clone().quiet(flags.settings.quiet);
    match (draft.is_changed(), flags.rollback) {
        (true, true) => return Err(Failure::new("--rollback can't be combined with changes")),
        (false, true) => {
            return rollback::run(
                super::Scope::Any,
                rollback::Flags::of(id, flags.dry_run, change),
            )
            .await;
        }
        // For Docker, this option replaces the tasks even if nothing changes.
        (false, false) if change.is_forced() && !flags.dry_run => {
            let mut request = ChangeRequest::for_app(Method::POST, &id, None);
            request.path.push_str("/restart");
            return change.make(request).await;
        }
        (false, false) => {
            return Err(Failure::new("nothing to change was named")
                .hint("`meros app update --help` shows what can be changed"));
        }
        (true, false)
            if change.is_forced() && flags.image.is_some() && draft.definition() == app =>
        {
            warn(
                "--force",
                "nothing changes, so no instance is replaced; --force alone replaces all",
            );
        }
        (true, false) => {}
    }
    let changes = keeping_reset_fields(draft.changes(), |field| draft.get(field));
    if flags.dry_run {
        flags.change.format.print(&changes);
        return Ok(());
    }
    if let Some(login) = login {
        login.store(&flags.change.cluster.master).await?;
    }
    let request = ChangeRequest::for_app(Method::PATCH, &id, Some(changes));
    change.make(ChangeRequest { name_field: &|path| draft.option(path), ..request }).await
}

/// The partial update that changes only an app's number of instances.
pub(crate) async fn scaling(change: &Change, id: &str, instances: u32) -> Result<Value, Failure> {
    let app = read_app(&Api::marathon(&change.cluster.marathon), id).await?;
    Ok(keeping_reset_fields(json!({"instances": instances}), |field| &app[field]))
}

fn keeping_reset_fields<'a>(
    mut changes: Value,
    current: impl Fn(&'static str) -> &'a Value,
) -> Value {
    for field in RESET_FIELDS.into_iter().filter(|field| !current(field).is_null()) {
        changes[field] = current(field).clone();
    }
    changes
}

impl Flags {
    fn apply(&self, draft: &mut Draft) -> Result<(), Failure> {
        if let Some(image) = &self.image {
            let container = draft.edit("container", "--image");
            if container.is_null() {
                *container = json!({ "type": "DOCKER" });
            }
            container["docker"]["image"] = image.clone().into();
        }
        if let Some(cmd) = &self.cmd {
            draft.set("cmd", cmd.clone(), "--cmd");
        }
        // Removed first, so that something can be removed and added anew in one go.
        self.removals.apply(draft)?;
        network::change(draft, &self.removals.network_rm, &self.network_add)?;
        let in_one_text = self.args.as_ref().map(|Command(words)| &words[..]);
        let arguments = in_one_text.or(Some(&self.command[..]).filter(|it| !it.is_empty()));
        self.settings.apply(draft, arguments)?;
        if self.network_add.is_empty() { Ok(()) } else { network::check_ports(draft) }
    }
}

impl Removals {
    fn apply(&self, draft: &mut Draft) -> Result<(), Mistake> {
        self.publish_rm.iter().try_for_each(|ports| ports.remove_from(draft))?;
        let constraints = self.constraint_rm.iter().map(|it| ("--constraint-rm ", it));
        let preferences =
            self.placement_pref_rm.iter().map(|it| ("--placement-pref-rm spread=", it));
        for (flag, constraint) in constraints.chain(preferences) {
            constraint.remove_from(draft, &format!("{flag}{}", constraint.text))?;
        }
        if !self.generic_resource_rm.is_empty() {
            draft.set("gpus", 0, "--generic-resource-rm");
        }
        for (flag, values) in [
            ("--env-rm", &self.env_rm),
            ("--label-rm", &self.label_rm),
            ("--mount-rm", &self.mount_rm),
            ("--secret-rm", &self.secret_rm),
            ("--config-rm", &self.config_rm),
            ("--group-rm", &self.group_rm),
            ("--host-rm", &self.host_rm),
            ("--dns-rm", &self.dns_rm),
            ("--dns-search-rm", &self.dns_search_rm),
            ("--dns-option-rm", &self.dns_option_rm),
            ("--sysctl-rm", &self.sysctl_rm),
            ("--ulimit-rm", &self.ulimit_rm),
            ("--container-label-rm", &self.container_label_rm),
        ] {
            for value in values {
                let option = format!("{flag} {value}");
                if !remove(draft, &flag[2..flag.len() - 3], value, &option) {
                    return Err(Mistake::absent(&option));
                }
            }
        }
        Ok(())
    }
}

/// Removes what `--KIND-rm VALUE` names; returns whether the app had it.
fn remove(draft: &mut Draft, kind: &str, value: &str, option: &str) -> bool {
    let has_name = |pair: &str| name_in(pair) == name_in(value);
    match kind {
        "env" | "label" => {
            let entries = draft.edit(if kind == "env" { "env" } else { "labels" }, option);
            entries.as_object_mut().is_some_and(|entries| entries.remove(value).is_some())
        }
        "mount" => mounts::remove(draft, value, option),
        "secret" => secrets::remove(draft, false, value, option),
        "config" => {
            secrets::remove(draft, true, value, option)
                || configs::remove(draft, &format!("/{}", value.trim_start_matches('/')), option)
        }
        "group" => draft.remove_parameters("group-add", |it| it == value, option),
        "host" => {
            let wanted = host_parts(value);
            let is_meant = |it: &str| wanted == host_parts(it) || wanted == (host_parts(it).0, "");
            draft.remove_parameters("add-host", is_meant, option)
        }
        "container-label" => draft.remove_parameters("label", has_name, option),
        "sysctl" | "ulimit" => draft.remove_parameters(kind, has_name, option),
        _ => draft.remove_parameters(kind, |it| it == value, option),
    }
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

    fn changes(line: &str) -> Result<serde_json::Value, String> {
        let words = ["update", "web"].into_iter().chain(line.split_whitespace());
        let line = Line::try_parse_from(words).map_err(|error| error.to_string())?;
        let mut draft = Draft::of(json!({
            "id": "/web",
            "instances": 5,
            "env": {"A": "1", "B": "2"},
            "labels": {},
            "constraints": [["rack", "IS", "r1"]],
            "networks": [{"mode": "container/bridge"}],
            "container": {
                "type": "DOCKER",
                "docker": {"image": "nginx:1", "forcePullImage": true},
                "portMappings": [{"containerPort": 80, "hostPort": 80, "servicePort": 10_000}],
            },
        }));
        line.flags.apply(&mut draft).map_err(|failure| failure.to_string())?;
        Ok(draft.changes())
    }

    #[test]
    fn only_what_was_named_changes() {
        let container = json!({
            "type": "DOCKER",
            "docker": {"image": "nginx:2", "forcePullImage": true},
            "portMappings": [{"containerPort": 80, "hostPort": 80, "servicePort": 10_000}],
        });
        let strategy = json!({"minimumHealthCapacity": 0.6, "maximumOverCapacity": 0.0});
        for (line, wanted) in [
            ("--image nginx:2", json!({"container": container})),
            ("--parallelism 2", json!({"upgradeStrategy": strategy})),
            ("-e C=3 --env-rm A", json!({"env": {"B": "2", "C": "3"}})),
            (
                "--constraint-rm rack==r1 --constraint-add rack!=r2",
                json!({"constraints": [["rack", "UNLIKE", "r2"]]}),
            ),
            ("-- sleep -v", json!({"args": ["sleep", "-v"]})),
            ("", json!({})),
        ] {
            assert_eq!(changes(line), Ok(wanted), "{line}");
        }
    }

    /// The app after each of the updates in `lines`, which are separated by `;`.
    fn updated(mut app: Value, lines: &str) -> Result<Value, String> {
        for line in lines.split(';') {
            let words = meros_draft::words::split(&format!("update web {line}"))?;
            let mut draft = Draft::of(app);
            let flags = Line::try_parse_from(words).map_err(|error| error.to_string())?.flags;
            flags.apply(&mut draft).map_err(|failure| failure.to_string())?;
            app = draft.definition();
        }
        Ok(app)
    }

    fn web() -> Value {
        json!({
            "id": "/web", "mem": 256, "args": ["a"], "networks": [{"mode": "container/bridge"}],
            "container": {"docker": {"image": "x"}},
        })
    }

    #[test]
    fn parameters_are_added_replaced_and_removed_one_by_one() {
        for (lines, wanted) in [
            (
                "--sysctl-add net.a=1 --sysctl-add net.b=2; --sysctl-add net.a=3",
                "sysctl=net.b=2 sysctl=net.a=3",
            ),
            ("--ulimit-add core=1 --container-label-add core=2; --ulimit-rm core", "label=core=2"),
            ("--host-add a:::1 --host-add a=10.0.0.1; --host-rm a:::1", "add-host=a:10.0.0.1"),
            ("--host-add a:::1 --group-add 7 --dns-add ::1; --host-rm a --group-rm 7", "dns=::1"),
            ("--init -u a -w /a; --init", "user=a workdir=/a init=true"),
            ("--init --read-only -u a; --init=false -u ''", "read-only=true"),
            ("--cap-add KILL --cap-drop CHOWN; --cap-drop cap_kill", "cap-drop=CHOWN"),
            ("--cap-drop KILL --cap-add KILL", "cap-add=KILL"),
            ("--cap-add KILL; --cap-add CHOWN --cap-add RESET", "cap-add=CHOWN"),
            ("--log-driver a --log-opt b=c; --log-driver d", "log-driver=d"),
        ] {
            let app = updated(web(), lines).expect(lines);
            let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
            let all = meros_draft::json::items(&app["container"]["docker"]["parameters"]);
            let all = Vec::from_iter(all.map(|it| text(&it["key"]) + "=" + &text(&it["value"])));
            assert_eq!(all.join(" "), wanted, "{lines}");
        }
    }

    #[test]
    fn an_update_keeps_what_belongs_to_other_options() {
        for (lines, path, wanted) in [
            ("--entrypoint 'sh -c'", "/args", json!(["-c", "a"])),
            ("--entrypoint 'sh -c'; --args \"-v 'b c'\"", "/args", json!(["-c", "-v", "b c"])),
            ("--entrypoint 'sh -c'; --entrypoint env", "/args", json!(["a"])),
            ("--reserve-memory 64m", "/resourceLimits/mem", json!(256.0)),
            ("--reserve-memory 64m; --limit-memory 1g", "/mem", json!(64.0)),
            ("--limit-cpu 1; --limit-cpu 2", "/cpus", json!(2.0)),
            ("--limit-cpu 1; --cpus 2", "/resourceLimits/cpus", json!(2.0)),
            ("--image y", "/labels", Value::Null),
            ("--health-timeout 2s; --no-healthcheck", "/labels", json!({})),
            ("--rollback-delay 9s; --update-delay 1s", "/rollout/rollback/delay", json!("9secs")),
            (
                "--update-monitor 9s; --update-failure-action continue",
                "/rollout",
                json!({"delay": "9secs"}),
            ),
            ("--network-add a; --network-rm a --network-add b", "/networks/0/name", json!("b")),
            (
                "-p 53 -p 53/udp; --publish-rm 8053:53/tcp",
                "/container/portMappings/0/protocol",
                json!("udp"),
            ),
        ] {
            let app = updated(web(), lines).expect(lines);
            assert_eq!(app.pointer(path).cloned().unwrap_or_default(), wanted, "{lines}");
        }
        let error = updated(web(), "--network-add a; --network-add b").expect_err("two networks");
        assert!(error.contains("add --network-rm a"), "{error}");
    }

    #[test]
    fn an_app_with_a_persistent_volume_keeps_its_reservation_under_a_higher_limit() {
        let mut app = web();
        app["container"]["volumes"] = json!([{"persistent": {"size": 5}}]);
        let app = updated(app, "--limit-memory 1g").expect("an app");
        assert_eq!(json!([app["mem"], app["resourceLimits"]]), json!([256.0, {"mem": 1024.0}]));
    }

    #[test]
    fn every_option_that_only_docker_s_update_has_is_known() {
        let pairs = "config constraint container-label dns dns-option dns-search env generic-resource group \
                     host label mount network placement-pref publish secret sysctl ulimit";
        let pairs =
            pairs.split_whitespace().flat_map(|it| [format!("{it}-add"), format!("{it}-rm")]);
        for name in pairs.chain(["args", "force", "image", "rollback"].map(String::from)) {
            let error = Line::try_parse_from(["update", &format!("--{name}")]).expect_err(&name);
            assert_ne!(error.kind(), clap::error::ErrorKind::UnknownArgument, "{name}");
        }
    }

    #[test]
    fn what_the_app_does_not_have_cannot_be_removed() {
        for line in [
            "--env-rm C",
            "--label-rm l",
            "--constraint-rm rack==r2",
            "--publish-rm 81",
            "--mount-rm /data",
            "--config-rm /site",
            "--sysctl-rm a",
            "--network-rm blue",
        ] {
            let error = changes(line).expect_err(line);
            assert!(error.starts_with(line), "{line}: {error}");
        }
    }
}
