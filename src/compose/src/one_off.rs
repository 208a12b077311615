//! A copy of a service that runs once, for `compose run`.

use meros_proto::spelling::suggestion;

use crate::hooks::{nested, part, plain};
use crate::merge;
use crate::node::{Content, Node};
use crate::options::TASK_USER;
use crate::project::Project;
use crate::report::Checked;

/// What only concerns the service itself. Of its own keys of Meros, a copy has only [`TASK_USER`].
const LEFT_OUT: &str = "container_name deploy expose healthcheck hostname ports pre_start restart scale stdin_open tty";

/// How the copy differs from its service.
#[derive(Debug, clap::Args)]
pub struct OneOff {
    /// Set a variable
    #[arg(short, long, value_name = "NAME[=VALUE]")]
    env: Vec<String>,
    /// Run as this user of the image
    #[arg(short, long)]
    user: Option<String>,
    /// The working directory
    #[arg(short, long, value_name = "PATH")]
    workdir: Option<String>,
    /// Replace the entry point
    #[arg(long, value_name = "COMMAND")]
    entrypoint: Option<String>,
    /// The service's name in the file, and a command in place of its own
    // One argument: everything behind the service belongs to the command, options too.
    #[arg(value_names = ["SERVICE", "COMMAND"], required = true, num_args = 1.., trailing_var_arg = true)]
    words: Vec<String>,
}

impl OneOff {
    /// Adds the copy to `project` as a job, and returns its name, which ends with `suffix`.
    pub fn add_to(&self, project: &mut Project, suffix: &str) -> Checked<String> {
        let (name, command) = self.words.split_first().ok_or("name a service")?;
        let all = project.root.required("services")?;
        let known = all.entries()?.iter().map(|it| it.0.as_str());
        let service = all.entry(name).ok_or_else(|| {
            format!("{} has no service {name:?}{}", all.origin.name, suggestion(name, known))
        })?;
        let is_kept = |key: &str| {
            key == TASK_USER || !key.starts_with("x-") && LEFT_OUT.split(' ').all(|it| it != key)
        };
        let mut copy = service.with(Content::Map(
            service.entries()?.iter().filter(|it| is_kept(&it.0)).cloned().collect(),
        ));
        if let Some(deploy) = service.get("deploy") {
            merge::service(&mut copy, nested(&["deploy"], part(deploy, "resources")));
        }
        if let Some(placement) = service.get("deploy.placement") {
            merge::service(
                &mut copy,
                nested(&["deploy", "placement"], part(placement, "constraints")),
            );
        }
        if self.entrypoint.is_some() {
            copy.remove("command");
        }
        merge::service(&mut copy, self.overrides(service, command)?);
        let name = format!("{name:.40}-run-{suffix}");
        if let Some(Node { content: Content::Map(services), .. }) = project.root.get_mut("services")
        {
            services.push((name.clone(), copy));
        }
        Ok(project.one_off.insert(name).clone())
    }

    fn overrides(&self, service: &Node, command: &[String]) -> Checked<Node> {
        let text = |text: &String| plain(service, Content::Text(text.clone()));
        let list = |all: &[String]| {
            (!all.is_empty()).then(|| plain(service, Content::List(all.iter().map(text).collect())))
        };
        let entries = [
            ("command", list(command)),
            ("environment", list(&self.env)),
            ("entrypoint", self.entrypoint.as_ref().map(text)),
            ("user", self.user.as_ref().map(text)),
            ("working_dir", self.workdir.as_ref().map(text)),
        ];
        let given = entries.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?)));
        let mut overrides = plain(service, Content::Map(given.collect()));
        merge::normalise(&mut overrides)?;
        Ok(overrides)
    }
}
