//! `GET /problems`: the list for `meros status`, as far as the caller may see it.

use std::sync::Arc;

use http::StatusCode;
use meros_api::problems::{self as shown, Problems};
use meros_master_core::{Answer, Input};
use meros_master_term::low_priority::run_at_low_priority;
use meros_master_term::request::Request;
use meros_master_term::respond::{self, Rejection};
use meros_objects::problem::Problem;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use warp::reply::Response;

use super::Survey;
use crate::api::remote::{Asker, Remote};
use crate::api::{Api, gateways};

/// Each survey holds all apps and jobs.
static SURVEYING: Semaphore = Semaphore::const_new(4);

pub(in crate::api) async fn answer(api: Arc<Api>, request: Request) -> Result<Response, Rejection> {
    // A command's own change must show. If the routes still aren't read after this wait, the survey says so.
    api.objects.catch_up().await?;
    let _ = gateways::until_read(&api).await;
    let permit = SURVEYING.acquire().await;
    let remote = Remote::fetch(&api, Asker::Viewer(&request)).await;
    let Answer::View(snapshot) = api.ask(false, |reply| Input::ViewWithoutTasks { reply }).await?
    else {
        return Err(busy());
    };
    let runtime = Handle::current();
    let rendering = run_at_low_priority(move || {
        let (_permit, survey) = (permit, Survey::new(&api, &snapshot, &remote, &runtime));
        let problems = survey.seen_in(&request.caller, request.query.filled("namespace"));
        let gaps = survey.gaps.iter().map(|gap| (gap.what.to_owned(), gap.why.clone()));
        let list = Problems {
            problems: problems.into_iter().map(show).collect(),
            unchecked: gaps.collect(),
            checked_frameworks: super::frameworks::checked(&snapshot, &remote),
        };
        respond::json(StatusCode::OK, &list)
    });
    rendering.await.ok_or_else(busy)
}

fn show(Problem { kind, name, state, detail, .. }: Problem) -> shown::Problem {
    shown::Problem { kind: kind.name().to_owned(), name, state, detail }
}

fn busy() -> Rejection {
    Rejection::new(StatusCode::SERVICE_UNAVAILABLE, "The master is busy")
}
