//! The IPC namespace, and the `/dev/shm` and `/dev/mqueue` that go with it.

use std::path::Path;
use std::sync::LazyLock;

use meros_launcher::setup::MountSource;
use meros_proto::v1::linux_info::IpcMode;

use super::isolator::{Container, Isolator, Plan, c_text, file_system, kernel_view};
use super::privileges::Privileges;
use crate::containerizer::spec::Nesting;

/// Whether the kernel has POSIX message queues.
static HAS_QUEUES: LazyLock<bool> = LazyLock::new(|| Path::new("/proc/sys/fs/mqueue").exists());

#[derive(Debug)]
pub(super) struct Ipc;

impl Isolator for Ipc {
    fn prepare(&self, container: &Container<'_>, plan: &mut Plan) -> Result<(), String> {
        let (flags, request) = (&container.config.flags, container.request);
        let parent_has_one = container.parent_has(libc::CLONE_NEWIPC);
        let by_default = plan.state.has_image
            || matches!(container.spec.nesting, Nesting::Executor { has_images: true })
            || (flags.isolates("namespaces/ipc") && Privileges::get() != Privileges::NoNamespaces);
        let is_private = match request.linux.ipc_mode() {
            IpcMode::ShareParent
                if flags.disallow_sharing_agent_ipc_namespace && !parent_has_one =>
            {
                return Err("Sharing agent IPC namespace with top-level container is not allowed"
                    .to_owned());
            }
            IpcMode::Unknown => request.shm_bytes.is_some() || (by_default && !parent_has_one),
            mode => mode == IpcMode::Private,
        };
        let shm = if is_private {
            plan.create_namespace(libc::CLONE_NEWIPC);
            let size = request.shm_bytes.or(flags.default_container_shm_size);
            file_system(
                c"tmpfs",
                &c_text(size.map(|bytes| format!("size={bytes}")).unwrap_or_default())?,
            )
        } else if parent_has_one {
            plan.share_namespaces(container, libc::CLONE_NEWIPC);
            MountSource::OfParent(c"/dev/shm".into())
        } else if plan.state.has_image {
            MountSource::Own(c"/dev/shm".into())
        } else {
            return Ok(());
        };
        plan.mount(shm, c"/dev/shm");
        if plan.state.has_image && plan.state.has(libc::CLONE_NEWIPC) && *HAS_QUEUES {
            plan.mount(kernel_view(c"mqueue"), c"/dev/mqueue");
        }
        Ok(())
    }
}
