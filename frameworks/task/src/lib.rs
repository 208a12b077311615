//! What a task of an app, a pod or a job runs, and how it is described to Mesos.
//!
//! A framework converts its definition to a [`Template`] for each launch, and the template to a
//! `TaskInfo`. Pure; it knows nothing of offers, checks, or the variables that a framework adds.
//!
//! Marathon's rows contain the types that derive `Serialize`, so their fields are never renamed,
//! and a new one needs a default.

mod template;

mod container;
mod engine;
mod limits;
mod named_volume;
mod networking;
mod priority;
mod process;
mod secrets;
mod volume;

pub use container::{Container, Ipc, IpcMode, Seccomp};
pub use engine::{Docker, Engine, Image, Parameter};
pub use limits::{Limit, LimitsJson, ResourceLimits};
pub use named_volume::{NAMED_PROVIDER, check_named_volume};
pub use networking::{ContainerNetwork, Networking, PublishedPort};
pub use priority::{PRIORITY_CLASS_LABEL, check_priority_class};
pub use process::{Oversized, check_process};
pub use secrets::{SECRETS_MAX, Secret, SecretVersions, check_secrets};
pub use template::{Command, Fetch, Template, environment, labels, name_app, name_volume_user};
pub use volume::{Volume, VolumeSource};
