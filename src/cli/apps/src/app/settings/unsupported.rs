//! Options of `docker service create` and `update` that have no meaning here. Each is refused with the reason.

use meros_cli_shared::failure::Failure;

#[derive(Debug, clap::Args)]
pub(super) struct UnsupportedFlags {
    #[arg(long, hide = true)]
    credential_spec: Option<String>,
    #[arg(long, hide = true)]
    isolation: Option<String>,
    #[arg(long, hide = true)]
    max_concurrent: Option<String>,
    /// Always the case: each agent resolves the tag when it pulls.
    #[arg(long, hide = true)]
    no_resolve_image: bool,
}

impl UnsupportedFlags {
    pub(super) fn refuse(&self) -> Result<(), Failure> {
        let windows = ("it is for Windows containers", "leave it out");
        let refusals = [
            ("--credential-spec", self.credential_spec.is_some(), windows),
            ("--isolation", self.isolation.as_ref().is_some_and(|it| it != "default"), windows),
            (
                "--max-concurrent",
                self.max_concurrent.is_some(),
                ("it is for jobs", "use `meros job run --array N --parallelism N`"),
            ),
        ];
        match refusals.into_iter().find(|(_, is_given, _)| *is_given) {
            Some((option, _, (why, hint))) => Err(unsupported(option, why, hint)),
            None => Ok(()),
        }
    }
}

fn unsupported(option: &str, why: &str, hint: &str) -> Failure {
    Failure::new(format!("{option} isn't supported: {why}")).hint(hint)
}
