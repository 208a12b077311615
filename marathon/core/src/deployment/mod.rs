//! Deployments: they lock apps, order their changes, and report.
//!
//! A deployment starts and stops no instance. It opens each app to the
//! [reconciler](crate::reconciler) once the apps that it depends on are done, and ends when all are.
//!
//! [`plan`] says which actions lead from one root to another, `takeover` adds what earlier
//! deployments left unfinished, `order` says which action may begin, `progress` drives them and
//! publishes Marathon's steps, and `rollback` undoes a deployment.
//!
//! Volumes of removed apps are destroyed only after the deployment's end.

mod order;
pub mod plan;
pub(crate) mod progress;
mod rollback;
pub(crate) mod running;
mod takeover;

pub use plan::{Action, ActionKind, Affected, Control, DeploymentId, Plan, Step};

pub use crate::reconciler::Pause;
