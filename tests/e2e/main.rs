//! End to end: the real binary, real processes and sockets. Each test is one promise to the user.
//!
//! Start at [`cluster`]. A test starts what it needs on free ports and in a folder of its own, waits
//! for conditions with a deadline, and stops the cluster at its end, which also checks that nothing
//! is left behind and that nothing unexpected was logged. When a test fails, it shows what its
//! processes wrote, and they are gone all the same.

mod cluster;
mod executor;
mod home;
mod http;
mod leftovers;
#[path = "../sim/linearizable.rs"]
mod linearizable;
mod marathon;
mod process;
mod raw_http;
mod scheduler;
mod sse;

mod hello;
mod worker;

mod agent_checks;
mod agent_commands;
mod agent_crash;
mod alerts;
mod apps;
mod cluster_volumes;
mod constraints;
mod docker_outages;
mod drain;
mod events;
mod fetching;
mod health;
mod jobs;
mod kill;
mod maintenance;
mod moving;
mod outages;
mod placement;
mod plugins;
mod priorities;
mod queue;
mod readiness;
mod removing;
mod replace;
mod restart;
mod unreachable;
mod upgrades;
mod usage;
mod versions;

mod any_name;
mod any_server;
mod app_access;
mod app_definitions;
mod app_docker;
mod app_groups;
mod app_mounts;
mod app_options;
mod app_orphans;
mod app_pulls;
mod app_restarts;
mod app_rollouts;
mod app_routes;
mod app_run;
mod app_updates;
mod app_volumes;
mod app_waiting;
mod cli;
mod client_habits;
mod cluster_parts;
mod compose;
mod compose_jobs;
mod compose_reference;
mod daily_commands;
mod logs;
mod nouns;
mod operators;
mod roles;
mod starting;
mod syslog;
mod tools;
mod yaml_files;

mod access;
mod authority;
mod certificates;
mod closed_by_default;
mod damage;
mod executors;
mod extension;
mod framework;
mod marathons;
mod masters;
mod networks;
mod reconcile;
mod releases;
mod secret_apps;
mod secret_tasks;
mod secrets;
mod security;
mod state;
mod tls;
mod volumes;

mod autoscaling;
mod bad_apps;
mod bad_calls;
mod floods;
mod garbage;
mod gateway;
mod large_apps;
mod limits;
