//! `scale`, `suspend` and `resume` of apps, pods and groups.

use meros_cli_shared::client::api::Api;
use meros_cli_shared::cluster::found::{Found, Scope, instances_in};
use meros_cli_shared::cluster::statuses::Kind;
use meros_cli_shared::failure::Failure;
use meros_draft::autoscale;
use meros_proto::labels::GLOBAL;
use meros_sdk::http::Method;
use serde_json::{Value, json};

use super::change::{Change, ChangeRequest};
use super::{update, versions};

/// The exit code of a command line that can't be used.
const EXIT_USAGE: u8 = 2;

#[derive(Debug, clap::Args)]
pub struct Flags {
    /// Ids with the new numbers of instances; a group stands for each app and pod in it that isn't global
    #[arg(required = true, value_name = "ID=COUNT")]
    ids: Vec<String>,
    /// Multiply the numbers of instances instead, and round up
    #[arg(long, value_name = "FACTOR", value_parser = factor)]
    by: Option<f64>,
    #[command(flatten)]
    change: Change,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Amount {
    To(u32),
    By(f64),
}

pub(super) async fn run(scope: Scope, Flags { ids, by, change }: Flags) -> Result<(), Failure> {
    let (marathon, mut wanted) = (Api::marathon(&change.cluster.marathon), Vec::new());
    for (name, amount) in
        amounts(&ids, by).map_err(|why| Failure::new(why).exit_code(EXIT_USAGE))?
    {
        let found = Found::find(&marathon, scope, name).await?;
        found.confirm(name, change.confirmation)?;
        for member in found.members() {
            let stored = member.workload()?;
            if found.kind == Kind::Group && stored.labels().of(GLOBAL) == Some("true") {
                continue;
            }
            let count = match amount {
                Amount::To(count) => count,
                Amount::By(factor) => (member.instances() as f64 * factor).ceil() as u32,
            };
            if autoscale::is_on(stored.labels())
                && ![Amount::To(0), Amount::By(0.0)].contains(&amount)
            {
                let mistake = autoscale::number_is_managed(&member.id);
                if found.kind != Kind::Group {
                    return Err(mistake.into());
                }
                errln!("{mistake}");
                continue;
            }
            // The last one counts, so that `shop=2 shop/db=1` makes an exception.
            wanted.retain(|(other, _): &(Found, u32)| other.id != member.id);
            wanted.push((member, count));
        }
    }
    if wanted.is_empty() {
        return Err(Failure::new("there are no apps or pods to scale in it"));
    }
    set(&change, wanted).await
}

pub async fn suspend(change: &Change, members: Vec<Found>) -> Result<(), Failure> {
    set(change, members.into_iter().map(|it| (it, 0)).collect()).await
}

pub async fn resume(change: &Change, members: Vec<Found>) -> Result<(), Failure> {
    let (marathon, mut wanted) = (Api::marathon(&change.cluster.marathon), Vec::new());
    for member in members {
        if member.instances() > 0 {
            errln!("{} isn't suspended", member.id);
        } else {
            let count = last_count(&marathon, &member).await?;
            wanted.push((member, count));
        }
    }
    set(change, wanted).await
}

/// The number of instances in the last version that had any; 1 if none is kept.
async fn last_count(marathon: &Api, app: &Found) -> Result<u32, Failure> {
    for version in versions::list(marathon, app).await? {
        let count = instances_in(&versions::definition(marathon, app, &version).await?);
        if count > 0 {
            return Ok(count as u32);
        }
    }
    Ok(1)
}

/// One deployment changes all apps, in the order of their dependencies. Pods have one each.
async fn set(change: &Change, wanted: Vec<(Found, u32)>) -> Result<(), Failure> {
    let (pods, apps): (Vec<_>, Vec<_>) = wanted.into_iter().partition(|it| it.0.kind == Kind::Pod);
    let mut bodies = Vec::new();
    for (app, count) in &apps {
        bodies.push(update::scaling(change, &app.id, *count).await?);
    }
    // PUT would try to create a missing app, and report missing fields.
    match &apps[..] {
        [] => {}
        [(app, _)] => {
            change
                .clone()
                .make(ChangeRequest::for_app(Method::PATCH, &app.id, bodies.pop()))
                .await?;
        }
        _ => {
            let apps = Vec::from_iter(apps.into_iter().map(|(app, _)| app.id));
            bodies.iter_mut().zip(&apps).for_each(|(body, id)| body["id"] = json!(id));
            let (path, body) = ("/v2/apps".to_owned(), Some(Value::from(bodies)));
            let request =
                ChangeRequest { method: Method::PATCH, path, body, apps, name_field: &|_| None };
            change.clone().make(request).await?;
        }
    }
    for (pod, count) in pods {
        let mut body = pod.definition.clone();
        body["scaling"] = json!({"kind": "fixed", "instances": count});
        if count == 0 && autoscale::is_on(pod.workload()?.labels()) {
            body["scaling"]["suspend"] = true.into();
        }
        let request = ChangeRequest::for_app(Method::PUT, &pod.id, Some(body));
        change.clone().make(ChangeRequest { path: pod.path(), ..request }).await?;
    }
    Ok(())
}

fn amounts(words: &[String], by: Option<f64>) -> Result<Vec<(&str, Amount)>, String> {
    let to = |count: &str| {
        count
            .parse()
            .map(Amount::To)
            .map_err(|_| format!("invalid value '{count}' for a number of instances"))
    };
    if let ([id, count], None) = (words, by)
        && !id.contains('=')
        && !count.contains('=')
    {
        return Ok(vec![(id, to(count)?)]);
    }
    let pairs = words.iter().map(|word| match (word.split_once('='), by) {
        (Some((id, count)), None) => Ok((id, to(count)?)),
        (None, Some(factor)) => Ok((&**word, Amount::By(factor))),
        (Some(_), Some(_)) => Err(format!("{word} has a number, which --by would replace")),
        (None, None) => Err(format!("{word} has no number of instances: write {word}=COUNT")),
    });
    pairs.collect()
}

fn factor(text: &str) -> Result<f64, &'static str> {
    text.parse()
        .ok()
        .filter(|it: &f64| it.is_finite() && *it >= 0.0)
        .ok_or("not a number from 0 on")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_has_one_number_or_the_factor() {
        for (line, by, expected) in [
            ("web 3", None, Some(vec![("web", Amount::To(3))])),
            ("web=3 db=0", None, Some(vec![("web", Amount::To(3)), ("db", Amount::To(0))])),
            ("web 3", Some(0.5), Some(vec![("web", Amount::By(0.5)), ("3", Amount::By(0.5))])),
            ("web", None, None),
            ("web many", None, None),
            ("web=-1", None, None),
            ("web=3 db", None, None),
            ("web db=3", None, None),
            ("web=3", Some(2.0), None),
        ] {
            let words = Vec::from_iter(line.split(' ').map(str::to_owned));
            assert_eq!(amounts(&words, by).ok(), expected, "{line}");
        }
    }
}
