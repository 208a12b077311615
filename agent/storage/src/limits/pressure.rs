//! Ends tasks before the host runs out of memory or processes, and those that the leader names for a memory quota.
//!
//! It starts no thread, since none may be left.
//!
//! It looks four times a second. A shortage of memory ends no task if all tasks together exceed
//! their requests by less than the amount that should stay free.

use std::time::Duration;

use meros_agent_base::mailbox::Mailbox;
use meros_agent_base::sandbox::look::view;
use meros_agent_core::limits::processes::{self, Holder, Supply};
use meros_agent_core::limits::{Eviction, Exhausted};
use meros_link::usage::Policy;
use meros_namespaces::memory_victims;
use tokio::time::{Instant, sleep};

use super::consumers::{self, Consumer};
use super::host;
use super::state::{Limits, MIB, mib};

/// Memory is short when less than a twentieth is free, within these bounds.
const RESERVE_MIN: u64 = 100 << 20;
const RESERVE_MAX: u64 = 512 << 20;
/// The pause after reading all containers, in multiples of the time that it took.
const PAUSE_FACTOR: u32 = 20;
/// How long the end of a victim is awaited before further ones are chosen.
const END_WAIT_MAX: Duration = Duration::from_secs(10);
const END_WAIT_STEP: Duration = Duration::from_millis(100);

/// Works until the agent stops.
pub async fn watch_pressure(limits: Limits, core: Mailbox) -> Option<()> {
    loop {
        limits.pause(Duration::MAX).await;
        let memory = host::memory().filter(|it| it.free < reserve(*it));
        let table = host::processes().filter(|it| processes::is_crowded(*it));
        let orders = std::mem::take(&mut limits.lock().orders);
        if memory.is_none() && table.is_none() && orders.is_empty() {
            continue;
        }
        let (view, policy, began) = (view(&core).await?, limits.policy(), Instant::now());
        let all = consumers::all(&view, &policy);
        let mut victims = Vec::from_iter(table.and_then(|it| for_processes(it, &all)));
        victims.extend(memory.into_iter().flat_map(|it| for_memory(it, &all, &policy)));
        let pause = began.elapsed() * PAUSE_FACTOR;
        for (consumer, eviction) in &victims {
            limits.evict(&core, consumer, eviction.clone(), true).await;
        }
        for order in orders {
            if let Some(consumer) = all.iter().find(|it| it.container.as_str() == order.container) {
                let eviction = Eviction { resource: Exhausted::Memory, detail: order.detail };
                limits.evict(&core, consumer, eviction, false).await;
            }
        }
        match policy.enforce && !victims.is_empty() {
            true => until_ended(&core, &victims).await?,
            false => sleep(pause.min(END_WAIT_MAX)).await,
        }
    }
}

fn reserve(memory: Supply) -> u64 {
    (memory.total / 20).clamp(RESERVE_MIN, RESERVE_MAX).min(memory.total / 4)
}

fn for_memory<'a>(
    memory: Supply,
    all: &'a [Consumer],
    policy: &Policy,
) -> Vec<(&'a Consumer, Eviction)> {
    let bursts = consumers::memory(all, policy).bursts;
    // Then something else has taken the memory, and ending tasks wouldn't bring enough of it back.
    if bursts.iter().map(|it| it.mib).sum::<f64>() < reserve(memory) as f64 / MIB {
        return Vec::new();
    }
    let victims = memory_victims(bursts, (reserve(memory) - memory.free) as f64 / MIB).into_iter();
    let victims = victims.map(|burst| {
        let detail = format!(
            "the host had only {} MiB of memory left, and the task held {:.0} MiB more than it had requested",
            mib(memory.free),
            burst.mib
        );
        (burst.task, Eviction { resource: Exhausted::Memory, detail })
    });
    victims.collect()
}

fn for_processes(table: Supply, all: &[Consumer]) -> Option<(&Consumer, Eviction)> {
    let holders = Vec::from_iter(all.iter().map(|it| Holder {
        namespace: it.namespace.as_deref(),
        count: host::processes_of(&it.container, it.pid).unwrap_or(0),
    }));
    let (at, sum) = processes::victim(table, &holders)?;
    let detail = format!(
        "its namespace had {sum} of the host's {} processes and threads, and the task {} of those",
        table.total, holders[at].count
    );
    Some((&all[at], Eviction { resource: Exhausted::Processes, detail }))
}

/// What the victims hold is free only after their end. `None`: the agent stops.
async fn until_ended(core: &Mailbox, victims: &[(&Consumer, Eviction)]) -> Option<()> {
    let began = Instant::now();
    while began.elapsed() < END_WAIT_MAX {
        sleep(END_WAIT_STEP).await;
        let view = view(core).await?;
        if !victims.iter().any(|it| consumers::exists(&view, &it.0.container)) {
            break;
        }
    }
    Some(())
}
