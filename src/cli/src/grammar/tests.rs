use clap::Arg;

use super::*;

fn roles() -> Command {
    let role = |name| Command::new(name).arg(Arg::new("port").long("port").required(true));
    let context = Arg::new("context").long("context").global(true);
    Command::new("meros").arg(context).subcommands(ROLES.map(role))
}

/// The names of the subcommands that a line runs. The grammar of its noun alone must give the same answer.
fn parsed(line: &str) -> Result<String, String> {
    let words = Vec::from_iter(line.split(' ').map(OsString::from));
    let answer = parsed_by(assemble(roles()), words.clone());
    let noun = first_command(&roles(), &words);
    if Verb::has_subcommand(&noun) {
        assert_eq!(parsed_by(assemble_one(roles(), &noun), words), answer, "{line}");
    }
    answer
}

fn parsed_by(root: Command, words: Vec<OsString>) -> Result<String, String> {
    let (root, words) = spell_out(root, words);
    require_noun(&root, &words).map_err(|failure| failure.to_string())?;
    let matches = root.no_binary_name(true).try_get_matches_from(words);
    let matches = matches.map_err(|error| error.to_string())?;
    let path = std::iter::successors(matches.subcommand(), |(_, inner)| inner.subcommand());
    Ok(Vec::from_iter(path.map(|(name, _)| name)).join(" "))
}

#[test]
fn all_spellings_lead_to_one_command() {
    for (lines, command) in [
        ("app list,apps,app,apps ls,ls -q,--context c apps --json,app --context=c ls", "app list"),
        ("rm a b,apps rm a,app delete a", "app remove"),
        ("app inspect a,inspect a", "app show"),
        ("-n a app ls,-n a --context c apps,app -n a ls,--namespace=a ls,app ls -n a", "app list"),
        ("logs -n shop web -n 5,-n shop logs web -n all", "logs"),
        ("-n shop job logs a,job logs a -n shop", "job logs"),
        ("-n shop compose -f a logs -n 5,compose -f a logs -n shop", "compose logs"),
        ("-n shop backup ls,backup -n shop", "backup list"),
        ("-n shop network rule ls", "network rule list"),
        ("app ps a", "app tasks"),
        ("app create nginx", "app run"),
        ("app stop a", "app suspend"),
        ("app scale a=1 b=2,app scale a 1", "app scale"),
        ("agents,agents --wide --master m,agent ls,nodes,agent --context c list", "agent list"),
        ("agent drain a --gone,agents drain a", "agent drain"),
        ("agent --port 1", "agent"),
        ("gateways,gateway ls", "gateway list"),
        ("gateway --port 1", "gateway"),
        ("masters,master list", "master list"),
        ("master --port 1", "master"),
        ("ps -a,tasks,tasks list,tasks web --all,task -- kill", "task list"),
        ("jobs,job --batch b ls,job --batch b,job --master=m --json", "job list"),
        ("frameworks teardown f,framework rm f", "framework remove"),
        ("pods remove p,pod rm p", "pod remove"),
    ] {
        for line in lines.split(',') {
            assert_eq!(parsed(line).as_deref(), Ok(command), "{line}");
        }
    }
}

#[test]
fn a_mistake_starts_no_role_and_lists_nothing() {
    for (line, says) in [
        ("agents --port 1", "unexpected argument '--port'"),
        ("agent lst", "'list'"),
        ("apps shwo a", "'show'"),
        ("stop web", "`app stop`, "),
        ("service ps web", "`app run`, "),
        ("stack deploy -c a.yml a", "`compose up FILE`"),
        ("network connect a web", "--network-add NETWORK"),
        ("compose pause", "`compose stop`"),
        ("help rm", "Usage: app remove"),
        ("drain a", "`agent drain`"),
        ("--context", "a value is required"),
    ] {
        let error = parsed(line).expect_err(line).replace("meros ", "");
        assert!(error.contains(says), "{line}: {error}");
    }
}

#[test]
fn every_noun_lists_and_no_names_collide() {
    let root = with_shortcuts(assemble(roles()));
    for noun in NOUNS.iter().filter_map(|(name, _)| root.find_subcommand(name)) {
        assert!(noun.find_subcommand("ls").is_some(), "{noun}");
    }
    root.debug_assert();
}
