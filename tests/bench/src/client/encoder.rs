//! Encodes calls.

use std::net::SocketAddr;

use meros_proto::v1::scheduler::Call;
use meros_proto::v1::scheduler::call::{
    Accept, Acknowledge, Decline, Reconcile, Subscribe, Type, reconcile,
};
use meros_proto::v1::{self, offer};
use prost::Message;

/// The framework's user. No program runs as this user.
const USER: &str = "root";

/// A master, and the header `Authorization` if it needs one.
#[derive(Debug, Clone)]
pub(crate) struct Endpoint {
    pub(crate) address: SocketAddr,
    pub(crate) authorization: Option<String>,
}

impl From<SocketAddr> for Endpoint {
    fn from(address: SocketAddr) -> Self {
        Self { address, authorization: None }
    }
}

/// The parts that all calls of a framework have in common.
#[derive(Debug, Clone)]
pub(crate) struct CallEncoder {
    /// The HTTP head without the length.
    head: String,
    framework: v1::FrameworkId,
}

/// A complete SUBSCRIBE request of a framework that wants no offers until it revives.
pub(crate) fn subscribe(master: &Endpoint, name: &str) -> Vec<u8> {
    let multi_role = v1::framework_info::capability::Type::MultiRole;
    let capability = v1::framework_info::Capability { r#type: Some(multi_role as i32) };
    let info = v1::FrameworkInfo {
        user: Some(USER.to_owned()),
        name: Some(name.to_owned()),
        roles: vec!["*".to_owned()],
        capabilities: vec![capability],
        ..v1::FrameworkInfo::default()
    };
    let call = Call {
        r#type: Some(Type::Subscribe as i32),
        subscribe: Some(Subscribe {
            framework_info: Some(info),
            suppressed_roles: vec!["*".to_owned()],
            ..Subscribe::default()
        }),
        ..Call::default()
    };
    request(&head(master), &call)
}

impl CallEncoder {
    /// For the framework and stream with these ids.
    pub(crate) fn new(master: &Endpoint, stream: &str, framework: v1::FrameworkId) -> Self {
        Self { head: format!("{}Mesos-Stream-Id: {stream}\r\n", head(master)), framework }
    }

    /// REVIVE.
    pub(crate) fn revive(&self) -> Vec<u8> {
        self.call(Type::Revive, Call::default())
    }

    /// SUPPRESS.
    pub(crate) fn suppress(&self) -> Vec<u8> {
        self.call(Type::Suppress, Call::default())
    }

    /// Launches `tasks` on an offer. The rest of the offer isn't refused.
    pub(crate) fn accept(&self, offer: v1::OfferId, tasks: Vec<v1::TaskInfo>) -> Vec<u8> {
        let launch = offer::Operation {
            r#type: Some(offer::operation::Type::Launch as i32),
            launch: Some(offer::operation::Launch { task_infos: tasks }),
            ..offer::Operation::default()
        };
        let accept = Accept {
            offer_ids: vec![offer],
            operations: vec![launch],
            filters: Some(v1::Filters { refuse_seconds: Some(0.0) }),
        };
        self.call(Type::Accept, Call { accept: Some(accept), ..Call::default() })
    }

    /// Declines offers.
    pub(crate) fn decline(&self, offers: Vec<v1::OfferId>) -> Vec<u8> {
        self.decline_with(offers, None)
    }

    /// Declines offers without a filter, so that they may return at once.
    pub(crate) fn decline_for_nothing(&self, offers: Vec<v1::OfferId>) -> Vec<u8> {
        self.decline_with(offers, Some(v1::Filters { refuse_seconds: Some(0.0) }))
    }

    fn decline_with(&self, offer_ids: Vec<v1::OfferId>, filters: Option<v1::Filters>) -> Vec<u8> {
        let decline = Decline { offer_ids, filters };
        self.call(Type::Decline, Call { decline: Some(decline), ..Call::default() })
    }

    /// RECONCILE of these tasks.
    pub(crate) fn reconcile(&self, tasks: impl Iterator<Item = String>) -> Vec<u8> {
        let task = |name| reconcile::Task {
            task_id: Some(v1::TaskId { value: Some(name) }),
            agent_id: None,
        };
        let reconcile = Reconcile { tasks: tasks.map(task).collect() };
        self.call(Type::Reconcile, Call { reconcile: Some(reconcile), ..Call::default() })
    }

    /// ACKNOWLEDGE of a status update. `None`: it needs none.
    pub(crate) fn acknowledge(&self, status: v1::TaskStatus) -> Option<Vec<u8>> {
        let acknowledge = Acknowledge {
            uuid: Some(status.uuid?),
            agent_id: status.agent_id,
            task_id: status.task_id,
        };
        let call = Call { acknowledge: Some(acknowledge), ..Call::default() };
        Some(self.call(Type::Acknowledge, call))
    }

    fn call(&self, kind: Type, call: Call) -> Vec<u8> {
        let framework_id = Some(self.framework.clone());
        request(&self.head, &Call { framework_id, r#type: Some(kind as i32), ..call })
    }
}

fn head(Endpoint { address, authorization }: &Endpoint) -> String {
    let authorization = authorization.as_ref().map(|it| format!("Authorization: {it}\r\n"));
    let authorization = authorization.unwrap_or_default();
    format!(
        "POST /api/v1/scheduler HTTP/1.1\r\nHost: {address}\r\n{authorization}\
         Content-Type: application/x-protobuf\r\nAccept: application/x-protobuf\r\n"
    )
}

fn request(head: &str, call: &Call) -> Vec<u8> {
    let length = call.encoded_len();
    let mut bytes = Vec::with_capacity(head.len() + 32 + length);
    bytes.extend_from_slice(head.as_bytes());
    bytes.extend_from_slice(format!("Content-Length: {length}\r\n\r\n").as_bytes());
    call.encode(&mut bytes).expect("a vector grows");
    bytes
}
