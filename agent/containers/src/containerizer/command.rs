//! Combines a task's command and environment with those of its image. Pure.

use meros_images::ProcessConfig;
use meros_proto::containers::{ENTRYPOINT_VARIABLE, entrypoint_for_shell};
use meros_proto::v1;

use super::isolators::{Container, hostname_of};
use super::request::Request;
use super::state::State;

/// In a command without an image, `arguments` begin with the zeroth. The result has that form.
pub(super) fn with_image(
    command: &v1::CommandInfo,
    (request, as_docker): (&Request, bool),
    image: &ProcessConfig,
) -> Result<v1::CommandInfo, String> {
    if command.shell() || (command.value.is_some() && !as_docker) {
        return Ok(command.clone());
    }
    let (entrypoint, default) = match &request.entrypoint {
        Some(program) => (std::slice::from_ref(program), &[][..]),
        None => (
            image.entrypoint.as_deref().unwrap_or_default(),
            image.cmd.as_deref().unwrap_or_default(),
        ),
    };
    // Builders reset an inherited entrypoint with `[""]`.
    let entrypoint = if entrypoint == [""] { &[] } else { entrypoint };
    let given: Vec<String> = command.value.iter().chain(&command.arguments).cloned().collect();
    let argv = match (entrypoint, &given[..]) {
        (_, []) => [entrypoint, default].concat(),
        ([], _) if !as_docker => default
            .first()
            .map(|it| [std::slice::from_ref(it), &given].concat())
            .unwrap_or_default(),
        _ => [entrypoint, &given].concat(),
    };
    if argv.is_empty() {
        Err("No executable is found: neither the task nor its image has a command".to_owned())
    } else {
        Ok(of_argv(argv))
    }
}

pub(super) fn of_argv(arguments: Vec<String>) -> v1::CommandInfo {
    v1::CommandInfo {
        shell: Some(false),
        value: arguments.first().cloned(),
        arguments,
        ..v1::CommandInfo::default()
    }
}

/// In order; later wins. The task's own variables win over the image's, and those over the agent's.
pub(super) fn environment(container: &Container<'_>, state: &State) -> Vec<(String, String)> {
    let Container { spec, request, .. } = container;
    let mut env = spec.env.clone();
    env.retain(|(name, _)| container.image.is_none() || name != "MESOS_DOMAIN_SOCKET");
    let mut set = |name: &str, value: &str| env.push((name.to_owned(), value.to_owned()));
    if let Some(address) = state.address.or(container.parent.and_then(|(_, parent)| parent.address))
    {
        set("MESOS_CONTAINER_IP", &address.to_string());
    }
    if let Some(image) = container.image {
        let sandbox = container.sandbox().to_string_lossy();
        set("HOSTNAME", &hostname_of(container));
        // An owner's home is one of the host.
        let home = container.user.home.as_deref().filter(|_| !spec.runs_as_owner());
        set("HOME", home.unwrap_or(&sandbox));
        image
            .process
            .env
            .iter()
            .flatten()
            .filter_map(|it| it.split_once('='))
            .for_each(|(name, value)| set(name, value));
        let entrypoint = image.process.entrypoint.as_deref().unwrap_or_default();
        for variable in spec.command.environment.iter().flat_map(|all| &all.variables) {
            match variable.name() {
                ENTRYPOINT_VARIABLE => set(ENTRYPOINT_VARIABLE, &entrypoint_for_shell(entrypoint)),
                name => set(name, variable.value()),
            }
        }
        set("MESOS_SANDBOX", &sandbox);
    }
    if spec.runs_as_owner() && container.image.is_none() {
        let names = [("HOME", &container.user.home), ("USER", &spec.user), ("LOGNAME", &spec.user)];
        env.splice(
            ..0,
            names.into_iter().filter_map(|(name, it)| Some((name.to_owned(), it.clone()?))),
        );
    }
    env.extend(
        request.env.iter().chain(spec.exec().into_iter().flat_map(|exec| &exec.env)).cloned(),
    );
    if spec.exec().map_or(request.terminal, |exec| exec.terminal).is_some() {
        env.insert(0, ("TERM".to_owned(), "xterm".to_owned()));
    }
    env
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_combine_with_images_as_in_mesos_and_in_docker() {
        let words = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        for (entrypoint, cmd, value, arguments, expected) in [
            ("", "", None, "", ["error", "error"]),
            ("", "c d", None, "", ["c d", "c d"]),
            ("e", "c", None, "", ["e c", "e c"]),
            ("", "", None, "a", ["error", "a"]),
            ("", "c d", None, "a", ["c a", "a"]),
            ("e f", "c", None, "a", ["e f a", "e f a"]),
            ("e", "c", Some("v"), "v a", ["v a", "e v v a"]),
        ] {
            let image = ProcessConfig {
                entrypoint: Some(words(entrypoint)),
                cmd: Some(words(cmd)),
                ..Default::default()
            };
            let command =
                v1::CommandInfo { value: value.map(str::to_owned), ..of_argv(words(arguments)) };
            let run = |is_docker| with_image(&command, (&Request::default(), is_docker), &image);
            assert_eq!(
                [false, true]
                    .map(|it| run(it).map_or("error".to_owned(), |it| it.arguments.join(" "))),
                expected
            );
        }
    }
}
