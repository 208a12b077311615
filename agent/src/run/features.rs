//! The runtimes, and what their containers need: volumes, secrets, downloads and plugins.

use std::sync::Arc;

use meros_agent_base::host::Host;
use meros_agent_base::mailbox::Mailbox;
use meros_agent_base::registration::Leader;
use meros_agent_base::sandbox::gc::GcMetrics;
use meros_agent_base::work_dir;
use meros_agent_containers::containerizer::{Containerizer, Found};
use meros_agent_containers::fetcher::Fetches;
use meros_agent_containers::runtimes::Runtimes;
use meros_agent_core::Input;
use meros_agent_storage::limits::Places;
use meros_agent_storage::volumes::{Drivers, Volumes};
use meros_plugin_api::Plugins;
use meros_plugin_api::container_runtime::RuntimeHost;
use meros_plugin_host::Point;
use tokio::sync::mpsc;

use super::end::End;
use super::upkeep::Upkeep;
use crate::api::ContainerAccess;
use crate::api_containers::ApiContainers;
use crate::conclusion::Conclusions;
use crate::config::{Config, Recover};
use crate::dispatch::{Driver, start_runtimes};
use crate::error::RunError;
use crate::executor::settings::LaunchSettings;
use crate::prepare::secrets::{Folder, SecretClient, Secrets};
use crate::prepare::{FileCopies, GpuGrants, Hook, Inputs, LocalPaths, ServerWatches, TaskPlugins};
use crate::usage::{self, Meter, Sampled, Source};

pub(super) struct Features {
    host: Arc<Host>,
    pub(super) settings: Arc<LaunchSettings>,
    containerizer: Containerizer,
    pub(super) runtimes: Runtimes,
    pub(super) volumes: Arc<Volumes>,
    pub(super) fetches: Fetches,
    pub(super) programs: meros_plugin_host::Host,
    steps: TaskPlugins,
    sampled: Sampled,
}

impl Features {
    /// The runtimes' drivers are to run once the core does.
    pub(super) fn open(
        config: &Config,
        plugins: &Plugins,
        host: &Arc<Host>,
        settings: &Arc<LaunchSettings>,
        containerizer: &Containerizer,
        tell: &mpsc::UnboundedSender<Input>,
    ) -> Result<(Self, Vec<Driver>), RunError> {
        let (work_dir, plugins_dir) = (&host.work_dir, config.plugins_dir.as_ref());
        settings.limits.recover(work_dir);
        let agent = RuntimeHost {
            instance: containerizer.instance().to_owned(),
            work_dir: work_dir.clone(),
            networks: settings.networks.clone().map(|it| it as _),
        };
        let (runtimes, drivers) =
            start_runtimes(&plugins.container_runtimes, &agent, (host, settings), tell)?;
        let of_volumes = Drivers {
            runtimes: runtimes.clone(),
            plugins_dir: config.volume_plugins_dir.clone(),
            containers: config.containers.clone(),
            csi: meros_csi::Drivers::start(plugins_dir, work_dir),
        };
        let volumes =
            Volumes::open(work_dir.join(work_dir::VOLUMES), of_volumes, settings.limits.clone())
                .map_err(RunError::Volumes)?;
        let fetches = Fetches::new(config.fetcher.clone(), work_dir)
            .in_cluster(config.resolver.clone(), config.services.virtual_ip_range);
        let programs = meros_plugin_host::Host::start(Point::Task, plugins_dir, work_dir);
        let features = Self {
            host: Arc::clone(host),
            settings: Arc::clone(settings),
            containerizer: containerizer.clone(),
            runtimes,
            volumes,
            fetches,
            steps: TaskPlugins::new(programs.clone(), work_dir.join(work_dir::PLUGIN_TASKS)),
            programs,
            sampled: Sampled::default(),
        };
        Ok((features, drivers))
    }

    /// Where containers run.
    pub(super) fn places(&self) -> (Containerizer, Runtimes) {
        (self.containerizer.clone(), self.runtimes.clone())
    }

    /// Downloads come last: a missing secret, volume or plugin spares them.
    pub(super) fn hooks(
        &self,
        config: &Config,
        client: Arc<SecretClient>,
        tell: &mpsc::UnboundedSender<Input>,
    ) -> Vec<Box<dyn Hook>> {
        let folder = Folder::choose(config.secrets_dir.as_deref(), self.containerizer.instance());
        vec![
            Box::new(Secrets::new(folder, client, self.places(), config.containers.userns_remap)),
            Box::new(LocalPaths::default()),
            Box::new(Arc::clone(&self.volumes)),
            Box::new(ServerWatches::new(Arc::clone(&self.volumes), tell.clone())),
            Box::new(GpuGrants::new(config.gpus.clone(), self.host.work_dir.join(work_dir::GPUS))),
            Box::new(self.steps.clone()),
            Box::new(FileCopies {
                folder: self.host.work_dir.join(work_dir::SENT_FILES),
                registry: config.containers.cluster_registry.clone(),
                runtimes: self.runtimes.clone(),
                id_offset: config.containers.userns_remap,
            }),
            Box::new(Inputs(config.containers.cluster_registry.clone())),
            Box::new(self.fetches.clone()),
        ]
    }

    pub(super) fn conclusions(
        &self,
        config: &Config,
        tell: &mpsc::UnboundedSender<Input>,
    ) -> Conclusions {
        let (sources, registry) = (
            (self.containerizer.clone(), self.sampled.clone()),
            &config.containers.cluster_registry,
        );
        Conclusions::new(sources, registry.clone(), self.host.work_dir.clone(), tell.clone())
    }

    /// Takes the containers that were launched through the API out of `found`.
    pub(super) fn access(&self, config: &Config, found: &mut Vec<Found>) -> ContainerAccess {
        ContainerAccess {
            launched: ApiContainers::recover(
                &self.host.work_dir,
                self.containerizer.clone(),
                self.fetches.clone(),
                found,
            ),
            containerizer: self.containerizer.clone(),
            settings: Arc::clone(&self.settings),
            userns_remap: config.containers.userns_remap,
            is_anonymous_allowed: config.anonymous_exec,
        }
    }

    pub(super) fn tend(
        &self,
        upkeep: &mut Upkeep,
        config: &Config,
        leader: &Leader,
        core: &Mailbox,
    ) -> Arc<GcMetrics> {
        let Self { host, runtimes, volumes, .. } = self;
        let LaunchSettings { limits, image_volumes, .. } = &*self.settings;
        upkeep.spawn_until_stop("CSI", Arc::clone(volumes).serve_csi(core.clone()));
        let tending = Arc::clone(volumes).run(leader.clone(), host.hostname.clone(), core.clone());
        upkeep.spawn_until_stop("volumes", tending);
        let deleting =
            image_volumes.clone().run(config.gc.delay, runtimes.clone(), Arc::clone(volumes));
        upkeep.spawn_until_stop("image volumes", deleting);
        let meter = Meter::new(
            self.containerizer.clone(),
            runtimes.clone(),
            limits.clone(),
            self.sampled.clone(),
        );
        let samples = Source::Measured(Box::new(meter));
        let reporting = usage::report(leader.registration.clone(), core.clone(), samples);
        upkeep.spawn_until_stop("usage", reporting);
        let places = Places {
            work_dir: host.work_dir.clone(),
            volumes: Arc::clone(volumes),
            image_volumes: image_volumes.clone(),
            runtimes: runtimes.clone(),
        };
        upkeep.tend_sandboxes(config, limits, places, core)
    }

    pub(super) async fn stop(&self, config: &Config, end: &End) {
        let Self { settings, containerizer, runtimes, volumes, steps, .. } = self;
        runtimes.shut_down(end.containers()).await;
        if matches!(end, End::Stopped(Ok(()))) && config.recover != Recover::Stop {
            settings.image_volumes.delete_all(runtimes).await;
        }
        match end {
            End::Stopped(_) => containerizer.stop().await,
            End::Kept | End::Failed(_) => containerizer.detach().await,
        }
        match end {
            End::Stopped(_) => _ = tokio::join!(steps.stop(), volumes.close_csi()),
            End::Kept | End::Failed(_) => steps.detach().await,
        }
    }
}
