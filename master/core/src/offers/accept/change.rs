//! Operations that convert resources: on reservations and volumes.
//!
//! A conversion takes effect in the master at once, so later operations can use its result; only
//! resized volumes can't be used until the next offer. The agent gets the operations on its link in
//! the same order. If it can't apply one, it disconnects and registers again with its actual
//! resources.

use std::sync::Arc;

use meros_proto::ids::OperationId;
use meros_proto::resources::{Conversion, Resources, Role};
use meros_proto::time::Now;
use meros_proto::v1::OperationState;

use super::{OfferPool, create, reserve};
use crate::allocator::AllocatorInput;
use crate::input::{Operation, ResourceChange};
use crate::model::{AgentSpec, OperationStatus};
use crate::output::AgentMessage;
use crate::{Master, Out};

/// What an operation is validated against.
pub(crate) struct OperationContext<'a> {
    /// The caller's principal, if it is authenticated.
    pub(crate) principal: Option<&'a str>,
    /// That is the principal of a token, which a program that was written for an open cluster leaves out.
    pub(crate) is_of_token: bool,
    /// The role of the offers; `None` for an operator's call, which uses no offers.
    pub(crate) role: Option<&'a Role>,
    /// The agent of the resources.
    pub(crate) agent: &'a AgentSpec,
    /// What the agent's tasks and executors have.
    pub(crate) used: &'a Resources,
}

impl Operation {
    /// The conversion of resources that the operation requests.
    pub(crate) fn conversion(
        &self,
        resources: &Resources,
        context: &OperationContext<'_>,
    ) -> Result<Conversion, ChangeError> {
        match self {
            Self::Reserve(change) => {
                reserve::conversion(resources, &change.source.unallocated(), context)
            }
            Self::Create(_) => create::conversion(resources, context),
            // Only authorization restricts these. A volume in use isn't part of any offer.
            Self::Unreserve(_) => Ok(Conversion::unreserve(resources)),
            Self::Destroy(_)
                if resources.iter().any(|it| {
                    it.is_shared() && context.used.iter().any(|used| used.is_volume(it))
                }) =>
            {
                Err(ChangeError::Invalid("Persistent volumes in use".to_owned()))
            }
            Self::Destroy(_) => Ok(Conversion::destroy(resources)),
            Self::Grow(_) | Self::Shrink(_) if !context.agent.can("RESIZE_VOLUME") => {
                Err(ChangeError::Resizing)
            }
            Self::Grow(change) | Self::Shrink(change) => Ok(Conversion {
                consumed: change.source.unallocated(),
                converted: resources.clone(),
            }),
            Self::Launch { .. } | Self::LaunchGroup { .. } | Self::Unsupported { .. } => {
                Err(ChangeError::Invalid("it changes no resources".to_owned()))
            }
        }
    }

    /// The requested conversion, unless the operation launches tasks.
    pub(crate) fn resource_change(&self) -> Option<&ResourceChange> {
        match self {
            Self::Reserve(change)
            | Self::Unreserve(change)
            | Self::Create(change)
            | Self::Destroy(change)
            | Self::Grow(change)
            | Self::Shrink(change) => Some(change),
            Self::Launch { .. } | Self::LaunchGroup { .. } | Self::Unsupported { .. } => None,
        }
    }
}

/// Why an operation is invalid. Becomes OPERATION_ERROR.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ChangeError {
    /// Invalid regardless of the offers.
    #[error("{0}")]
    Invalid(String),
    #[error(
        "Operation ID '{0}' is in use by an operation that is not finished or not acknowledged"
    )]
    Duplicate(OperationId),
    #[error("Operation feedback is not supported by the agent")]
    Feedback,
    #[error("The agent lacks the capability RESIZE_VOLUME")]
    Resizing,
    #[error("Resources are allocated to role '{given}', the offers to '{offered}'")]
    OtherAllocation { given: Role, offered: Role },
    #[error(
        "A reserve operation was attempted for resources allocated to role '{offered}', while the \
         reservation is for role '{reserved}'"
    )]
    OtherRole { reserved: String, offered: Role },
    #[error(
        "The operation was attempted by principal '{own}', while {what} in the request has {}",
        principal_text(.given.as_deref())
    )]
    Principal { own: String, what: &'static str, given: Option<String> },
    #[error("Persistence ID '{id}' is used by another volume of role '{role}' on the agent")]
    VolumeExists { id: String, role: String },
    #[error("{offered} does not contain {wanted}")]
    NotThere { wanted: Resources, offered: Resources },
}

fn principal_text(principal: Option<&str>) -> String {
    match principal {
        Some(principal) => format!("principal '{principal}'"),
        None => "no principal set".to_owned(),
    }
}

impl OperationContext<'_> {
    /// Checks that a reservation or volume names the caller's principal, if that is known.
    pub(super) fn check_principal(
        &self,
        what: &'static str,
        given: Option<&str>,
    ) -> Result<(), ChangeError> {
        match self.principal {
            Some(_) if self.is_of_token && given.is_none() => Ok(()),
            Some(own) if given != Some(own) => Err(ChangeError::Principal {
                own: own.to_owned(),
                what,
                given: given.map(str::to_owned),
            }),
            Some(_) | None => Ok(()),
        }
    }
}

impl Master {
    /// Applies the operation, or reports why it is invalid.
    pub(super) fn change(
        &mut self,
        now: Now,
        pool: &mut OfferPool,
        operation: &Operation,
        out: &mut Out,
    ) {
        let Some(change) = operation.resource_change() else { return };
        match self.convertible(pool, operation, change) {
            Ok(conversion) => {
                let allocated = conversion.allocated_to(&pool.role);
                match operation {
                    // As in Mesos, resized volumes can't be used until the next offer, because
                    // agents may get to reject a resize one day.
                    Operation::Grow(_) | Operation::Shrink(_) => {
                        pool.remaining -= &allocated.consumed;
                        pool.resized += &allocated.converted;
                    }
                    _ => {
                        let converted = pool.remaining.try_convert(&allocated);
                        debug_assert!(converted, "it was looked at before whether all is there");
                    }
                }
                self.convert(now, pool, change, conversion, out);
            }
            Err(error) => {
                let agent = self.agents.get(pool.agent).map(|agent| agent.id.clone());
                let message = format!("Invalid {} operation: {error}", operation.name());
                if let Some(framework) = self.frameworks.all.get_mut(pool.framework) {
                    framework.refusals.note(now.wall, None, &message);
                }
                self.refuse_operation(pool.framework, change.id.clone(), agent, message, out);
            }
        }
    }

    /// Validates the operation.
    fn convertible(
        &self,
        pool: &OfferPool,
        operation: &Operation,
        change: &ResourceChange,
    ) -> Result<Conversion, ChangeError> {
        let resources = change.resources.as_ref();
        let resources = resources.map_err(|error| ChangeError::Invalid(error.clone()))?;
        let framework = self.frameworks.all.get(pool.framework);
        let framework = framework.expect("an offer's framework lives as long as the offer");
        let agent = self.agents.get(pool.agent);
        let agent = agent.expect("an offer's agent lives as long as the offer");
        if let Some(id) = &change.id {
            if !agent.spec.can("AGENT_OPERATION_FEEDBACK") {
                return Err(ChangeError::Feedback);
            }
            if self.operations.get(&framework.id, id).is_some() {
                return Err(ChangeError::Duplicate(id.clone()));
            }
        }
        let all = resources.iter().chain(&change.source);
        let mut given = all.filter_map(|one| one.allocation_role());
        if let Some(given) = given.find(|role| **role != pool.role) {
            let (given, offered) = (given.clone(), pool.role.clone());
            return Err(ChangeError::OtherAllocation { given, offered });
        }
        if !framework.spec.capabilities.shared_resources && !resources.shared().is_empty() {
            return Err(ChangeError::Invalid(
                "shared volumes need the capability SHARED_RESOURCES".to_owned(),
            ));
        }
        let principal = framework.spec.principal.as_deref();
        let context = OperationContext {
            principal,
            is_of_token: framework.has_token,
            role: Some(&pool.role),
            agent: &agent.spec,
            used: &agent.used,
        };
        let conversion = operation.conversion(&resources.unallocated(), &context)?;
        let offered = pool.remaining.unallocated();
        let total = &agent.spec.resources;
        match offered.contains(&conversion.consumed) && total.contains(&conversion.consumed) {
            true => Ok(conversion),
            false => Err(ChangeError::NotThere { wanted: conversion.consumed, offered }),
        }
    }

    /// Applies the conversion, which is already applied to the pool, to the master's state, and
    /// tells the agent.
    fn convert(
        &mut self,
        now: Now,
        pool: &OfferPool,
        change: &ResourceChange,
        conversion: Conversion,
        out: &mut Out,
    ) {
        let (Some(framework), Some(agent)) =
            (self.frameworks.all.get(pool.framework), self.agents.get_mut(pool.agent))
        else {
            return;
        };
        let feedback = change.id.clone().map(|id| (framework.id.clone(), id));
        let converted = Arc::make_mut(&mut agent.spec).resources.try_convert(&conversion);
        debug_assert!(converted, "it was looked at before whether all is there");
        if let Some((framework, id)) = &feedback {
            let status = OperationStatus {
                operation: id.clone(),
                state: OperationState::OperationPending,
                message: String::new(),
                converted: Resources::new(),
                agent: Some(agent.id.clone()),
                uuid: None,
            };
            self.operations.insert(framework, &agent.id, status.into(), change.raw.clone());
        }
        self.allocator.handle(
            now,
            AllocatorInput::Converted {
                framework: pool.framework,
                role: pool.role.clone(),
                agent: pool.agent,
                conversion: conversion.clone(),
            },
        );
        let conversion = Box::new(conversion);
        let raw = change.raw.clone();
        let message = AgentMessage::ApplyOperation { feedback, conversion, raw };
        self.agents.send(pool.agent, message, out);
    }
}
