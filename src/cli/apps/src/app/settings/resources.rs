//! What each instance reserves, and the most that it may use.

use meros_cli_shared::failure::Failure;
use meros_draft::Draft;
use meros_draft::resources::{self, CPUS, Limit, MEMORY_MIB};
use meros_draft::units::{cpus, mebibytes};
use meros_proto::labels::COMPOSE_SERVICE;

#[derive(Debug, clap::Args)]
pub(super) struct ResourceFlags {
    /// CPUs that each instance gets; it may also use idle ones [default: 0.1]
    #[arg(long, help_heading = "Resources", value_name = "N", value_parser = cpus)]
    cpus: Option<f64>,
    /// Memory that each instance gets, such as 512m: one that uses more is ended [default: 128m]
    #[arg(short, long, help_heading = "Resources", value_name = "SIZE", value_parser = mebibytes)]
    memory: Option<f64>,
    /// CPUs that are set aside for each instance
    #[arg(long, help_heading = "Resources", value_name = "N", value_parser = cpus)]
    reserve_cpu: Option<f64>,
    /// The most CPUs that an instance may use; 0: no limit. Without --reserve-cpu it reserves as many
    #[arg(long, help_heading = "Resources", value_name = "N", value_parser = cpus)]
    limit_cpu: Option<f64>,
    /// Memory that is set aside for each instance. Without --limit-memory a new app has no limit
    #[arg(long, help_heading = "Resources", value_name = "SIZE", value_parser = mebibytes)]
    reserve_memory: Option<f64>,
    /// The most memory that an instance may use; 0: no limit. Without --reserve-memory it reserves as much
    #[arg(long, help_heading = "Resources", value_name = "SIZE", value_parser = mebibytes)]
    limit_memory: Option<f64>,
    /// Disk space that each instance gets, such as 1g
    #[arg(long, help_heading = "Resources", value_name = "SIZE", value_parser = mebibytes)]
    disk: Option<f64>,
    /// GPUs that each instance gets
    #[arg(long, help_heading = "Resources", value_name = "N", conflicts_with = "generic_resource")]
    gpus: Option<u32>,
    /// The same as --gpus, in Swarm's words
    #[arg(long, help_heading = "Resources", visible_alias = "generic-resource-add", value_name = "gpu=N", value_parser = gpus)]
    generic_resource: Option<u32>,
    /// Priority class, as `meros priority list` lists them
    #[arg(long, help_heading = "Resources", value_name = "NAME", value_parser = meros_cli_tasks::priorities::name)]
    priority_class: Option<String>,
}

/// What was typed for one resource.
struct Amount {
    field: &'static str,
    default: f64,
    /// The option that sets the field alone, then the reservation and the limit.
    given: [(&'static str, Option<f64>); 3],
}

impl ResourceFlags {
    pub(super) fn apply(&self, draft: &mut Draft) -> Result<(), Failure> {
        let given = [
            ("--cpus", self.cpus),
            ("--reserve-cpu", self.reserve_cpu),
            ("--limit-cpu", self.limit_cpu),
        ];
        Amount { field: "cpus", default: CPUS, given }.apply(draft)?;
        let given = [
            ("--memory", self.memory),
            ("--reserve-memory", self.reserve_memory),
            ("--limit-memory", self.limit_memory),
        ];
        Amount { field: "mem", default: MEMORY_MIB, given }.apply(draft)?;
        if let Some(disk) = self.disk {
            draft.edit("--disk").disk.set(disk);
        }
        for (option, gpus) in [("--gpus", self.gpus), ("--generic-resource", self.generic_resource)]
        {
            gpus.into_iter().for_each(|gpus| draft.edit(option).gpus.set(u64::from(gpus)));
        }
        if let Some(class) = &self.priority_class {
            draft.edit("--priority-class").priority_class.set(class);
        }
        Ok(())
    }
}

impl Amount {
    fn apply(&self, draft: &mut Draft) -> Result<(), Failure> {
        let named = self.given.iter().filter(|(_, amount)| amount.is_some());
        let option = Vec::from_iter(named.map(|(option, _)| *option)).join(" and ");
        let stored = if self.field == "cpus" { &draft.cpus } else { &draft.mem };
        let before = stored.given().map_or(self.default, meros_api::workload::Amount::as_f64);
        let limit_before = match Limit::read(draft, self.field) {
            // Marathon doesn't show the default of a Compose file's service.
            Limit::Default if draft.labels.contains_key(COMPOSE_SERVICE) => Limit::Unlimited,
            limit => limit,
        };
        let (reservation, limit) = match self.given.map(|(_, amount)| amount) {
            [None, None, None] => return Ok(()),
            [Some(_), Some(_), Some(_)] => {
                return Err(Failure::new(format!("{option} exclude each other")));
            }
            [Some(amount), None, None] if limit_before == Limit::At(before) => {
                (amount, Limit::At(amount))
            }
            [Some(amount), None, None] => (amount, limit_before),
            [None, Some(reservation), Some(limit)]
            | [Some(reservation), None, Some(limit)]
            | [Some(limit), Some(reservation), None] => {
                (self.or_default(reservation, Limit::of(limit)), Limit::of(limit))
            }
            [None, Some(reservation), None] => {
                let reservation = self.or_default(reservation, limit_before);
                let limit = match limit_before {
                    _ if draft.is_new() => Limit::Unlimited,
                    // The old amount was its limit too, and stays that.
                    Limit::Default if self.field == "mem" && reservation < before => {
                        Limit::At(before)
                    }
                    limit => limit,
                };
                (reservation, limit)
            }
            [None, None, Some(limit)] => {
                // An instance with a persistent volume would stay down if its agent had no room to grow.
                let follows = [Limit::Default, Limit::At(before)].contains(&limit_before)
                    && !draft.has_persistent_volume();
                (if follows && limit > 0.0 { limit } else { before }, Limit::of(limit))
            }
        };
        let is_implied = self.field == "mem"
            && limit_before == Limit::Default
            && limit == Limit::At(reservation);
        let limit = if is_implied { Limit::Default } else { limit };
        resources::set(draft, self.field, reservation, limit, &option).map_err(|why| {
            let [_, (reserve, _), (limit, _)] = self.given;
            Failure::new(format!("{option}: {why}")).hint(format!("set {reserve} and {limit}"))
        })
    }

    /// For Docker 0 reserves nothing, but an instance has to reserve something.
    fn or_default(&self, reservation: f64, limit: Limit) -> f64 {
        match limit {
            _ if reservation > 0.0 => reservation,
            Limit::At(most) => most.min(self.default),
            Limit::Default | Limit::Unlimited => self.default,
        }
    }
}

/// Checks that a generic resource is a GPU, which Swarm's users also call `NVIDIA-GPU`.
pub(in crate::app) fn gpu(name: &str) -> Result<(), &'static str> {
    let other = "apps can reserve only GPUs; a --constraint selects agents that have other things";
    name.to_ascii_lowercase().contains("gpu").then_some(()).ok_or(other)
}

fn gpus(text: &str) -> Result<u32, &'static str> {
    let (name, count) = text.split_once('=').ok_or("expecting gpu=N")?;
    gpu(name)?;
    count.parse().map_err(|_| "GPUs are reserved by number, as in gpu=2")
}
