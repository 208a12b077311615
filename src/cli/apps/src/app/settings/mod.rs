//! The options that `meros app run` and `meros app update` share, named as in `docker service create`.
//!
//! What they have in common with Compose's keys is mapped in `meros_draft`.

mod autoscale;
mod canaries;
pub(super) mod container;
mod domains;
mod environment;
mod health;
pub(super) mod network;
mod ordered;
pub(super) mod resources;
mod restarts;
mod storage;
mod unsupported;
pub(super) mod upgrade;

use meros_cli_shared::client::api::Api;
use meros_cli_shared::failure::Failure;
use meros_cli_shared::output::terminal::escape;
use meros_cli_shared::registry_auth::{self, Login};
use meros_draft::Draft;
use meros_draft::constraints::{Constraint, constraint, set_most_per_agent, spread};
use meros_draft::ports::{Published, published};
use meros_draft::templates;
use meros_proto::labels::TEMPLATES;

use super::from_options::Preset;
use super::placement::PlacementFlags;

/// What an app is to be like.
#[derive(Debug, clap::Args)]
pub(super) struct Settings {
    /// Number of instances
    #[arg(long, visible_alias = "instances", value_name = "N")]
    replicas: Option<u32>,
    /// With global, one instance runs on each agent that meets the constraints
    #[arg(long, value_name = "replicated|global", value_parser = is_global)]
    mode: Option<bool>,
    /// Publish a port of the container on all agents: PUBLISHED:PORT, with /udp or ranges.
    /// published=PUBLISHED,target=PORT,mode=local publishes it only on agents with a ready instance, which
    /// then sees the client's address. With mode=host each instance takes that port of its agent, and with
    /// PORT alone any free one
    #[arg(short, long, visible_alias = "publish-add", value_name = "PORT", value_parser = published)]
    publish: Vec<Published>,
    /// Whether the app's name leads to a virtual address, or to the addresses of its instances [default: vip]
    #[arg(long, value_name = "MODE", value_parser = ["vip", "dnsrr"])]
    endpoint_mode: Option<String>,
    #[command(flatten)]
    environment: environment::EnvironmentFlags,
    /// Store your login to the image's registry as a secret, with which agents pull it
    #[arg(long)]
    with_registry_auth: bool,
    /// Print no progress
    #[arg(short, long)]
    pub(super) quiet: bool,
    /// Run only on agents with such an attribute: rack==r1, rack!=r1, or Marathon's FIELD:OPERATOR[:VALUE]
    #[arg(long, help_heading = "Placement", visible_alias = "constraint-add", value_name = "CONSTRAINT", value_parser = constraint)]
    constraint: Vec<Constraint>,
    /// Spread instances evenly over the values of an attribute. Agents without it aren't used
    #[arg(long, help_heading = "Placement", visible_alias = "placement-pref-add", value_name = PREFERENCE, value_parser = preference)]
    placement_pref: Vec<Constraint>,
    /// Run at most so many instances on one agent; 0: any number
    #[arg(long, help_heading = "Placement", value_name = "N")]
    replicas_max_per_node: Option<u32>,
    #[command(flatten)]
    placement: PlacementFlags,
    #[command(flatten)]
    domains: domains::DomainFlags,
    #[command(flatten)]
    autoscale: autoscale::AutoscaleFlags,
    #[command(flatten)]
    resources: resources::ResourceFlags,
    #[command(flatten)]
    storage: storage::StorageFlags,
    #[command(flatten)]
    container: container::ContainerFlags,
    #[command(flatten)]
    health: health::HealthFlags,
    #[command(flatten)]
    restarts: restarts::RestartFlags,
    #[command(flatten)]
    upgrade: upgrade::UpgradeFlags,
    #[command(flatten)]
    canaries: canaries::CanaryFlags,
    #[command(flatten)]
    order: ordered::OrderFlags,
    #[command(flatten)]
    unsupported: unsupported::UnsupportedFlags,
}

pub(super) const PREFERENCE: &str = "spread=node.labels.NAME";

impl Settings {
    /// Puts the settings of `preset` before the typed ones.
    pub(super) fn begin_with(&mut self, preset: &Preset) {
        let labels = preset.labels.iter().map(|(name, value)| (name.to_string(), value.clone()));
        self.environment.label.splice(..0, labels);
        self.publish.splice(..0, preset.published.clone());
        self.domains.domain.splice(..0, preset.domains.clone());
        self.storage.volume.splice(..0, preset.volumes.clone());
    }

    /// Asks for what [`Settings::apply`] has to know of the cluster.
    pub(super) async fn ask(&mut self, marathon: &Api) {
        self.storage.ask(marathon).await;
    }

    /// Changes what was named; everything else stays. `arguments` are those for the entry point.
    ///
    /// # Errors
    /// An option that can't be honoured for this app.
    pub(super) fn apply(
        &self,
        draft: &mut Draft,
        arguments: Option<&[String]>,
    ) -> Result<(), Failure> {
        self.unsupported.refuse()?;
        let earlier_templates = templates::values(draft);
        // Later steps look at what earlier ones have set.
        self.autoscale.apply(draft)?;
        if let Some(replicas) = self.replicas {
            autoscale::check_number_is_free(draft)?;
            draft.edit("--replicas").instances.set(replicas);
        }
        if let Some(is_global) = self.mode {
            draft.edit("--mode").global.set(is_global);
        }
        self.order.apply(draft)?;
        self.resources.apply(draft)?;
        self.environment.apply(draft)?;
        self.apply_constraints(draft)?;
        self.placement.apply(draft);
        self.storage.apply(draft)?;
        self.container.apply(draft, arguments)?;
        self.publish.iter().try_for_each(|published| published.add_to(draft))?;
        if let Some(mode) = &self.endpoint_mode {
            meros_draft::ports::set_virtual_addresses(draft, mode == "vip", "--endpoint-mode");
        }
        self.domains.apply(draft)?;
        self.health.apply(draft)?;
        self.restarts.apply(draft);
        self.upgrade.apply(draft);
        self.canaries.apply(draft);
        apply_templates(draft, &earlier_templates);
        draft.name("/container/docker/parameters", "options");
        Ok(())
    }

    /// Has the app pull with the user's login, if that was asked for. Returns what must be stored first.
    pub(super) fn apply_login(&self, draft: &mut Draft) -> Result<Option<Login>, Failure> {
        if !self.with_registry_auth {
            return Ok(None);
        }
        let image = draft.container.docker.image.text();
        let login = Login::find(&draft.id, image)?;
        if let Some(login) = &login {
            login.attachment()?.add_to(draft, registry_auth::OPTION);
        }
        Ok(login)
    }

    fn apply_constraints(&self, draft: &mut Draft) -> Result<(), Failure> {
        let constraints = self.constraint.iter().map(|it| ("--constraint ", it));
        let preferences = self.placement_pref.iter().map(|it| ("--placement-pref spread=", it));
        for (flag, constraint) in constraints.chain(preferences) {
            let option = format!("{flag}{}", constraint.text);
            constraint.warning.iter().for_each(|warning| warn(&option, warning));
            constraint.add_to(draft, &option);
        }
        let spreads = draft
            .constraints
            .iter()
            .filter(|it| it.get(1).is_some_and(|operator| operator == "GROUP_BY"));
        if !self.placement_pref.is_empty() && spreads.count() > 1 {
            return Err(Failure::new("--placement-pref: instances are spread over one label"));
        }
        if let Some(most) = self.replicas_max_per_node {
            set_most_per_agent(draft, most, "--replicas-max-per-node");
        }
        Ok(())
    }
}

/// Has new templates expanded, unless that would change what the app's `earlier` values mean.
fn apply_templates(draft: &mut Draft, earlier: &[String]) {
    let mut values = templates::values(draft);
    let keeps_text =
        !draft.labels.contains_key(TEMPLATES) && values.iter().any(|it| earlier.contains(it));
    values.retain(|it| !earlier.contains(it));
    if keeps_text && !values.is_empty() {
        let how = format!(
            "they stay as text, as the app's others do; --label {TEMPLATES}=true expands all"
        );
        return warn("templates", &how);
    }
    templates::turn_on(draft, &values, "templates").iter().for_each(|it| warn("templates", it));
}

/// Parses `--placement-pref`.
pub(super) fn preference(text: &str) -> Result<Constraint, String> {
    spread(text.strip_prefix("spread=").ok_or_else(|| format!("expecting {PREFERENCE}"))?)
}

fn is_global(mode: &str) -> Result<bool, &'static str> {
    match mode {
        "replicated" | "global" => Ok(mode == "global"),
        "replicated-job" => Err("that is a job: use `meros job run --array N --image IMAGE`"),
        "global-job" => Err("that is a job: use `meros job run --every-agent --image IMAGE`"),
        _ => Err("use replicated or global"),
    }
}

/// Says that `option` works differently than with Docker.
pub(super) fn warn(option: &str, how: &str) {
    errln!("warning: {}: {}", escape(option), escape(how));
}
