//! Where tasks and executors have the secrets that an agent delivers. Master and agent must agree on that.

use meros_proto::v1;
use meros_proto::v1::executor_info::Type;

/// What a value becomes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place<'a> {
    /// The variable of this name.
    Variable(&'a str),
    /// The file at this path.
    File(&'a str),
    /// The credentials for an image's registry.
    Pull,
}

/// Defines the same walk over shared and over mutable references.
macro_rules! walk {
    ($iter:ident $($mut:ident)?) => {
        /// A secret and its place.
        pub type Found<'a> = (Place<'a>, &'a $($mut)? v1::Secret);

        /// Those of a task and its executor. What a task asks of a custom executor is left to that.
        pub fn of_task(task: &$($mut)? v1::TaskInfo) -> Vec<Found<'_>> {
            let is_ours = task.executor.as_ref().is_none_or(|it| it.r#type() == Type::Default);
            let v1::TaskInfo { executor, command, container, health_check, check, .. } = task;
            let own = of_parts(command, container, health_check, check).filter(|_| is_ours);
            executor.$iter().flat_map(|it| of_executor(it)).chain(own).collect()
        }

        /// Those of a task's container, without its executor's.
        pub fn of_own_container(task: &$($mut)? v1::TaskInfo) -> impl Iterator<Item = Found<'_>> {
            let v1::TaskInfo { command, container, health_check, check, .. } = task;
            of_parts(command, container, health_check, check)
        }

        fn of_parts<'a>(
            command: &'a $($mut)? Option<v1::CommandInfo>,
            container: &'a $($mut)? Option<Box<v1::ContainerInfo>>,
            health: &'a $($mut)? Option<Box<v1::HealthCheck>>,
            check: &'a $($mut)? Option<Box<v1::CheckInfo>>,
        ) -> impl Iterator<Item = Found<'a>> {
            let health = health.$iter().flat_map(|it| it.command.$iter());
            let check = check.$iter().flat_map(|it| it.command.$iter());
            let checks = health.chain(check.flat_map(|it| it.command.$iter()));
            let of_commands = command.$iter().chain(checks).flat_map(of_command);
            of_commands.chain(container.$iter().flat_map(|it| of_container(it)))
        }

        /// Those of an executor.
        pub fn of_executor(executor: &$($mut)? v1::ExecutorInfo) -> impl Iterator<Item = Found<'_>> {
            let of_container = executor.container.$iter().flat_map(|it| of_container(it));
            executor.command.$iter().flat_map(of_command).chain(of_container)
        }

        /// Those of a command's environment.
        pub fn of_command(command: &$($mut)? v1::CommandInfo) -> impl Iterator<Item = Found<'_>> {
            command.environment.$iter().flat_map(|it| it.variables.$iter()).filter_map(|it| {
                let place = Place::Variable(it.name.as_deref().unwrap_or_default());
                Some((place, it.secret.$iter().next()?))
            })
        }

        /// Those of a container's volumes and images.
        pub fn of_container(info: &$($mut)? v1::ContainerInfo) -> impl Iterator<Item = Found<'_>> {
            let of_volumes = info.volumes.$iter().flat_map(|volume| {
                let place = Place::File(volume.container_path.as_deref().unwrap_or_default());
                let secret = volume.source.$iter().flat_map(|it| it.secret.$iter());
                secret.map(move |it| (place, it)).chain(volume.image.$iter().filter_map(of_image))
            });
            let image = info.mesos.$iter().flat_map(|it| it.image.$iter());
            image.filter_map(of_image).chain(of_volumes)
        }

        fn of_image(image: &$($mut)? v1::Image) -> Option<Found<'_>> {
            Some((Place::Pull, image.docker.$iter().next()?.config.$iter().next()?))
        }
    };
}

walk!(iter);

/// The same, to change them.
pub mod mutable {
    use super::{Place, Type, v1};

    walk!(iter_mut mut);
}
