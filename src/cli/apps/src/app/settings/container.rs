//! What a container is like. Most of it becomes options of `docker run`.

use std::net::IpAddr;
use std::time::Duration;

use meros_cli_shared::failure::Failure;
use meros_draft::units::{duration, seconds};
use meros_draft::words;
use meros_draft::{Draft, Mistake};
use meros_proto::docker_values::{boolean, extra_host};

/// How many of the app's `args` belong to its entry point. The option `entrypoint` takes only the program.
const ENTRY_ARGUMENTS: &str = "meros.entrypoint-arguments";

#[derive(Debug, clap::Args)]
pub(super) struct ContainerFlags {
    /// Command to run in place of the image's entry point, such as 'sh -c'
    #[arg(long, help_heading = "Container", value_name = "COMMAND", value_parser = command)]
    entrypoint: Option<Command>,
    /// User to run as
    #[arg(short, long, help_heading = "Container", value_name = "USER")]
    user: Option<String>,
    /// User of the agents that owns the task and its sandbox, and that ACLs go by
    #[arg(long, help_heading = "Container", value_name = "USER")]
    task_user: Option<String>,
    /// Add a group to the user
    #[arg(long, help_heading = "Container", visible_alias = "group-add", value_name = "GROUP")]
    group: Vec<String>,
    /// Working directory in the container
    #[arg(short, long, help_heading = "Container", value_name = "PATH")]
    workdir: Option<String>,
    /// Run an init process that passes on signals and reaps orphans
    #[arg(long, help_heading = "Container", value_name = "BOOL", value_parser = boolean, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    init: Option<bool>,
    /// Mount the image read-only
    #[arg(long, help_heading = "Container", value_name = "BOOL", value_parser = boolean, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    read_only: Option<bool>,
    /// Give the container a terminal
    #[arg(short, long, help_heading = "Container", value_name = "BOOL", value_parser = boolean, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    tty: Option<bool>,
    /// Signal that asks an instance to end [default: the image's, or SIGTERM]
    #[arg(long, help_heading = "Container", value_name = "SIGNAL")]
    stop_signal: Option<String>,
    /// Time that an instance has to end after that signal
    #[arg(long, help_heading = "Container", value_name = "TIME", value_parser = duration)]
    stop_grace_period: Option<Duration>,
    /// Host name in the container
    #[arg(long, help_heading = "Container", value_name = "NAME")]
    hostname: Option<String>,
    /// Add a line to /etc/hosts; the address host-gateway is the agent's
    #[arg(long, help_heading = "Container", visible_alias = "host-add", alias = "add-host", value_name = "NAME:ADDRESS", value_parser = host)]
    host: Vec<String>,
    /// Use this DNS server in place of the agent's, which knows the names of apps
    #[arg(long, help_heading = "Container", visible_alias = "dns-add", value_name = "ADDRESS", value_parser = address)]
    dns: Vec<String>,
    /// Add a search domain
    #[arg(
        long,
        help_heading = "Container",
        visible_alias = "dns-search-add",
        value_name = "DOMAIN"
    )]
    dns_search: Vec<String>,
    /// Add an option of the resolver
    #[arg(
        long,
        help_heading = "Container",
        visible_alias = "dns-option-add",
        value_name = "OPTION"
    )]
    dns_option: Vec<String>,
    /// Add a Linux capability
    #[arg(long, help_heading = "Container", value_name = "CAPABILITY", value_parser = capability)]
    cap_add: Vec<String>,
    /// Drop a Linux capability, or ALL
    #[arg(long, help_heading = "Container", value_name = "CAPABILITY", value_parser = capability)]
    cap_drop: Vec<String>,
    /// Set a kernel parameter of the container's namespaces
    #[arg(long, help_heading = "Container", visible_alias = "sysctl-add", value_name = "NAME=VALUE", value_parser = pair)]
    sysctl: Vec<String>,
    /// Set a limit of each process, such as nofile=1024:4096
    #[arg(long, help_heading = "Container", visible_alias = "ulimit-add", value_name = "NAME=SOFT[:HARD]", value_parser = pair)]
    ulimit: Vec<String>,
    /// The most processes and threads; 0: no limit
    #[arg(long, help_heading = "Container", value_name = "N", allow_negative_numbers = true)]
    limit_pids: Option<i32>,
    /// Make it more or less likely to be ended when the host lacks memory, from -1000 to 1000
    #[arg(long, help_heading = "Container", value_name = "N", allow_negative_numbers = true, value_parser = clap::value_parser!(i32).range(-1_000..=1_000))]
    oom_score_adj: Option<i32>,
    /// The variant of the image to run, such as linux/arm64
    #[arg(long, help_heading = "Container", value_name = "PLATFORM")]
    platform: Option<String>,
    /// When agents ask the registry for the image: at each launch, or if they lack it [default: missing]
    #[arg(long, help_heading = "Container", value_name = "WHEN", value_parser = ["always", "missing"])]
    pull: Option<String>,
    /// Set a label of the Docker container
    #[arg(
        long,
        help_heading = "Container",
        visible_alias = "container-label-add",
        value_name = "NAME=VALUE"
    )]
    container_label: Vec<String>,
    /// Docker's logging driver
    #[arg(long, help_heading = "Container", value_name = "DRIVER")]
    log_driver: Option<String>,
    /// Set an option of that driver
    #[arg(long, help_heading = "Container", value_name = "NAME=VALUE", value_parser = pair)]
    log_opt: Vec<String>,
}

/// The words of a command that was typed as one text.
#[derive(Debug, Clone)]
pub(crate) struct Command(pub(crate) Vec<String>);

pub(crate) fn command(text: &str) -> Result<Command, String> {
    words::split(text).map(Command)
}

/// The name in `NAME=VALUE`.
pub(crate) fn name_in(pair: &str) -> &str {
    pair.split('=').next().unwrap_or_default()
}

/// The name and the address in `NAME[:ADDRESS]`, or with `=`.
pub(crate) fn host_parts(text: &str) -> (&str, &str) {
    text.split_once([':', '=']).unwrap_or((text, ""))
}

impl ContainerFlags {
    pub(super) fn apply(
        &self,
        draft: &mut Draft,
        arguments: Option<&[String]>,
    ) -> Result<(), Failure> {
        self.apply_values(draft)?;
        self.apply_command(draft, arguments)?;
        self.apply_lists(draft)?;
        self.apply_capabilities(draft)?;
        if let Some(when) = &self.pull {
            draft.docker("--pull")?.force_pull_image.set(when == "always");
        }
        if let Some(tty) = self.tty {
            draft.edit("--tty").tty.set(tty);
        }
        if let Some(time) = self.stop_grace_period {
            draft.edit("--stop-grace-period").task_kill_grace_period_seconds.set(seconds(time));
        }
        Ok(())
    }

    /// Options with one value. An empty one returns to the default.
    fn apply_values(&self, draft: &mut Draft) -> Result<(), Mistake> {
        let switch = |on: Option<bool>| on.map(|on| if on { "true" } else { "" }.to_owned());
        let oom_score = self.oom_score_adj.map(|it| it.to_string());
        for (option, key, value) in [
            ("--user", "user", self.user.clone()),
            ("--workdir", "workdir", self.workdir.clone()),
            ("--hostname", "hostname", self.hostname.clone()),
            ("--init", "init", switch(self.init)),
            ("--read-only", "read-only", switch(self.read_only)),
            ("--stop-signal", "stop-signal", self.stop_signal.clone()),
            ("--limit-pids", "pids-limit", self.limit_pids.map(|it| it.max(-1).to_string())),
            ("--oom-score-adj", "oom-score-adj", oom_score),
            ("--platform", "platform", self.platform.clone()),
            ("--log-driver", "log-driver", self.log_driver.clone()),
        ] {
            match value.as_deref() {
                Some(user) if key == "user" && !draft.has_image() => {
                    draft.edit(option).user.set(user);
                }
                Some("") => {
                    draft.docker(option)?;
                    draft.remove_parameters(key, |_| true, option);
                }
                Some(value) => draft.set_parameter(key, value, option)?,
                None => {}
            }
        }
        if let Some(user) = self.task_user.as_deref() {
            if !draft.has_image() && self.user.as_ref().is_some_and(|it| it != user) {
                let what = "without an image, --user and --task-user are the same".to_owned();
                return Err(Mistake { what, hint: None });
            }
            draft.edit("--task-user").user.set(user);
        }
        Ok(())
    }

    /// The entry point and the arguments each keep the other.
    fn apply_command(
        &self,
        draft: &mut Draft,
        arguments: Option<&[String]>,
    ) -> Result<(), Mistake> {
        let before = draft.args.to_vec();
        let count = draft.labels.of(ENTRY_ARGUMENTS).unwrap_or_default().parse().unwrap_or(0);
        let (mut first, rest) = before.split_at(before.len().min(count));
        if let Some(Command(words)) = &self.entrypoint {
            draft.set_parameter("entrypoint", words.first().map_or("", |it| it), "--entrypoint")?;
            first = words.get(1..).unwrap_or_default();
        }
        if first.len() != count {
            let count = (!first.is_empty()).then(|| first.len().to_string());
            draft.set_label(ENTRY_ARGUMENTS, count.as_deref(), "--entrypoint");
        }
        let all = [first, arguments.unwrap_or(rest)].concat();
        if arguments.is_some() || all != before {
            draft.edit(if arguments.is_some() { "COMMAND" } else { "--entrypoint" }).args.set(all);
        }
        Ok(())
    }

    fn apply_lists(&self, draft: &mut Draft) -> Result<(), Mistake> {
        for (option, key, values) in [
            ("--group", "group-add", &self.group),
            ("--host", "add-host", &self.host),
            ("--dns", "dns", &self.dns),
            ("--dns-search", "dns-search", &self.dns_search),
            ("--dns-option", "dns-option", &self.dns_option),
        ] {
            values.iter().try_for_each(|value| draft.add_parameter(key, value, option))?;
        }
        if self.log_driver.is_some() {
            // Options belong to their driver.
            let is_old = |old: &str| self.log_opt.iter().all(|new| new != old);
            draft.remove_parameters("log-opt", is_old, "--log-driver");
        }
        for (option, key, pairs) in [
            ("--sysctl", "sysctl", &self.sysctl),
            ("--ulimit", "ulimit", &self.ulimit),
            ("--container-label", "label", &self.container_label),
            ("--log-opt", "log-opt", &self.log_opt),
        ] {
            for new in pairs {
                let is_replaced = |old: &str| old != new && name_in(old) == name_in(new);
                draft.remove_parameters(key, is_replaced, option);
                draft.add_parameter(key, new, option)?;
            }
        }
        Ok(())
    }

    /// As with `docker service update`: one option first undoes the other, and `RESET` empties its list.
    fn apply_capabilities(&self, draft: &mut Draft) -> Result<(), Mistake> {
        let dropped =
            self.cap_drop.iter().filter(|it| *it == "RESET" || !self.cap_add.contains(it));
        let dropped = dropped.map(|name| (name, "cap-drop", "cap-add"));
        let added = self.cap_add.iter().map(|name| (name, "cap-add", "cap-drop"));
        let mut all = Vec::from_iter(dropped.chain(added));
        all.sort_by_key(|(name, ..)| *name != "RESET");
        for (name, key, opposite) in all {
            let option = format!("--{key}");
            draft.docker(&option)?;
            let is_same = |old: &str| capability(old).as_ref() == Ok(name);
            if name == "RESET" {
                draft.remove_parameters(key, |_| true, &option);
            } else if !draft.remove_parameters(opposite, is_same, &option) {
                draft.add_parameter(key, name, &option)?;
            }
        }
        Ok(())
    }
}

fn address(text: &str) -> Result<String, &'static str> {
    text.parse::<IpAddr>().map(|_| text.to_owned()).map_err(|_| "expecting an IP address")
}

fn host(text: &str) -> Result<String, String> {
    let (name, _) = extra_host(text)?;
    // The address stays as it was typed, so that the same option changes nothing later.
    Ok(format!("{name}:{}", text[name.len() + 1..].trim_matches(['[', ']'])))
}

fn capability(text: &str) -> Result<String, &'static str> {
    let upper = text.trim().to_ascii_uppercase();
    match upper.trim_start_matches("CAP_") {
        "" => Err("expecting a name such as NET_ADMIN"),
        name => Ok(name.to_owned()),
    }
}

fn pair(text: &str) -> Result<String, &'static str> {
    match text.split_once('=') {
        Some((name, _)) if !name.is_empty() => Ok(text.to_owned()),
        _ => Err("expecting NAME=VALUE"),
    }
}
