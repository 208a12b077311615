//! The SDK for frameworks. The simplest way to run something on a cluster:
//!
//! ```no_run
//! use meros_sdk::run_command::{Command, run_command};
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let outcome = run_command("127.0.0.1:5050", Command::new("echo hello")).await?;
//! println!("{} on {}", outcome.state.as_str_name(), outcome.hostname);
//! # Ok(())
//! # }
//! ```
//!
//! A [`framework`] says which tasks should exist, and never sees an offer:
//!
//! ```no_run
//! use meros_sdk::framework::{Framework, Plan, Planner};
//! use meros_sdk::scheduler::{HandlerResult, Scheduler};
//! use meros_sdk::{context::Context, task::Task};
//!
//! struct Sweepers;
//!
//! impl Planner for Sweepers {
//!     async fn woken(&mut self, plan: &mut Plan) -> HandlerResult {
//!         Ok(plan.want("sweeper", &Task::image("sweep").mem(32.0), 3)?)
//!     }
//! }
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let scheduler = Scheduler::elected(&Context::find()?, "sweepers").await?;
//! Framework::new(scheduler).run(&mut Sweepers).await?;
//! # Ok(())
//! # }
//! ```
//!
//! A scheduler decides what to launch on offers and how to react to updates:
//!
//! ```no_run
//! use meros_proto::{ids::TaskId, resources::{Resources, Role}, v1};
//! use meros_sdk::{matching::Want, offers::Offer};
//! use meros_sdk::scheduler::{Cluster, Handler, HandlerResult, Scheduler, command_task};
//!
//! struct Sweepers { started: u64, wanted: u64 }
//!
//! impl Handler for Sweepers {
//!     async fn offers(&mut self, cluster: &mut Cluster, offers: Vec<Offer>) -> HandlerResult {
//!         let resources = Resources::parse("cpus:0.1;mem:32", &Role::star())?;
//!         let want = Want { resources, ..Want::default() };
//!         for offer in offers {
//!             let Ok(fit) = want.try_offer(&offer, &[]) else { continue }; // dropped, so declined
//!             if self.started == self.wanted { continue }
//!             self.started += 1;
//!             let id = TaskId::parse(&format!("sweeper-{}", self.started))?;
//!             let task = command_task(&id, &offer, &fit.resources, "sweep");
//!             cluster.launch(offer, vec![task]).await?;
//!         }
//!         cluster.want(self.wanted - self.started);
//!         Ok(())
//!     }
//!     async fn update(&mut self, _: &mut Cluster, status: &v1::TaskStatus) -> HandlerResult {
//!         println!("{}: {}", status.task_id(), status.state().as_str_name());
//!         Ok(()) // now it is acknowledged
//!     }
//! }
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let mut sweepers = Sweepers { started: 0, wanted: 3 };
//! Scheduler::ephemeral("127.0.0.1:5050", "sweepers").run(&mut sweepers).await?;
//! # Ok(())
//! # }
//! ```
//!
//! There are four levels, each built on the next and usable alone: [`mod@run_command`] and [`framework`]; a [`scheduler`]
//! with a handler; its parts ([`offers`], [`matching`], [`updates`], [`reconcile`], [`state`]), which
//! make decisions but send nothing; and the [`driver`], a subscription with its calls and events,
//! which Marathon uses. All of them use the [`http`] client. [`testing`] has clusters for tests.
//!
//! Frameworks use the Mesos v1 scheduler API, so they run on Mesos, too. Only the masters' store for
//! frameworks ([`state::Masters`]) and the leader [`election`] that uses it need Meros's masters,
//! as does a [`framework`], and only they act on reported [`demand`].

pub mod context;
pub mod framework;
pub mod run_command;
pub mod scheduler;
pub mod task;

pub mod demand;
pub mod election;
pub mod matching;
pub mod offers;
pub mod reconcile;
pub mod state;
pub mod updates;

pub mod driver;
pub mod http;

pub mod testing;

mod authorization;
mod backoff;
mod clock;
