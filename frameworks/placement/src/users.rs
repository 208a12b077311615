//! The user of a container of type DOCKER, which depends on the agent that it is placed on.
//!
//! A Docker daemon isn't told the task's user, as with Mesos. The built-in runtime can't do the same without a
//! user namespace: an image would give root to a task that the master has authorized for another user.

/// A warning for a container of type DOCKER with these `options` in a task that names `user`.
pub fn user_warning<'a>(
    user: Option<&str>,
    mut options: impl Iterator<Item = &'a str>,
) -> Option<&'static str> {
    (user.is_some_and(|it| !matches!(it, "" | "root")) && !options.any(|it| it == "user")).then_some(
        "the container runs as this user only on agents without Docker and --userns-remap, and elsewhere as its \
         image's. With the option 'user' of docker run, all instances have the same",
    )
}
