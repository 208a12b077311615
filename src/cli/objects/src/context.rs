//! `meros context`: named addresses and credentials of clusters.
//!
//! The current context only replaces the defaults of flags. One that `--context` names also
//! overrides variables, which would otherwise send the command to another cluster. Without a current
//! one, a task with an identity has the context of that.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::{env, fs, io};

use clap::{ArgMatches, Command};
use meros_cli_shared::client::credential::{Credential, SESSION_NAMESPACE, TASK_CONTEXT};
use meros_cli_shared::client::front::Implied;
use meros_cli_shared::client::learned::MastersOfMarathon;
use meros_cli_shared::cluster::namespace;
use meros_cli_shared::failure::{Failure, carry_out};
use meros_cli_shared::output::format::Format;
use meros_cli_shared::output::table::Table;
use meros_cli_shared::output::terminal::escape;
use meros_cli_shared::output::watch::{self, Watch};
use meros_runtime::{text_file, whole_file};
use meros_sdk::context::Context as TaskContext;
use meros_sdk::http::trust_authorities;
use serde::{Deserialize, Serialize};
use serde_json::json;

#[derive(Debug, clap::Args)]
pub struct Flags {
    #[command(subcommand)]
    order: Order,
}

#[derive(Debug, clap::Subcommand)]
enum Order {
    /// List the contexts
    List {
        #[command(flatten)]
        format: Format,
        #[command(flatten)]
        watch: Watch,
    },
    /// Create or replace a context
    Set {
        #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
        name: String,
        #[command(flatten)]
        settings: Box<Context>,
        /// A file with an API token, or - for standard input. The token is stored in the context
        #[arg(long, value_name = "FILE", conflicts_with = "credential_file")]
        token_file: Option<PathBuf>,
        /// The cluster's authority.pem, for https:// addresses. It is stored in the context
        #[arg(long, value_name = "FILE")]
        authority: Option<PathBuf>,
    },
    /// Send later commands to this cluster; `local` is that of `meros dev`
    Use {
        name: String,
        /// Make this the namespace of its commands; '' takes that back
        #[arg(long, short = 'n', value_name = "NAME")]
        namespace: Option<String>,
    },
    /// Remove a context
    Remove { name: String },
}

#[derive(Debug, Clone, Default, Serialize, Deserialize, clap::Args)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub(crate) struct Context {
    /// Addresses of the masters, separated by commas
    #[arg(long, value_name = "HOST:PORT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub(crate) master: String,
    /// Addresses of Marathon. Default: the masters if they forward, else their hosts
    #[arg(long, value_name = "HOST:PORT")]
    marathon: Option<String>,
    /// Addresses of the batch framework. Default: the masters if they forward, else their hosts
    #[arg(long, value_name = "HOST:PORT")]
    batch: Option<String>,
    /// A file with PRINCIPAL:SECRET. Only its path is stored
    #[arg(long, value_name = "FILE")]
    pub(crate) credential_file: Option<PathBuf>,
    #[arg(skip)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) token: Option<String>,
    /// The identity provider at which `meros login` got the token.
    #[arg(skip)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) provider: Option<String>,
    /// The namespace of its commands
    // `meros login` sets it if the session has rights in only one.
    #[arg(long, short = 'n', value_name = "NAME")]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) namespace: Option<String>,
    /// In PEM.
    #[arg(skip)]
    #[serde(rename = "authority", skip_serializing_if = "Option::is_none")]
    pub(crate) certificates: Option<String>,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Contexts {
    current: Option<String>,
    contexts: BTreeMap<String, Context>,
}

const LOCAL: &str = "local";

pub fn run(flags: Flags) -> ExitCode {
    carry_out(execute(flags.order))
}

async fn execute(order: Order) -> Result<(), Failure> {
    let mut all = Contexts::read()?;
    let done = match order {
        Order::List { format, watch: Watch { watch: true } } => {
            return watch::repeat(None, async || Contexts::read().map(|now| now.print(format)))
                .await;
        }
        Order::List { format, .. } => {
            all.print(format);
            return Ok(());
        }
        Order::Set { name, mut settings, token_file, authority } => {
            settings.token = token_file.as_deref().map(read_token).transpose()?;
            settings.certificates = authority.as_deref().map(read_authority).transpose()?;
            settings.credential()?;
            settings.credential_file =
                settings.credential_file.map(|file| std::path::absolute(&file).unwrap_or(file));
            all.contexts.insert(name.clone(), *settings);
            format!("saved; choose it with `meros context use {name}` or --context {name}")
        }
        Order::Use { name, namespace } => {
            all.get(&name)?;
            if let Some((context, namespace)) = all.contexts.get_mut(&name).zip(namespace) {
                context.namespace = Some(namespace).filter(|it| !it.is_empty());
            }
            for variable in [
                "MEROS_CONTEXT",
                "MEROS_MASTER",
                "MEROS_MARATHON",
                "MEROS_BATCH",
                namespace::VARIABLE,
            ]
            .iter()
            .filter(|it| env::var_os(it).is_some())
            {
                errln!("warning: {variable} is set, and takes precedence");
            }
            format!("commands now go to {}", all.current.insert(name))
        }
        Order::Remove { name } => {
            all.get(&name)?;
            all.contexts.remove(&name);
            all.current.take_if(|current| *current == name);
            format!("{name} is removed")
        }
    };
    all.write().map_err(|error| in_file(&error))?;
    outln!("{}", escape(&done));
    Ok(())
}

pub(crate) fn read_token(file: &Path) -> Result<String, Failure> {
    let failed = |why: &dyn std::fmt::Display| Failure::new(format!("{}: {why}", file.display()));
    let text = text_file::read(if file == Path::new("-") { Path::new("/dev/stdin") } else { file });
    let text = text.map_err(|error| failed(&error))?;
    let is_one_word = text.trim().bytes().all(|it| it.is_ascii_graphic());
    meros_access::api_token::in_header(&format!("Bearer {text}"))
        .filter(|_| is_one_word)
        .ok_or_else(|| failed(&"expected one line with a token, as `meros token create` prints it"))
}

pub(crate) fn read_authority(file: &Path) -> Result<String, Failure> {
    let text = text_file::read(file).map_err(|error| error.to_string());
    let checked = text.and_then(|text| match text.contains("PRIVATE KEY") {
        true => Err("it has a private key: use authority.pem".to_owned()),
        false => trust_authorities(text.as_bytes()).map(|()| text),
    });
    checked.map_err(|why| Failure::new(format!("{}: {why}", file.display())))
}

/// The context with this name, or else the current one, if it exists.
pub(crate) fn find(name: Option<&str>) -> Result<Option<(String, Context)>, Failure> {
    let mut all = Contexts::read()?;
    Ok(name.or(all.current.as_deref()).and_then(|name| all.contexts.remove_entry(name)))
}

pub(crate) fn store(name: &str, context: Context, as_current: bool) -> Result<(), Failure> {
    let mut all = Contexts::read()?;
    all.contexts.insert(name.to_owned(), context);
    all.current = as_current.then(|| name.to_owned()).or(all.current);
    all.write().map_err(|error| in_file(&error))
}

/// Takes the `removed` addresses out of the contexts that name one of `masters`, and has those trust only `authority`
/// if there is one. Returns the names of the contexts that have changed.
pub fn follow_masters(
    masters: &[String],
    removed: &[String],
    authority: Option<&str>,
) -> Result<Vec<String>, Failure> {
    let (mut all, mut names) = (Contexts::read()?, Vec::new());
    let is_among = |address: &str, known: &[String]| {
        let address = address.trim().trim_start_matches("https://").trim_end_matches('/');
        known
            .iter()
            .any(|it| it == address || it.rsplit_once(':').is_some_and(|it| it.0 == address))
    };
    for (name, context) in all.contexts.iter_mut().filter(|it| it.1.certificates.is_some()) {
        let kept = Vec::from_iter(context.master.split(',').filter(|it| !is_among(it, removed)));
        let is_changed = authority.is_some() || kept.len() < context.master.split(',').count();
        if is_changed && kept.iter().any(|it| is_among(it, masters)) {
            context.master = kept.join(",");
            context.certificates = authority.map(str::to_owned).or(context.certificates.take());
            names.push(name.clone());
        }
    }
    if !names.is_empty() {
        all.write().map_err(|error| in_file(&error))?;
    }
    Ok(names)
}

pub fn names() -> Vec<String> {
    Contexts::read().unwrap_or_default().contexts.into_keys().collect()
}

/// Parses the command line once more, with the addresses and the namespace of the context as defaults.
pub fn apply(
    command: Command,
    first: ArgMatches,
    parse: impl Fn(Command) -> ArgMatches,
) -> Result<ArgMatches, Failure> {
    if let Some(path) = meros_cli_shared::arguments::argument::<PathBuf>(&first, "identity") {
        Credential::of_identity(path)?.choose();
    }
    let all = Contexts::read()?;
    let named = meros_cli_shared::arguments::argument::<String>(&first, "context")
        .filter(|name| !name.is_empty());
    let of_variable = env::var(namespace::VARIABLE).ok().filter(|it| !it.is_empty());
    let stored = named.or(all.current.as_ref()).map(|name| all.get(name)).transpose()?;
    let task = if stored.is_none() { TaskContext::of_task() } else { Ok(None) };
    let task = task.map_err(|error| Failure::new(error.to_string()))?;
    let of_task = task.as_ref().map(Context::of_task);
    let Some(context) = stored.or(of_task.as_ref()) else {
        declare_implied(&first, &Context::default());
        declare_masters_of_marathon(&first);
        return Ok(of_variable.map_or(first, |name| parse(with_namespace(command, name.leak()))));
    };
    // clap keeps defaults for the life of the process.
    let addresses = context.addresses().map(|(flag, address)| (flag, &*address.leak()));
    let command = with_defaults(command, &addresses, named.is_some());
    let matches = parse(command.clone());
    declare_implied(&matches, context);
    // Its credential is never sent to other addresses.
    let is_followed = addresses.iter().all(|(flag, own)| {
        meros_cli_shared::arguments::argument::<String>(&matches, flag)
            .is_none_or(|used| used == own)
    });
    let is_its_user = is_followed && (named.is_some() || Credential::of_variables().is_none());
    if is_its_user && let Some(credential) = context.credential()? {
        credential.choose();
        if let Some(task) = task {
            TASK_CONTEXT.get_or_init(|| task);
        }
        if let Some(namespace) = context.provider.as_ref().and(context.namespace.as_ref()) {
            SESSION_NAMESPACE.get_or_init(|| namespace.clone());
        }
    }
    if let Some(certificates) = context.certificates.as_ref().filter(|_| is_followed) {
        trust_authorities(certificates.as_bytes()).map_err(|why| in_file(&why))?;
    }
    let stored = context.namespace.clone().filter(|_| is_its_user);
    let default = if named.is_some() { stored.or(of_variable) } else { of_variable.or(stored) };
    Ok(default.map_or(matches, |name| parse(with_namespace(command, name.leak()))))
}

fn with_namespace(command: Command, name: &'static str) -> Command {
    let command =
        command.mut_args(|arg| match arg.get_id() == namespace::OPTION && !arg.is_positional() {
            true => arg.default_value(name),
            false => arg,
        });
    command.mut_subcommands(|inner| with_namespace(inner, name))
}

/// Notes the roles whose address neither the line nor `context` gives.
fn declare_implied(line: &ArgMatches, context: &Context) {
    let Some(masters) = meros_cli_shared::arguments::argument::<String>(line, "master") else {
        return;
    };
    for (role, stored) in [("marathon", &context.marathon), ("batch", &context.batch)] {
        if let Some(default) =
            meros_cli_shared::arguments::default_used(line, role).filter(|_| stored.is_none())
        {
            Implied::declare(role, default, masters);
        }
    }
}

/// Notes that a command on apps was given Marathon's address, but not the masters'.
fn declare_masters_of_marathon(line: &ArgMatches) {
    let nouns = ["app", "pod", "group", "apply", "diff", "compose", "deployment", "marathon"];
    if line.subcommand_name().is_some_and(|noun| nouns.contains(&noun))
        && let Some(default) = meros_cli_shared::arguments::default_used(line, "master")
        && let Some(marathon) = meros_cli_shared::arguments::argument::<String>(line, "marathon")
        && meros_cli_shared::arguments::default_used(line, "marathon").is_none()
    {
        MastersOfMarathon::declare(default, marathon);
    }
}

fn with_defaults(
    command: Command,
    addresses: &[(&str, &'static str)],
    ignores_variables: bool,
) -> Command {
    let command =
        command.mut_args(|arg| match addresses.iter().find(|(flag, _)| arg.get_id() == flag) {
            Some(_) if arg.get_default_values().is_empty() => arg,
            Some((_, address)) if ignores_variables => arg.default_value(*address).env(None),
            Some((_, address)) => arg.default_value(*address),
            None => arg,
        });
    command.mut_subcommands(|inner| with_defaults(inner, addresses, ignores_variables))
}

impl Context {
    fn of_task(task: &TaskContext) -> Self {
        let header = task.authorization().unwrap_or_default();
        Self {
            master: task.masters().join(","),
            token: meros_access::api_token::in_header(&header),
            namespace: Some(task.namespace().to_owned()),
            ..Self::default()
        }
    }

    fn addresses(&self) -> [(&'static str, String); 3] {
        let hosts = self.master.split(',').map(|address| {
            let address = address.trim().trim_end_matches('/');
            address
                .rsplit_once(':')
                .filter(|(_, port)| port.parse::<u16>().is_ok())
                .map_or(address, |(host, _)| host)
        });
        let hosts = Vec::from_iter(hosts).join(",");
        [
            ("master", self.master.clone()),
            ("marathon", self.marathon.clone().unwrap_or(hosts.clone())),
            ("batch", self.batch.clone().unwrap_or(hosts)),
        ]
    }

    fn credential(&self) -> Result<Option<Credential>, Failure> {
        let Some(file) = &self.credential_file else {
            return Ok(self.token.clone().map(Credential::Token));
        };
        let failed =
            |why: &dyn std::fmt::Display| Failure::new(format!("{}: {why}", file.display()));
        let text = text_file::read(file).map_err(|error| failed(&error))?;
        let line = Some(text.trim()).filter(|it| !it.contains('\n') && !it.starts_with('{'));
        // Mesos's files separate them by a space.
        let (principal, secret) = line
            .and_then(|it| it.split_once([':', ' ', '\t']))
            .ok_or_else(|| failed(&"expected one line, PRINCIPAL:SECRET"))?;
        Ok(Some(Credential::Password(format!("{principal}:{}", secret.trim_start()))))
    }
}

impl Contexts {
    fn read() -> Result<Self, Failure> {
        // A home that the user can't enter, as under sudo, has no contexts.
        let mut all: Self = match file().exists() {
            true => {
                serde_json::from_str(&text_file::read(file()).map_err(|error| in_file(&error))?)
                    .map_err(|error| in_file(&error))?
            }
            false => Self::default(),
        };
        all.contexts
            .entry(LOCAL.into())
            .or_insert_with(|| Context { master: "127.0.0.1".into(), ..Context::default() });
        Ok(all)
    }

    fn write(&self) -> io::Result<()> {
        fs::create_dir_all(file().with_file_name(""))?;
        whole_file::replace(&file(), format!("{:#}\n", json!(self)).as_bytes(), 0o600)
    }

    fn get(&self, name: &str) -> Result<&Context, Failure> {
        self.contexts.get(name).ok_or_else(|| {
            Failure::new(format!("there is no context {name}"))
                .hint("`meros context list` lists them")
        })
    }

    fn print(&self, format: Format) {
        if format.is_data() {
            let mut shown = json!(self);
            for (name, _) in self.contexts.iter().filter(|(_, it)| it.token.is_some()) {
                shown["contexts"][name]["token"] = "(hidden)".into();
            }
            return format.print(&shown);
        }
        let mut table =
            Table::new(&["NAME", "CURRENT", "MASTER", "MARATHON", "BATCH", "NAMESPACE"]);
        for (name, context) in &self.contexts {
            let current = if self.current.as_deref().unwrap_or(LOCAL) == name { "yes" } else { "" };
            table.row(
                [name.clone(), current.into()]
                    .into_iter()
                    .chain(context.addresses().map(|it| it.1))
                    .chain([context.namespace.clone().unwrap_or_default()])
                    .collect(),
            );
        }
        table.print("no contexts");
    }
}

fn file() -> PathBuf {
    let chosen = env::var_os("XDG_CONFIG_HOME").map(PathBuf::from).filter(|it| it.is_absolute());
    chosen
        .unwrap_or_else(|| env::home_dir().unwrap_or("/".into()).join(".config"))
        .join("meros/contexts.json")
}

fn in_file(why: &dyn std::fmt::Display) -> Failure {
    Failure::new(format!("{}: {why}", file().display()))
}
