//! Commands of Docker and kubectl that Meros has under another name, or not at all.

/// A first word, the second ones that it applies to (none: all), and the hint.
const GUESSES: &[(&str, &str, &str)] = &[
    (
        "service",
        "create update scale rollback ps logs inspect rm remove",
        "Swarm's services are apps here: `meros app run`, `update`, `scale`, `ps`, `logs` and so on",
    ),
    ("network", "connect", "`meros app update APP --network-add NETWORK`"),
    ("network", "disconnect", "`meros app update APP --network-rm NETWORK`"),
    ("stack", "", "`meros compose up FILE`, `ls`, `ps` and `down` take stack files"),
    ("swarm", "", "`meros init`, `join`, `join-token` and `leave`"),
    ("rollout", "", "`meros deployment list`, `meros app history`, `rollback` and `restart`"),
    ("get", "", "`meros app list`, `meros task list` and `meros agent list`"),
    ("stats", "", "`meros top`"),
    ("info", "", "`meros status`"),
    ("compose", "pause unpause", "`meros compose stop` and `start`"),
    ("compose", "scale", "`meros app scale PROJECT/SERVICE=N`"),
    ("compose", "cp", "`meros cp FILE PROJECT/SERVICE:PATH`"),
    ("compose", "top stats", "`meros top PROJECT`"),
    ("compose", "port", "`meros compose ps` shows the ports"),
    ("compose", "pull", "agents pull what they lack, or at each launch with `pull_policy: always`"),
    ("compose", "push", "`meros compose build` stores its images in the cluster"),
    ("push", "", "`meros image push`"),
    ("image", "build", "`meros build`"),
    ("compose", "version", "`meros version`"),
];

/// The command that was guessed, and what to use instead.
pub(super) fn find(first: &str, second: &str) -> Option<(String, &'static str)> {
    GUESSES.iter().filter(|(noun, ..)| *noun == first).find_map(|(_, verbs, hint)| match *verbs {
        "" => Some((first.to_owned(), *hint)),
        _ => verbs.split(' ').any(|it| it == second).then(|| (format!("{first} {second}"), *hint)),
    })
}
