//! Counters of the master's connections: requests, rejections and disconnects.
//!
//! Events of frameworks, agents and tasks are counted by the core and are part of its snapshot.

use std::sync::atomic::{AtomicU64, Ordering};

use meros_plugin_api::authz::{Action, Object};

/// The permission that reading metrics requires.
pub const METRICS: (Action, Object<'static>) =
    (Action::GetEndpoint, Object::Path("/metrics/snapshot"));

/// Declares counters: `Name = "key of /metrics/snapshot"`.
macro_rules! counters {
    ($($(#[$doc:meta])* $name:ident = $key:literal,)*) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Counter {
            $($(#[$doc])* $name,)*
        }

        impl Counter {
            const ALL: &'static [(Counter, &'static str)] = &[$((Counter::$name, $key),)*];
        }
    };
}

counters! {
    /// HTTP requests of any kind, without gRPC.
    HttpRequests = "master/http_requests",
    /// Requests that were answered 503 because too many were waiting.
    CallsTurnedAway = "master/http_requests_turned_away",
    /// Scheduler streams that were closed because the client read too slowly.
    StreamsOverflown = "master/dropped_scheduler_streams",
    /// Operators' streams that were closed because the client read too slowly.
    WatchersOverflown = "master/dropped_operator_streams",
    /// Agent links that were closed because too many messages waited.
    LinksOverflown = "master/dropped_agent_links",
    /// Agent links that were closed because of an invalid message.
    LinksCutOff = "master/invalid_agent_links",
    /// Status updates from agents.
    StatusUpdates = "master/messages_status_update",
    Registrations = "master/messages_register_slave",
    /// Agents' changes of their revocable resources.
    Lendings = "master/messages_update_slave",
    /// Agents' answers to requests to fetch ahead.
    Fetches = "master/messages_fetched",
    /// Agents' messages with samples of usage.
    UsageReports = "master/messages_usage",
    Pongs = "master/messages_pong",
    Unregistrations = "master/messages_unregister_slave",
    ExecutorsExited = "master/messages_exited_executor",
    /// Terminal operation statuses from agents.
    OperationUpdates = "master/messages_operation_status_update",
    /// Messages of executors to their schedulers.
    ExecutorMessages = "master/messages_executor_to_framework",
}

#[derive(Debug)]
pub struct Counters([AtomicU64; Counter::ALL.len()]);

impl Default for Counters {
    fn default() -> Self {
        Self(std::array::from_fn(|_| AtomicU64::new(0)))
    }
}

impl Counters {
    /// Increments a counter.
    pub fn add(&self, counter: Counter) {
        self.0[counter as usize].fetch_add(1, Ordering::Relaxed);
    }

    /// All counters with their keys.
    pub fn read(&self) -> impl Iterator<Item = (&'static str, u64)> {
        Counter::ALL
            .iter()
            .map(|(counter, key)| (*key, self.0[*counter as usize].load(Ordering::Relaxed)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_counter_has_its_own_value_and_key() {
        let counters = Counters::default();
        counters.add(Counter::HttpRequests);
        counters.add(Counter::ExecutorMessages);
        counters.add(Counter::ExecutorMessages);
        let counts: Vec<_> = counters.read().filter(|(_, count)| *count > 0).collect();
        assert_eq!(
            counts,
            [("master/http_requests", 1), ("master/messages_executor_to_framework", 2)]
        );
    }
}
