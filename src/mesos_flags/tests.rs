//! Old command lines, and that `docs/reference/flags.md` says what the binary does.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};

use crate::mesos_flags::{Fate, Translated, own_flag, table_of, translate};

fn translated(line: &str, variables: &[(&str, &str)]) -> Result<Translated, String> {
    let variables: BTreeMap<&str, &str> = variables.iter().copied().collect();
    let words = line.split_whitespace().map(OsString::from).collect();
    translate(&crate::command(), words, |name| variables.get(name).map(|&value| value.to_owned()))
}

#[test]
fn a_command_line_of_mesos_becomes_one_of_ours() {
    for (line, ours) in [
        ("master --work_dir=/w --ip 127.0.0.1", "master --work-dir=/w --ip=127.0.0.1"),
        ("master --slave_ping_timeout=9secs", "master --agent-ping-timeout=9secs"),
        ("master --no-root_submissions", "master --root-submissions=false"),
        ("master --no_root_submissions", "master --root-submissions=false"),
        ("master --root_submissions", "master --root-submissions=true"),
        ("master --no-authenticate --authenticate_http_readonly=false", "master"),
        (
            "agent --master=a:1 --no-cgroups --simulate 5",
            "agent --master=a:1 --no-cgroups --simulate 5",
        ),
        ("agent --no-switch_user --launcher linux -h", "agent --switch-user=false -h"),
        (
            "agent --authenticate_http_readonly=0 --cgroups_enable_cfs=1",
            "agent --cgroups-enable-cfs",
        ),
        // Other verbs are nobody's of Mesos.
        ("app show --work_dir=x", "app show --work_dir=x"),
        ("", ""),
    ] {
        let found = translated(line, &[]).expect(line);
        assert_eq!(found.arguments.join(OsStr::new(" ")), ours, "{line}");
    }
}

#[test]
fn what_does_nothing_is_noted_and_what_cannot_be_left_out_is_refused() {
    let found = translated("master --quorum=1 --registry in_memory", &[]).expect("it is taken");
    assert_eq!(found.notes.len(), 2);
    assert!(found.notes[0].starts_with("--quorum does nothing: "), "{found:?}");
    for line in [
        "master --authenticate_frameworks",
        "master --modules=/m",
        "master --zk=zk://a:2181/mesos",
        "agent --master=a:1 --secret_resolver=x",
        "master --cluster",
        "master --cluster=file:///nonexistent/x",
    ] {
        let refusal = translated(line, &[]).expect_err(line);
        assert!(refusal.starts_with("--"), "{refusal}");
    }
}

#[test]
fn variables_of_mesos_count_behind_flags_and_our_own() {
    for (line, variables, ours) in [
        ("master", &[("MESOS_CLUSTER", "old")][..], "master --cluster=old"),
        ("master --cluster=flag", &[("MESOS_CLUSTER", "old")], "master --cluster=flag"),
        ("master", &[("MESOS_CLUSTER", "old"), ("MEROS_CLUSTER", "new")], "master"),
        ("master", &[("MESOS_SLAVE_PING_TIMEOUT", "9secs")], "master --agent-ping-timeout=9secs"),
        ("agent", &[("MESOS_SWITCH_USER", "0")], "agent --switch-user=false"),
        (
            "master",
            &[("LIBPROCESS_IP", "10.0.0.1"), ("LIBPROCESS_PORT", "0")],
            "master --ip=10.0.0.1",
        ),
        ("marathon --framework_name m --ha", &[], "marathon --framework-name=m"),
        (
            "marathon",
            &[("MARATHON_HTTP_PORT", "1"), ("MARATHON_APP_ID", "/m")],
            "marathon --http-port=1",
        ),
        (
            "batch --user x --zk_hosts z",
            &[("CHRONOS_HTTP_PORT", "1")],
            "batch --user=x --http-port=1",
        ),
        ("marathon --port=2", &[("MARATHON_HTTP_PORT", "1")], "marathon --port=2"),
        (
            "marathon",
            &[("MARATHON_DISABLE_SUPPRESS_OFFERS", "")],
            "marathon --disable-suppress-offers",
        ),
        // What an executor finds in its environment is no flag.
        ("agent", &[("MESOS_SANDBOX", "/x"), ("MESOS_MASTER", "a:1")], "agent --master=a:1"),
    ] {
        let found = translated(line, variables).expect(line);
        assert_eq!(found.arguments.join(OsStr::new(" ")), ours, "{line} {variables:?}");
    }
    assert!(translated("master", &[("MESOS_ZK", "zk://a/b")]).is_err());
}

#[test]
fn a_value_may_be_in_a_file() {
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(file.path(), "rack:r1\n").expect("it is ours");
    let line = format!("agent --attributes=file://{}", file.path().display());
    let found = translated(&line, &[]).expect("it can be read");
    assert_eq!(found.arguments, ["agent", "--attributes=rack:r1"]);
}

/// The table of the manual for a verb: the flags that aren't built, with a row for each reason.
fn documented(verb: &str) -> String {
    let command = crate::command();
    let command = command.find_subcommand(verb).expect("a verb of ours");
    let mut rows = BTreeMap::<_, Vec<String>>::new();
    for flag in table_of(verb).expect("a verb of Mesos's") {
        let row = match (own_flag(command, flag.name), flag.fate) {
            (Some(_), _) => continue,
            (None, Fate::Idle(why)) => ("does nothing", why),
            (None, Fate::Refused(why)) => ("refused", why),
            (None, Fate::Built) => panic!("--{} is said to be ours and isn't", flag.name),
        };
        let names = [flag.name].into_iter().chain(flag.older);
        rows.entry(row).or_default().extend(names.map(|name| format!("`--{name}`")));
    }
    let rows = rows.iter().map(|((state, why), names)| {
        format!("| {} | {state}: {} |\n", names.join(", "), why.replace('|', "\\|"))
    });
    format!("| flags | what happens, and why |\n| --- | --- |\n{}", String::from_iter(rows))
}

/// `MEROS_REWRITE=1 cargo test --bin meros` writes the tables anew.
#[test]
fn the_documentation_of_the_flags_says_what_the_binary_does() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/reference/flags.md");
    let text = std::fs::read_to_string(path).expect("the file is part of the project");
    let mut wanted = text.clone();
    for verb in ["master", "agent", "marathon", "batch"] {
        let heading = format!("## `meros {verb}`\n\n");
        let (before, after) = wanted.split_once(&heading).expect("each verb has its heading");
        let rest = after.find("\n\n").map_or("", |end| &after[end + 1..]);
        wanted = format!("{before}{heading}{}{rest}", documented(verb));
    }
    if std::env::var_os("MEROS_REWRITE").is_some() {
        std::fs::write(path, &wanted).expect("the file can be written");
    } else if text != wanted {
        let (mut found, mut wanted) = (text.lines(), wanted.lines());
        let differing = std::iter::from_fn(|| Some((found.next(), wanted.next())));
        let (found, wanted) = differing.into_iter().find(|(a, b)| a != b).expect("they differ");
        panic!(
            "docs/reference/flags.md says {found:?}, which is to be {wanted:?}: MEROS_REWRITE=1 writes it"
        );
    }
}
