//! The gRPC service `meros.usage.v1.Usage`, from which frameworks scale their apps.
//!
//! No update waits in a queue: the next one is built when the connection has room for it.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex, Weak};

use futures_util::stream::{self, BoxStream, StreamExt};
use meros_link::usage::usage_server::{self, UsageServer};
use meros_link::usage::{
    AppKey, AppUsage, CanaryTraffic, RequestLoad, TaskUsage, UsageUpdate, WatchRequest,
};
use meros_master_core::Snapshot;
use meros_master_term::callers::grpc_caller;
use meros_master_usage_core::{App, Sample};
use meros_proto::ids::TaskId;
use meros_runtime::sync::lock;
use tokio::sync::{Notify, watch};
use tonic::{Request, Response, Status, Streaming};

use super::handle::{Service, Usage, app_from};
use super::rights::Rights;

const WATCHED_APPS_MAX: usize = 20_000;
/// For the members of a namespace, who may open many streams.
const MEMBER_WATCHED_APPS_MAX: usize = 1_000;
const REQUEST_BYTES_MAX: usize = 2 << 20;

pub(super) type TasksByApp = HashMap<App, Vec<(TaskId, Sample)>>;

#[derive(Default)]
pub(super) struct Watchers {
    all: Mutex<Vec<Weak<Interest>>>,
    surveyed: watch::Sender<Arc<Surveyed>>,
    pub(super) survey_wanted: Notify,
}

/// What a watcher has last requested.
#[derive(Default)]
struct Interest {
    apps: BTreeSet<App>,
    /// Those to be sent now.
    urgent: Mutex<BTreeSet<App>>,
    alerted: Notify,
}

/// The watchers' part of the latest survey.
#[derive(Default)]
struct Surveyed {
    /// How many sample intervals had passed.
    intervals: u64,
    tasks: TasksByApp,
    /// The principal that all frameworks of a name have.
    principals: HashMap<Arc<str>, Option<String>>,
}

impl Watchers {
    /// An empty list for each app that is watched.
    pub(super) fn wanted(&self) -> TasksByApp {
        let all = self.interests();
        all.iter().flat_map(|it| &it.apps).map(|app| (app.clone(), Vec::new())).collect()
    }

    pub(super) fn publish(&self, intervals: u64, snapshot: &Snapshot, tasks: TasksByApp) {
        let mut principals = HashMap::new();
        for spec in snapshot.frameworks.iter().map(|it| &it.spec) {
            let shared = principals.entry(Arc::clone(&spec.name));
            let shared = shared.or_insert_with(|| spec.principal.clone());
            if *shared != spec.principal {
                *shared = None;
            }
        }
        self.surveyed.send_replace(Arc::new(Surveyed { intervals, tasks, principals }));
    }

    /// Has these apps sent without waiting for a survey.
    pub(super) fn alert(&self, apps: &[App]) {
        for interest in self.interests() {
            for app in apps.iter().filter(|it| interest.apps.contains(it)) {
                interest.alert(app);
            }
        }
    }

    fn add(&self, interest: &Arc<Interest>) {
        let mut all = lock(&self.all);
        all.retain(|it| it.strong_count() > 0);
        all.push(Arc::downgrade(interest));
    }

    fn interests(&self) -> Vec<Arc<Interest>> {
        lock(&self.all).iter().filter_map(Weak::upgrade).collect()
    }
}

impl Interest {
    fn alert(&self, app: &App) {
        lock(&self.urgent).insert(app.clone());
        self.alerted.notify_one();
    }
}

pub(super) fn server(service: Service) -> UsageServer<Service> {
    UsageServer::new(service).max_decoding_message_size(REQUEST_BYTES_MAX)
}

#[tonic::async_trait]
impl usage_server::Usage for Service {
    type WatchStream = BoxStream<'static, Result<UsageUpdate, Status>>;

    async fn watch(
        &self,
        request: Request<Streaming<WatchRequest>>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let (term, (_, extensions, requests)) = (&self.term, request.into_parts());
        let caller = grpc_caller(&extensions)?;
        let apps_max =
            if term.guard.is_confined(caller) { MEMBER_WATCHED_APPS_MAX } else { WATCHED_APPS_MAX };
        let session = Session::new(&self.usage, Rights::new(&term.guard, caller), apps_max);
        let deposed = term.ended();
        Ok(Response::new(session.serve(requests.boxed()).take_until(deposed).boxed()))
    }
}

type Requests = BoxStream<'static, Result<WatchRequest, Status>>;

struct Session {
    usage: Arc<Usage>,
    rights: Rights,
    apps_max: usize,
    interest: Arc<Interest>,
    surveyed: watch::Receiver<Arc<Surveyed>>,
    /// [`Surveyed::intervals`] of the last update with all apps. `None`: a request awaits one.
    answered: Option<u64>,
    /// When such an update last had the requests of all gateways.
    load_sent: f64,
}

impl Session {
    fn new(usage: &Arc<Usage>, rights: Rights, apps_max: usize) -> Self {
        Self {
            usage: Arc::clone(usage),
            rights,
            apps_max,
            interest: Arc::default(),
            surveyed: usage.watchers.surveyed.subscribe(),
            // Nothing is sent before the first request.
            answered: Some(u64::MAX),
            load_sent: usage.now(),
        }
    }

    fn serve(self, requests: Requests) -> BoxStream<'static, Result<UsageUpdate, Status>> {
        // A client may close its side.
        let requests: Requests = requests.chain(stream::pending()).boxed();
        let updates = stream::unfold((self, requests), |(mut session, mut requests)| async move {
            Some((session.next(&mut requests).await, (session, requests)))
        });
        updates.boxed()
    }

    async fn next(&mut self, requests: &mut Requests) -> Result<UsageUpdate, Status> {
        loop {
            if let Some(update) = self.take_update() {
                return Ok(update);
            }
            tokio::select! {
                Some(request) = requests.next() => self.take_request(request?)?,
                _ = self.surveyed.changed() => {}
                () = self.interest.alerted.notified() => {}
            }
        }
    }

    fn take_request(&mut self, request: WatchRequest) -> Result<(), Status> {
        if request.apps.len() > self.apps_max {
            let message = format!("a request may name {} apps", self.apps_max);
            return Err(Status::invalid_argument(message));
        }
        let apps = request.apps.into_iter().map(app_from).collect();
        (self.interest, self.answered) = (Arc::new(Interest { apps, ..Interest::default() }), None);
        self.usage.watchers.add(&self.interest);
        self.usage.watchers.survey_wanted.notify_one();
        // Requests that wait already must not wait for the survey too.
        let (gateways, now) = (lock(&self.usage.gateways), self.usage.now());
        let is_awaited = |app: &&App| gateways.load(now, app, now).is_some_and(|it| it.waiting > 0);
        self.interest.apps.iter().filter(is_awaited).for_each(|app| self.interest.alert(app));
        Ok(())
    }

    fn take_update(&mut self) -> Option<UsageUpdate> {
        let surveyed = Arc::clone(&self.surveyed.borrow_and_update());
        let is_whole = self.answered.is_none_or(|it| it < surveyed.intervals)
            && self.interest.apps.iter().all(|it| surveyed.tasks.contains_key(it));
        let urgent = std::mem::take(&mut *lock(&self.interest.urgent));
        let (mut apps, began) = (Vec::new(), self.usage.now());
        let mut has_all_loads = true;
        for app in if is_whole { &self.interest.apps } else { &urgent } {
            let principal = surveyed.principals.get(&*app.framework).and_then(Option::as_deref);
            if self.rights.may_watch(app, principal) {
                let usage = self.describe(app, &surveyed);
                has_all_loads &= usage.requests.is_some();
                apps.push(usage);
            } else if is_whole {
                apps.push(AppUsage { key: Some(key_of(app)), ..AppUsage::default() });
            }
        }
        if is_whole {
            self.answered = Some(surveyed.intervals);
            self.load_sent = if has_all_loads { began } else { self.load_sent };
        }
        (is_whole || !apps.is_empty()).then_some(UsageUpdate { apps })
    }

    fn describe(&self, app: &App, surveyed: &Surveyed) -> AppUsage {
        let task = |(id, sample): &(TaskId, Sample)| TaskUsage {
            task_id: id.to_string(),
            cpus: sample.cpus,
            memory_bytes: (f64::from(sample.mem) * f64::from(1 << 20)) as u64,
        };
        let tasks = surveyed.tasks.get(app).into_iter().flatten().map(task).collect();
        let gateways = lock(&self.usage.gateways);
        let requests = gateways.load(self.usage.now(), app, self.load_sent).map(|it| RequestLoad {
            per_second: it.per_second,
            in_flight: it.in_flight,
            waiting: it.waiting,
        });
        let canary = gateways.canary(app).map(|it| CanaryTraffic {
            revision: it.revision.clone(),
            requests: it.requests,
            errors: it.errors,
        });
        AppUsage { key: Some(key_of(app)), tasks, requests, canary }
    }
}

fn key_of(app: &App) -> AppKey {
    let App { namespace, framework, name } = app.clone();
    AppKey { namespace, framework, app: name }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use meros_access::Guard;
    use meros_link::usage::Traffic;
    use meros_proto::caller::Caller;

    use super::*;

    #[tokio::test]
    async fn waiting_requests_need_neither_a_survey_nor_all_gateways() {
        let usage = Usage::new(std::time::Duration::from_secs(5), "".as_ref());
        let key = |app: &str| AppKey { app: app.to_owned(), ..AppKey::default() };
        let waits = |app| Traffic { key: Some(key(app)), waiting: 1, ..Traffic::default() };
        usage.report_traffic(1, Vec::new());
        usage.end_gateway(1);
        usage.report_traffic(2, vec![waits("/early")]);

        let request = WatchRequest { apps: vec![key("/early"), key("/late")] };
        let session = Session::new(&usage, Rights::new(&Guard::default(), &Caller::default()), 2);
        let mut updates = session.serve(stream::iter([Ok(request)]).boxed());
        let mut sent = || {
            let apps = updates.next().now_or_never()??.expect("no error").apps.into_iter();
            Some(Vec::from_iter(apps.map(|it| (it.key, it.requests.map(|load| load.waiting)))))
        };
        assert_eq!(sent(), Some(vec![(Some(key("/early")), Some(1))]));
        assert_eq!(sent(), None);
        usage.report_traffic(2, vec![waits("/early"), waits("/late"), waits("/other")]);
        assert_eq!(sent(), Some(vec![(Some(key("/late")), Some(1))]));
    }
}
