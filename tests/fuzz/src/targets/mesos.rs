//! The calls of Mesos's APIs, and its notations for resources, attributes and durations.
//!
//! Calls are processed further than their decoding: the validation of the master's core is fuzzed
//! as well.

use meros_master_core::{ExecutorSpec, FrameworkSpec, LaunchTask, Operation, PatternLimits};
use meros_proto::attributes::Attributes;
use meros_proto::recordio::Decoder;
use meros_proto::resources::{ReservationFormat, Resources, Role};
use meros_proto::spans;
use meros_proto::v1::{self, agent, executor, master, resource_provider, scheduler};
use meros_proto::wire::{self, Encoding, Wire};

use super::{Target, text, texts};

/// Calls in JSON, one a line, each after the name of its API.
const CALLS: &str = include_str!("../../../../proto/tests/calls.txt");

/// The memory allowed for each byte of a call. An empty message has two bytes, and a list of them
/// is up to three times as large while it grows.
const CALL_GROWTH: usize = 3 * size_of::<v1::offer::Operation>() / 2;
/// The same for texts, including their conversion to protobuf messages.
const TEXT_GROWTH: usize = 2 * size_of::<v1::Resource>() / 3;

/// The largest record.
const RECORD_BYTES_MAX: usize = 1 << 16;

pub(super) const TARGETS: &[Target] = &[
    Target {
        name: "recordio",
        seeds: || {
            texts(&["5\nhello0\n12\nhello, world", "1\na1\nb1\nc", "99999999999999999999\nx"])
        },
        read: records,
        growth: 8,
    },
    Target {
        name: "scheduler-json",
        seeds: || [texts(&calls("scheduler ")), crowds(Encoding::Json)].concat(),
        read: |bytes| decode(Encoding::Json, bytes).is_some_and(|call| take_apart(&call)),
        growth: CALL_GROWTH,
    },
    Target {
        name: "scheduler-protobuf",
        seeds: || [messages::<scheduler::Call>("scheduler "), crowds(Encoding::Protobuf)].concat(),
        read: |bytes| decode(Encoding::Protobuf, bytes).is_some_and(|call| take_apart(&call)),
        growth: CALL_GROWTH,
    },
    Target {
        name: "executor-json",
        seeds: || texts(&calls("executor ")),
        read: |bytes| decode::<executor::Call>(Encoding::Json, bytes).is_some(),
        growth: CALL_GROWTH,
    },
    Target {
        name: "executor-protobuf",
        seeds: || messages::<executor::Call>("executor "),
        read: |bytes| decode::<executor::Call>(Encoding::Protobuf, bytes).is_some(),
        growth: CALL_GROWTH,
    },
    Target {
        name: "operator-json",
        seeds: || texts(&[calls("master "), calls("agent ")].concat()),
        read: |bytes| operators_call(Encoding::Json, bytes),
        growth: CALL_GROWTH,
    },
    Target {
        name: "operator-protobuf",
        seeds: || [messages::<master::Call>("master "), messages::<agent::Call>("agent ")].concat(),
        read: |bytes| operators_call(Encoding::Protobuf, bytes),
        growth: CALL_GROWTH,
    },
    Target {
        name: "resources",
        seeds: || {
            texts(&[
                "cpus:4;mem(web):2048;ports:[1-2,5-9];x:{a,b}",
                r#"[{"name":"cpus","type":"SCALAR","scalar":{"value":24}}]"#,
            ])
        },
        read: |bytes| text(bytes, resources),
        growth: TEXT_GROWTH,
    },
    Target {
        name: "attributes",
        seeds: || texts(&["rack:r1;zone:a:b;size:-4.5;p:[1-3,9-18446744073709551615]"]),
        read: |bytes| text(bytes, attributes),
        growth: TEXT_GROWTH,
    },
    Target {
        name: "spans",
        seeds: || texts(&["1.5weeks", "250ms", "15 mins"]),
        read: |bytes| text(bytes, |text| spans::parse(text).is_ok()),
        growth: 8,
    },
];

/// The calls of an API in JSON.
fn calls(api: &str) -> Vec<&'static str> {
    CALLS.lines().filter_map(|line| line.strip_prefix(api)).collect()
}

/// The same in protobuf.
fn messages<T: Wire>(api: &str) -> Vec<Vec<u8>> {
    let calls = calls(api).into_iter();
    let calls = calls.map(|call| wire::decode::<T>(Encoding::Json, call.as_bytes()));
    calls.map(|call| wire::encode(Encoding::Protobuf, &call.expect("a seed is a call"))).collect()
}

/// Calls with many empty messages, which have two bytes each in protobuf. 64 MB of them would take
/// a hundred GB of the master's memory if they were decoded unchecked.
fn crowds(encoding: Encoding) -> Vec<Vec<u8>> {
    const CROWD: usize = 1_000;
    let tasks = vec![v1::TaskInfo::default(); CROWD];
    let launch = v1::offer::operation::Launch { task_infos: tasks };
    let launch = v1::offer::Operation { launch: Some(launch), ..Default::default() };
    let with_resources =
        v1::TaskInfo { resources: vec![v1::Resource::default(); CROWD], ..Default::default() };
    let resources = v1::offer::operation::Launch { task_infos: vec![with_resources] };
    let resources = v1::offer::Operation { launch: Some(resources), ..Default::default() };
    let accepts = [vec![launch], vec![resources], vec![v1::offer::Operation::default(); CROWD]];
    let accepts = accepts.map(|operations| scheduler::Call {
        accept: Some(scheduler::call::Accept { operations, ..Default::default() }),
        ..Default::default()
    });
    let tasks = vec![scheduler::call::reconcile::Task::default(); CROWD];
    let reconcile = scheduler::Call {
        reconcile: Some(scheduler::call::Reconcile { tasks }),
        ..Default::default()
    };
    accepts.iter().chain([&reconcile]).map(|call| wire::encode(encoding, call)).collect()
}

fn decode<T: Wire>(encoding: Encoding, bytes: &[u8]) -> Option<T> {
    wire::decode(encoding, bytes).ok()
}

fn operators_call(encoding: Encoding, bytes: &[u8]) -> bool {
    decode::<master::Call>(encoding, bytes).is_some()
        || decode::<agent::Call>(encoding, bytes).is_some()
        || decode::<resource_provider::Call>(encoding, bytes).is_some()
}

fn records(bytes: &[u8]) -> bool {
    let mut decoder = Decoder::new(RECORD_BYTES_MAX);
    for chunk in bytes.chunks(7) {
        decoder.push(chunk);
        loop {
            match decoder.next() {
                Ok(Some(record)) => assert!(record.len() <= RECORD_BYTES_MAX),
                Ok(None) => break,
                Err(_) => return false,
            }
        }
    }
    decoder.finish().is_ok()
}

/// Processes a scheduler's call as the master's core does.
fn take_apart(call: &scheduler::Call) -> bool {
    let described = match (&call.subscribe, &call.update_framework) {
        (Some(call), _) => {
            Some((&call.framework_info, &call.suppressed_roles, &call.offer_constraints))
        }
        (_, Some(call)) => {
            Some((&call.framework_info, &call.suppressed_roles, &call.offer_constraints))
        }
        _ => None,
    };
    if let Some((Some(info), suppressed, constraints)) = described
        && let Ok(spec) = FrameworkSpec::from_proto(info, suppressed)
    {
        let _ = spec.constrained(constraints.as_ref(), PatternLimits::default());
    }
    call.accept.iter().flat_map(|accept| &accept.operations).for_each(operation);
    true
}

fn operation(operation: &v1::offer::Operation) {
    if let Some(launch) = &operation.launch {
        for task in &launch.task_infos {
            let _ = LaunchTask::from_proto(task);
        }
    }
    if let Some(group) = &operation.launch_group {
        let tasks = group.task_group.as_ref().map_or(&[][..], |group| &group.tasks);
        let executor = group.executor.clone().unwrap_or_default();
        let _ = ExecutorSpec::from_proto(&executor);
        let _ = LaunchTask::of_group(&executor, tasks);
    }
    if let Some(reserve) = &operation.reserve {
        let _ = Operation::reserve(None, reserve);
    }
    if let Some(create) = &operation.create {
        let _ = Operation::create(None, &create.volumes);
    }
    if let Some(grow) = &operation.grow_volume {
        let _ = Operation::grow(None, grow);
    }
    if let Some(shrink) = &operation.shrink_volume {
        let _ = Operation::shrink(None, shrink);
    }
}

fn resources(text: &str) -> bool {
    Resources::parse(text, &Role::star()).is_ok_and(|resources| {
        let written = resources.to_protos(ReservationFormat::Refined);
        assert_eq!(Resources::from_protos(&written).ok(), Some(resources));
        true
    })
}

fn attributes(text: &str) -> bool {
    Attributes::parse(text).is_ok_and(|attributes| {
        assert_eq!(Attributes::from_protos(&attributes.to_protos()).ok(), Some(attributes));
        true
    })
}
