//! Recognizes start scripts that would never end in a container with a single user.
//!
//! Those of redis, postgres and many others run themselves again as another user while they are root. Where
//! `setuid` has no effect, they would loop and count as running.

use meros_images::Image;

/// Programs that run a command as another user.
const SWITCHERS: [&str; 6] = ["gosu", "su-exec", "setpriv", "--userspec", "runuser", "setuidgid"];

/// Blocks. Such scripts leave other commands than the image's server alone, as in `redis-cli`.
pub(super) fn needs_second_user(image: &Image, argv: &[String]) -> bool {
    let [program, arguments @ ..] = argv else { return false };
    let server = image.process.cmd.iter().flatten().next();
    let is_server = arguments
        .first()
        .is_none_or(|it| Some(it) == server || it.starts_with('-') || it.ends_with(".conf"));
    let path = image.process.env.iter().flatten().find_map(|it| it.strip_prefix("PATH="));
    let directories = if program.contains('/') { "" } else { path.unwrap_or("/usr/local/bin") };
    let mut scripts = directories.split(':').map(|it| image.read(&format!("{it}/{program}")));
    is_server && scripts.find(|it| !it.is_empty()).is_some_and(|it| runs_itself_as_another(&it))
}

fn runs_itself_as_another(script: &str) -> bool {
    let switches = |line: &str| {
        let line = line.to_lowercase();
        line.split_whitespace().any(|word| word == "exec")
            && !line.trim_start().starts_with('#')
            && SWITCHERS.iter().any(|it| line.contains(it))
            && ["$0", "${0}", "bash_source"].iter().any(|it| line.contains(it))
    };
    script.starts_with("#!") && script.replace("\\\n", " ").lines().any(switches)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_script_that_runs_itself_again_would_loop() {
        for (line, loops) in [
            (r#"exec gosu db "$0" "$@""#, true),
            (r#"  exec su-exec db "$BASH_SOURCE" "$@""#, true),
            ("exec $SETPRIV \\\n --reuid db \\\n \"$0\" \"$@\"", true),
            (r#"exec gosu db "$@""#, false),
            (r#"# exec gosu db "$0""#, false),
            (r#"echo "$0: gosu""#, false),
        ] {
            assert_eq!(runs_itself_as_another(&format!("#!/bin/sh\n{line}\n")), loops, "{line}");
        }
    }
}
