//! POSIX resource limits of a container's processes.

use meros_launcher::setup::SetupStep;
use meros_proto::v1;
use meros_proto::v1::r_limit_info::r_limit::Type;
use rustix::process::{Resource, getrlimit};

use super::isolator::{Container, Isolator, Plan};

/// Only a task of root may exceed the agent's hard limits. Outside namespaces any task may lock more memory and open
/// more files, since its memory limit bounds both.
#[derive(Debug)]
pub(super) struct Rlimits;

impl Isolator for Rlimits {
    fn prepares_exec(&self) -> bool {
        true
    }

    fn prepare(&self, container: &Container<'_>, plan: &mut Plan) -> Result<(), String> {
        let step = |limit: &v1::r_limit_info::RLimit| {
            let name = limit.r#type().as_str_name();
            let resource = resource(limit.r#type()).ok_or("an rlimit has an unknown type")?;
            let (soft, hard) = match (limit.soft, limit.hard) {
                (None, None) => (u64::MAX, u64::MAX),
                (Some(soft), Some(hard)) if soft <= hard => (soft, hard),
                _ => {
                    return Err(format!(
                        "{name} needs a soft limit up to its hard limit, or neither"
                    ));
                }
            };
            let is_bounded = matches!(resource, Resource::Memlock | Resource::Nofile);
            let may_exceed =
                container.user.is_privileged || (is_bounded && !container.spec.is_confined);
            match getrlimit(resource).maximum {
                Some(most) if !may_exceed && hard > most => {
                    let setting = name.replace("RLMT_", "Limit");
                    Err(format!(
                        "{name} exceeds the agent's limit of {most}: ask for less, or raise {setting} of meros-agent.service"
                    ))
                }
                _ => Ok(SetupStep::Rlimit { resource: resource as u32, soft, hard }),
            }
        };
        container
            .request
            .rlimits
            .iter()
            .try_for_each(|limit| step(limit).map(|it| plan.restrictions.push(it)))
    }
}

fn resource(kind: Type) -> Option<Resource> {
    Some(match kind {
        Type::Unknown => return None,
        Type::RlmtAs => Resource::As,
        Type::RlmtCore => Resource::Core,
        Type::RlmtCpu => Resource::Cpu,
        Type::RlmtData => Resource::Data,
        Type::RlmtFsize => Resource::Fsize,
        Type::RlmtLocks => Resource::Locks,
        Type::RlmtMemlock => Resource::Memlock,
        Type::RlmtMsgqueue => Resource::Msgqueue,
        Type::RlmtNice => Resource::Nice,
        Type::RlmtNofile => Resource::Nofile,
        Type::RlmtNproc => Resource::Nproc,
        Type::RlmtRss => Resource::Rss,
        Type::RlmtRtprio => Resource::Rtprio,
        Type::RlmtRttime => Resource::Rttime,
        Type::RlmtSigpending => Resource::Sigpending,
        Type::RlmtStack => Resource::Stack,
    })
}
