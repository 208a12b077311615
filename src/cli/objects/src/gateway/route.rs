//! `meros route`: the routes of apps, and those that users write to split requests among apps.

use meros_api::gateways::{BackendView, RouteView, View};
use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::routes::{Routes, urls_of};
use meros_cli_shared::cluster::{frameworks, namespace};
use meros_cli_shared::failure::Failure;
use meros_cli_shared::objects::{Place, namespace_of};
use meros_cli_shared::output::table::Table;
use meros_cli_shared::output::terminal::escape;
use meros_draft::json::text;
use meros_objects::Spec;
use meros_objects::kinds::route::{Backend, Login, Route, Rule};
use meros_sdk::http::StatusCode;
use serde_json::{Value, json};

use super::domain;
use super::items::{List, Remove, Show, print_route};

#[derive(Debug, clap::Subcommand)]
pub enum Order {
    /// List the routes, with their URLs and ready instances
    List(List),
    /// Show a route with its rules and problems
    Show(Show),
    /// Create or replace a route. Without --domain, its rules stay. A login and --allow stay
    /// until `--login none` and `--allow all` remove them
    #[command(visible_alias = "update")]
    Create(Box<Create>),
    /// Remove routes
    Remove(Remove),
}

#[derive(Debug, clap::Args)]
pub struct Create {
    /// Its name
    name: String,
    /// An app that gets the requests, with a weight of 0 to 1000. Can be repeated
    #[arg(long = "to", required_unless_present_any = ["redirect_to", "login", "passwords", "allow"], value_name = "APP[=WEIGHT]", value_delimiter = ',', value_parser = parse_backend)]
    backends: Vec<Backend>,
    /// --to names tasks of this framework, or with a leading / the apps of another Marathon
    #[arg(long, value_name = "NAME", default_value = "marathon")]
    framework: String,
    #[command(flatten)]
    rule: RuleFlags,
    #[command(flatten)]
    place: Place,
}

#[derive(Debug, Default, PartialEq, clap::Args)]
struct RuleFlags {
    /// A domain, *.DOMAIN, or * for all other names. Can be repeated
    #[arg(long = "domain", value_name = "DOMAIN", value_delimiter = ',', value_parser = domain::parse)]
    domains: Vec<String>,
    /// Only requests at or below this path. Can be repeated
    #[arg(long = "path", value_name = "PATH")]
    paths: Vec<String>,
    /// The name of the apps' port [default: their first TCP port]
    #[arg(long, value_name = "NAME")]
    port_name: Option<String>,
    /// Among the matching routes the highest wins, and then the longest path [default: 0]
    #[arg(long, value_name = "NUMBER", allow_negative_numbers = true)]
    priority: Option<i32>,
    /// Only at the gateways of this group. Can be repeated
    #[arg(long = "group", value_name = "NAME", value_delimiter = ',')]
    groups: Vec<String>,
    /// Remove this from the beginning of the path
    #[arg(long, value_name = "PATH")]
    strip_prefix: Option<String>,
    /// Whether HTTP is redirected [default: once the domain has a certificate]
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    redirect_to_https: Option<bool>,
    /// Admit only clients of this address or CIDR. Can be repeated
    #[arg(long, value_name = "CIDR|all", value_delimiter = ',')]
    allow: Vec<String>,
    /// Send all requests to the apps by HTTP/2
    #[arg(long)]
    http2: bool,
    /// Keep each client at one instance, with a cookie
    #[arg(long)]
    sticky: bool,
    /// Add the header Strict-Transport-Security
    #[arg(long)]
    hsts: bool,
    /// Redirect to this name or URL, with the path and the query
    #[arg(long, value_name = "NAME|URL")]
    redirect_to: Option<String>,
    /// Admit only these users of the cluster, once they have signed in
    #[arg(long, value_name = "members|group:NAME|user:NAME|everyone|none", value_delimiter = ',')]
    login: Vec<String>,
    /// Ask for a password. The secret has a line USER:PASSWORD or USER:HASH for each user
    #[arg(long, value_name = "SECRET", conflicts_with = "login")]
    passwords: Option<String>,
    /// Compress answers with text
    #[arg(long)]
    compress: bool,
}

impl RuleFlags {
    /// Whether no option is given but `--login`, `--passwords` and `--allow`.
    fn only_changes_protection(&self) -> bool {
        let (login, passwords, allow) =
            (self.login.clone(), self.passwords.clone(), self.allow.clone());
        *self == Self { login, passwords, allow, ..Self::default() }
    }

    /// Gives all `rules` the login and the addresses that these options name.
    fn protect(self, mut rules: Vec<Rule>) -> Vec<Rule> {
        let given = Rule::from(self);
        for rule in &mut rules {
            rule.login = given.login.clone().or(rule.login.take());
            if !given.allow.is_empty() {
                rule.allow.clone_from(&given.allow);
            }
        }
        rules
    }
}

pub async fn run(order: Order) -> Result<(), Failure> {
    match order {
        Order::List(flags) => list(&flags).await,
        Order::Create(flags) => create(*flags).await,
        Order::Show(show) => {
            let found = show.read().await?.routes.into_iter().find(|it| it.name == show.name);
            let route = found.ok_or_else(|| show.missing(Route::KIND.name))?;
            let spec = show.place.objects(Route::KIND).get(&show.name).await?.spec;
            print_route(route, Some(spec), show.format);
            Ok(())
        }
        Order::Remove(Remove { names, place }) => {
            let routes = place.objects(Route::KIND);
            for name in &names {
                // It is removed anyway, since its framework may be gone.
                if let Some(why) = derivation(name, &routes.get(name).await?.spec) {
                    errln!("warning: {}, and restores it while that has a domain", escape(&why));
                }
            }
            routes.remove(&names).await
        }
    }
}

async fn list(flags: &List) -> Result<(), Failure> {
    let all = flags.read().await?.routes;
    if flags.listing.format.is_data() {
        flags.listing.format.print(&json!(all));
        return Ok(());
    }
    let mut table = Table::new(&["NAME", "NAMESPACE", "STATE", "READY", "APPS", "URLS"]);
    for route in &all {
        let backends = || route.backends.iter();
        let sum = |count: fn(&BackendView) -> usize| backends().map(count).sum::<usize>();
        let apps = backends().map(|it| match backends().count() {
            1 => it.app.clone(),
            _ => format!("{}={}", it.app, it.weight),
        });
        let [name, namespace, state] =
            [&route.name, &route.namespace, &route.state].map(String::clone);
        let ready = format!("{}/{}", sum(|it| it.ready), sum(|it| it.instances));
        let urls = Vec::from_iter(urls_of(route)).join(" ");
        table.row(vec![name, namespace, state, ready, Vec::from_iter(apps).join(","), urls]);
    }
    table.print_unless(flags.quiet, "no routes: see `meros app run --domain`");
    for problem in Routes(View { routes: all, ..View::default() }).problems() {
        errln!("warning: {}", escape(&problem));
    }
    Ok(())
}

/// The masters append its namespace to the name of a member's framework.
async fn whole_name(master: &str, typed: String, namespace: &str) -> String {
    if typed == frameworks::MARATHON || namespace == meros_objects::DEFAULT_NAMESPACE {
        return typed;
    }
    let all = frameworks::Frameworks::without_tasks(&Api::master(master)).await.unwrap_or_default();
    let own = meros_namespaces::framework_name(&typed, namespace);
    if all.runs(&typed) && !all.runs(&own) { typed } else { own }
}

async fn create(
    Create { name, mut backends, framework, rule, place }: Create,
) -> Result<(), Failure> {
    let (routes, master) = (place.objects(Route::KIND), &place.cluster.master);
    let framework = whole_name(master, framework, place.namespace()).await;
    for backend in &mut backends {
        if framework == backend.framework {
            backend.app = namespace::app_id(&backend.app);
            check_namespace(&place, &backend.app).await?;
        }
        backend.framework.clone_from(&framework);
    }
    let old = match routes.get(&name).await {
        Err(failure) if failure.has_status(StatusCode::NOT_FOUND) => Default::default(),
        found => found?,
    };
    if let Some(why) = derivation(&name, &old.spec) {
        return Err(Failure::new(why).hint("change the app, or choose another name"));
    }
    let (removes_login, allows_all) = (rule.login == ["none"], rule.allow == ["all"]);
    let stored = old.spec::<Route>().unwrap_or_default();
    if backends.is_empty() && rule.redirect_to.is_none() {
        backends = stored.backends;
    }
    let rules = match rule.domains.is_empty() {
        true if old.version == 0 => return Err(Failure::new("a new route needs --domain")),
        true if rule.only_changes_protection() => rule.protect(stored.rules),
        true => return Err(Failure::new("these options make a new rule, which needs --domain")),
        false => vec![rule.into()],
    };
    let spec = Route { rules, backends, ..Route::default() };
    let mut body = json!({"version": old.version, "labels": old.labels, "spec": spec});
    // The masters keep these two unless a rule names them.
    for rule in body["spec"]["rules"].as_array_mut().into_iter().flatten() {
        if removes_login {
            rule["login"] = Value::Null;
        }
        if allows_all {
            rule["allow"] = json!([]);
        }
    }
    routes.put(&name, &body).await?;
    outln!("route {name} is {}", if old.version == 0 { "created" } else { "changed" });
    let is_meant = |it: &RouteView| it.name == name && it.namespace == place.namespace();
    let app = spec.backends.first().map_or("", |it| &it.app);
    let seen = Routes::settled(&Api::master(master), app, is_meant).await?;
    seen.judge(&name)?.iter().for_each(|line| outln!("{line}"));
    Ok(())
}

async fn check_namespace(place: &Place, app: &str) -> Result<(), Failure> {
    let own = place.namespace();
    let is_in_group = app[1..].contains('/');
    let other = match is_in_group {
        // Members may not ask for other namespaces.
        true => namespace_of(&place.cluster.master, app).await.unwrap_or_default(),
        false => meros_objects::DEFAULT_NAMESPACE.to_owned(),
    };
    (other == own).then_some(()).ok_or_else(|| {
        Failure::new(format!("{app} isn't in the route's namespace, {own}"))
            .hint("name the app by its whole id, and its namespace with --namespace")
    })
}

fn derivation(name: &str, spec: &Value) -> Option<String> {
    let (owner, app) = (spec["owner"].as_str()?, text(&spec["backends"][0]["app"]));
    Some(format!("{owner} derives the route {name} from {app}"))
}

fn parse_backend(text: &str) -> Result<Backend, String> {
    let (app, weight) = text.rsplit_once('=').unwrap_or((text, "1"));
    let weight =
        weight.trim().trim_end_matches('%').parse().ok().filter(|_| !app.trim().is_empty());
    let weight = weight.ok_or("write it like web or web=90")?;
    Ok(Backend { app: app.trim().to_owned(), weight, ..Backend::default() })
}

impl From<RuleFlags> for Rule {
    fn from(flags: RuleFlags) -> Self {
        let secret = flags.passwords.unwrap_or_default();
        let login = Login { users: flags.login, secret, ..Login::default() };
        Self {
            login: (login != Login::default()).then(|| Box::new(login)),
            redirect_to: flags.redirect_to.unwrap_or_default(),
            compress: flags.compress,
            domains: flags.domains,
            paths: flags.paths,
            priority: flags.priority.unwrap_or_default(),
            groups: flags.groups,
            port_name: flags.port_name.unwrap_or_default(),
            http2: flags.http2,
            redirect_to_https: flags.redirect_to_https,
            hsts: flags.hsts,
            sticky: flags.sticky,
            strip_prefix: flags.strip_prefix.unwrap_or_default(),
            allow: flags.allow,
            ..Self::default()
        }
    }
}
