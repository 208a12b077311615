//! A framework's report of which tasks may get connections.
//!
//! It travels in the scheduler API's REQUEST, which every client library can send and which masters
//! of Mesos and of earlier releases ignore. So it also stays in order with the framework's kills.

use meros_proto::ids::TaskId;
use meros_proto::v1;
use meros_proto::v1::scheduler::call::Request;

/// Names of resources of type SET, whose items are task ids.
const READY: &str = "meros_ready";
const NOT_READY: &str = "meros_not_ready";

/// Tasks, and whether each is ready.
pub type Report = Vec<(TaskId, bool)>;

pub fn to_request(report: &[(TaskId, bool)]) -> Request {
    let resource = |(name, wanted): (&str, bool)| {
        let tasks = report.iter().filter(|(_, is_ready)| *is_ready == wanted);
        v1::Resource {
            name: Some(name.to_owned()),
            r#type: Some(v1::value::Type::Set.into()),
            set: Some(v1::value::Set { item: tasks.map(|(task, _)| task.to_string()).collect() }),
            ..v1::Resource::default()
        }
    };
    let resources = [(READY, true), (NOT_READY, false)].map(resource).into();
    Request { requests: vec![v1::Request { agent_id: None, resources }] }
}

/// Leaves out other resources, and ids that no task can have.
pub fn from_request(request: &Request) -> Report {
    let resources = request.requests.iter().flat_map(|request| &request.resources);
    let mut report = Report::new();
    for resource in resources.filter(|it| [READY, NOT_READY].contains(&it.name())) {
        let ids = resource.set.iter().flat_map(|set| &set.item);
        let tasks = ids.filter_map(|id| TaskId::parse(id).ok());
        report.extend(tasks.map(|task| (task, resource.name() == READY)));
    }
    report
}
