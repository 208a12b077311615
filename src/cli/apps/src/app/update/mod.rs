//! `meros app update`: changes what was named of an app, a pod or the members of a group, and nothing else.

mod current_build;
mod group;
mod pod;
mod typed;

use meros_api::previews;
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::found::{Found, Scope};
use meros_cli_shared::cluster::statuses::Kind;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::registry_auth::{self, Login};
use meros_draft::constraints::{Constraint, constraint};
use meros_draft::domains::{Domain, domain};
use meros_draft::ports::{Published, published};
use meros_draft::{Draft, Mistake, configs, mounts, secrets};
use meros_proto::image_name::ImageName;
use meros_proto::labels::IMAGE;
use meros_sdk::http::Method;
use serde_json::{Value, json};

use self::current_build::CurrentBuild;
use super::change::{ChangeRequest, replace_labels};
use super::from_options::Preset;
use super::settings::container::{Command, command, host_parts, name_in};
use super::settings::network::{self, Network, network};
use super::settings::{PREFERENCE, Settings, preference, resources, warn};
use super::{Change, read_app, rollback};

/// What changes.
#[derive(Debug, clap::Args)]
pub struct Flags {
    // First, since parsing takes the values of the other fields out of the command line.
    #[command(flatten)]
    typed: typed::Typed,
    /// The id of an app or a pod; that of a group stands for all apps and pods in it
    id: String,
    /// The container of a pod whose image, command, resources and variables change [default: its only one]
    #[arg(long, value_name = "NAME")]
    container: Option<String>,
    /// Run another image, or the current build of a tag
    #[arg(long, value_name = "IMAGE", value_parser = meros_draft::words::image)]
    pub(super) image: Option<String>,
    #[arg(skip)]
    current_build: CurrentBuild,
    /// Run another shell command
    #[arg(long, value_name = "COMMAND", conflicts_with = "command")]
    cmd: Option<String>,
    /// Arguments for the image's entry point in one text, in place of all earlier ones
    #[arg(long, value_name = "COMMAND", value_parser = command, allow_hyphen_values = true, conflicts_with_all = ["cmd", "command"])]
    args: Option<Command>,
    /// Join networks, also as name=NETWORK,alias=NAME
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
    pub(super) change: Change,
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
    /// Remove a domain; its port stays
    #[arg(long, help_heading = "Removing", value_name = "NAME[/PATH]", value_delimiter = ',', value_parser = domain)]
    domain_rm: Vec<Domain>,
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
    /// Leave networks; after the last one, the containers are on the bridge
    #[arg(long, help_heading = "Removing", value_name = "NETWORK", value_delimiter = ',')]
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

/// An app or a pod with the options applied.
struct Edit {
    before: Found,
    /// For a pod, of the app that stands for it.
    draft: Draft,
    /// The changed fields of an app, or the whole pod.
    body: Value,
    /// Where a pod has the fields of `draft`, as errors name them.
    places: Vec<(&'static str, String)>,
    login: Option<Login>,
    /// Options that remove what it doesn't have.
    absent: Vec<Mistake>,
}

/// Changes the app, pod or group.
pub(super) async fn run(scope: Scope, mut flags: Flags) -> Result<(), Failure> {
    let marathon = Api::marathon(&flags.change.cluster.marathon);
    let found = Found::find(&marathon, scope, &flags.id).await?;
    match flags.dry_run {
        true => found.mention(&flags.id),
        false => found.confirm(&flags.id, flags.change.confirmation)?,
    }
    flags.typed.check(&found)?;
    flags.settings.ask(&marathon).await;
    flags.current_build = CurrentBuild::find(&flags, &found).await?;
    let mut edits = match found.kind {
        Kind::Group => group::edits(&flags, &found)?,
        _ => found.members().into_iter().map(|it| flags.edit(it)).collect::<Result<_, _>>()?,
    };
    if let Some(mistake) = take_absent_from_all(&mut edits) {
        return Err(mistake.into());
    }
    let change = flags.change.clone().quiet(flags.settings.quiet);
    let differs = edits.iter().any(Edit::differs);
    // Only new tasks get the current build.
    let needs_restart = flags.current_build == CurrentBuild::AtStart
        && !differs
        && !flags.dry_run
        && !flags.rollback;
    match (edits.iter().any(|it| it.draft.is_changed()) && !needs_restart, flags.rollback) {
        (true, true) => return Err(Failure::new("--rollback can't be combined with changes")),
        (false, true) => {
            let back = rollback::Flags::of(found.id, flags.dry_run, change);
            return rollback::run(scope, back).await;
        }
        // For Docker, this option replaces the tasks even if nothing changes.
        (false, false) if needs_restart || change.is_forced() && !flags.dry_run => {
            for edit in edits {
                let mut request = ChangeRequest::for_app(Method::POST, &edit.before.id, None);
                request.path.push_str("/restart");
                change.clone().make(request).await?;
            }
            return Ok(());
        }
        (false, false) => {
            return Err(Failure::new("nothing to change was named")
                .hint("`meros app update --help` shows what can be changed"));
        }
        (true, false) if change.is_forced() && flags.image.is_some() && !differs => {
            let how = "nothing changes, so no instance is replaced; --force alone replaces all";
            warn("--force", how);
        }
        (true, false) => {}
    }
    // A member that stays as it is need not be free of other deployments.
    edits.retain(|it| it.differs() || !differs);
    let name_field = |path: &str| match found.kind {
        Kind::Group => group::option(&edits, path),
        _ => edits[0].option(path),
    };
    let request = match found.kind {
        Kind::Group => group::request(&edits),
        kind => {
            let method = if kind == Kind::Pod { Method::PUT } else { Method::PATCH };
            let request = ChangeRequest::for_app(method, &found.id, Some(edits[0].body.clone()));
            ChangeRequest { path: found.path(), ..request }
        }
    };
    if flags.dry_run {
        // A field is sent as a whole, so the request also has the variables that stay.
        let [_, hidden] = previews::without_values(None, request.body.as_ref());
        let shown = if flags.change.format.is_data() { request.body } else { hidden };
        flags.change.format.print(&shown.unwrap_or_default());
        return Ok(());
    }
    let joined = network::needed(&flags.network_add);
    meros_cli_shared::cluster::joining::check(&flags.change.cluster.master, &found.id, &joined)
        .await?;
    for login in edits.iter().filter_map(|it| it.login.as_ref()) {
        login.store(&flags.change.cluster.master).await?;
    }
    let made = change.make(ChangeRequest { name_field: &name_field, ..request }).await;
    if made.is_err() && edits.iter().any(|edit| edit.login.is_some()) {
        let how = "this login has replaced any earlier one, also for a rollback; if the old image \
            needs another, send that one again";
        warn(registry_auth::OPTION, how);
    }
    made
}

/// The first option that finds nothing to remove in any of `edits`.
fn take_absent_from_all(edits: &mut [Edit]) -> Option<Mistake> {
    let (first, others) = edits.split_first_mut()?;
    let is_in = |it: &Mistake, edit: &Edit| edit.absent.iter().any(|own| own.what == it.what);
    first.absent.drain(..).find(|it| others.iter().all(|other| is_in(it, other)))
}

impl Edit {
    fn differs(&self) -> bool {
        match self.before.kind {
            Kind::Pod => self.body != self.before.definition,
            _ => self.draft.definition() != self.before.definition,
        }
    }

    /// What the user typed for the field at `path` of the body.
    fn option(&self, path: &str) -> Option<String> {
        let moved = self.places.iter().find_map(|(field, place)| {
            Some(format!("/{field}{}", path.strip_prefix(place.as_str())?))
        });
        self.draft.option(moved.as_deref().unwrap_or(path))
    }
}

/// The partial update that changes only an app's number of instances.
pub async fn scaling(change: &Change, id: &str, instances: u32) -> Result<Value, Failure> {
    let app = read_app(&Api::marathon(&change.cluster.marathon), id).await?;
    Ok(keeping_reset_fields(json!({"instances": instances}), &app))
}

fn keeping_reset_fields(mut changes: Value, current: &Value) -> Value {
    for field in RESET_FIELDS.into_iter().filter(|field| !current[field].is_null()) {
        changes[field] = current[field].clone();
    }
    changes
}

impl Flags {
    pub(super) fn with(mut self, preset: Preset, change: Change) -> Self {
        self.settings.begin_with(&preset);
        self.removals.domain_rm.extend(preset.removed_domains);
        Self { id: preset.id, image: Some(preset.image), change, ..self }
    }

    fn edit(&self, before: Found) -> Result<Edit, Failure> {
        let mut edit = match before.kind {
            Kind::Pod => pod::edit(self, before)?,
            _ => self.edit_app(before)?,
        };
        let is_removed =
            |key: &String| key.starts_with("MEROS_") && !edit.draft.labels.contains_key(key);
        if edit.before.workload()?.labels().keys().any(is_removed) {
            replace_labels(&mut edit.body);
        }
        Ok(edit)
    }

    fn edit_app(&self, before: Found) -> Result<Edit, Failure> {
        let stored = Draft::of(&before.definition)?;
        let mut draft = stored.clone();
        let absent = self.apply(&mut draft)?;
        let login = self.settings.apply_login(&mut draft)?;
        secrets::drop_unused(&mut draft, &stored);
        let body = keeping_reset_fields(draft.changes(), &draft.definition());
        Ok(Edit { before, draft, body, places: Vec::new(), login, absent })
    }

    /// Returns the options that found nothing to remove: in a group, another member may have it.
    fn apply(&self, draft: &mut Draft) -> Result<Vec<Mistake>, Failure> {
        if let Some(image) = &self.image {
            let container = &mut draft.edit("--image").container;
            if !container.is_given() {
                container.engine.set("DOCKER");
            }
            container.docker.image.set(image);
            if let CurrentBuild::Digest(digest) = &self.current_build {
                draft.set_label(IMAGE, Some(&format!("{image}@{digest}")), "--image");
            } else if ImageName::parse(image)
                .is_ok_and(|it| it.is_of_cluster() && it.digest().is_none())
                || draft.labels.contains_key(IMAGE)
            {
                // The tag may lead to a new build.
                draft.set_label(IMAGE, Some("resolve"), "--image");
            }
        }
        if let Some(cmd) = &self.cmd {
            draft.edit("--cmd").cmd.set(cmd);
        }
        let before = draft.clone();
        // Removed first, so that something can be removed and added anew in one go.
        let absent = self.removals.apply(draft)?;
        network::change(draft, &self.removals.network_rm, &self.network_add)?;
        let in_one_text = self.args.as_ref().map(|Command(words)| &words[..]);
        let arguments = in_one_text.or(Some(&self.command[..]).filter(|it| !it.is_empty()));
        self.settings.apply(draft, arguments)?;
        self.removals
            .domain_rm
            .iter()
            .try_for_each(|domain| domain.check_removal(&before, draft))?;
        meros_draft::networks::assign_ports(draft, "--network-add");
        if !self.network_add.is_empty() {
            network::check_ports(draft)?;
        }
        Ok(absent)
    }
}

impl Removals {
    fn apply(&self, draft: &mut Draft) -> Result<Vec<Mistake>, Mistake> {
        let mut absent = Vec::new();
        for domain in &self.domain_rm {
            absent.extend(domain.remove_from(draft, &format!("--domain-rm {domain}")).err());
        }
        self.publish_rm.iter().try_for_each(|ports| ports.remove_from(draft))?;
        let constraints = self.constraint_rm.iter().map(|it| ("--constraint-rm ", it));
        let preferences =
            self.placement_pref_rm.iter().map(|it| ("--placement-pref-rm spread=", it));
        for (flag, constraint) in constraints.chain(preferences) {
            let option = format!("{flag}{}", constraint.text);
            absent.extend(constraint.remove_from(draft, &option).err());
        }
        if !self.generic_resource_rm.is_empty() {
            draft.edit("--generic-resource-rm").gpus.set(0);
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
                    absent.push(Mistake::absent(&option));
                }
            }
        }
        Ok(absent)
    }
}

/// Removes what `--KIND-rm VALUE` names; returns whether the app had it.
fn remove(draft: &mut Draft, kind: &str, value: &str, option: &str) -> bool {
    let has_name = |pair: &str| name_in(pair) == name_in(value);
    match kind {
        "env" => draft.edit(option).env.remove(value).is_some(),
        "label" => draft.edit(option).labels.remove(value).is_some(),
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
mod tests;
