//! The systems' names, programs and versions, and the phases that each can run. Blocks.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context;
use serde::{Deserialize, Serialize};

use crate::namespace::shell;
use crate::peers::rows::Phase;

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, clap::ValueEnum)]
pub(in crate::peers) enum System {
    Meros,
    MerosInit,
    MerosDocker,
    Nomad,
    Swarm,
    Kubernetes,
}

/// Programs that one command installs.
struct Package {
    programs: &'static [&'static str],
    install: &'static str,
}

const DOCKER: Package = Package {
    programs: &["dockerd", "containerd", "containerd-shim-runc-v2", "runc"],
    install: "apt-get install docker.io",
};
const NOMAD: Package = Package {
    programs: &["nomad"],
    install: "micromamba create -p /opt/nomad -c conda-forge nomad=1.11 \
              && PATH=/opt/nomad/bin:$PATH",
};
const KUBERNETES: Package = Package {
    programs: &["kube-apiserver", "kube-scheduler", "kube-controller-manager", "etcd"],
    install: "micromamba create -p /opt/kubernetes -c conda-forge kubernetes-server=1.34 etcd \
              && PATH=/opt/kubernetes/bin:$PATH",
};

impl System {
    pub(in crate::peers) fn name(self) -> &'static str {
        match self {
            Self::Meros => "Meros",
            Self::MerosInit => "Meros by init",
            Self::MerosDocker => "Meros on Docker",
            Self::Nomad => "Nomad",
            Self::Swarm => "Swarm",
            Self::Kubernetes => "Kubernetes",
        }
    }

    pub(in crate::peers) fn can_run(self, phase: Phase) -> bool {
        match self {
            Self::Meros | Self::Nomad => true,
            Self::MerosInit => phase == Phase::Idle,
            Self::MerosDocker | Self::Swarm => phase != Phase::Simulated,
            Self::Kubernetes => {
                matches!(phase, Phase::Start | Phase::Idle | Phase::Submit | Phase::Simulated)
            }
        }
    }

    /// The name with versions. If a program is missing, the error says how to install it.
    pub(in crate::peers) fn title(self, meros: &Path) -> anyhow::Result<String> {
        self.find_programs(meros)?;
        let versions = match self {
            Self::Meros | Self::MerosInit => version(meros)?,
            Self::MerosDocker | Self::Swarm => version("dockerd")?,
            Self::Nomad => version("nomad")?,
            Self::Kubernetes => {
                format!("{}, etcd {}", version("kube-apiserver")?, version("etcd")?)
            }
        };
        Ok(format!("{} {versions}", self.name()))
    }

    /// Reads the programs into the page cache, so that no start waits for the disk.
    pub(in crate::peers) fn cache_programs(self, meros: &Path) -> anyhow::Result<()> {
        for program in self.find_programs(meros)? {
            io::copy(&mut File::open(program)?, &mut io::sink())?;
        }
        Ok(())
    }

    fn find_programs(self, meros: &Path) -> anyhow::Result<Vec<PathBuf>> {
        let (mut found, packages) = match self {
            Self::Meros | Self::MerosInit => (vec![meros.to_owned()], vec![]),
            Self::MerosDocker => (vec![meros.to_owned()], vec![DOCKER]),
            Self::Nomad => (vec![], vec![NOMAD, DOCKER]),
            Self::Swarm => (vec![], vec![DOCKER]),
            Self::Kubernetes => (vec![], vec![KUBERNETES]),
        };
        for Package { programs, install } in packages {
            for name in programs {
                let path = shell(&format!("command -v {name}")).ok().map(PathBuf::from);
                found.push(path.with_context(|| format!("{name} is missing; run: {install}"))?);
            }
        }
        Ok(found)
    }
}

/// The first number with a dot that `--version` prints. Even this runs without a network.
fn version(program: impl AsRef<Path>) -> anyhow::Result<String> {
    let output =
        Command::new("unshare").arg("--net").arg(program.as_ref()).arg("--version").output()?;
    let text = String::from_utf8_lossy(&output.stdout);
    let found =
        text.split(|it: char| !it.is_ascii_digit() && it != '.').find(|it| it.contains('.'));
    let error = String::from_utf8_lossy(&output.stderr);
    found.map(str::to_owned).with_context(|| format!("read the version: {}", error.trim()))
}
