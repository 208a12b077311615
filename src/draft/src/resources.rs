//! Reservations and limits of CPUs and memory.

use crate::Draft;

/// CPUs that an instance reserves unless it names any.
pub const CPUS: f64 = 0.1;
/// The same for memory.
pub const MEMORY_MIB: f64 = 128.0;

/// The most that an instance may use.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Limit {
    /// What the agent gives a task that names no limit: its reservation of memory, and usually any idle CPU.
    Default,
    Unlimited,
    At(f64),
}

impl Limit {
    /// As Docker reads a limit: 0 means none.
    pub fn of(amount: f64) -> Self {
        if amount > 0.0 { Self::At(amount) } else { Self::Unlimited }
    }

    /// The app's limit of `field`, which is `cpus` or `mem`.
    pub fn read(draft: &Draft, field: &str) -> Self {
        match draft.resource_limits.get(field) {
            None => Self::Default,
            Some(limit) => limit.as_f64().map_or(Self::Unlimited, Self::At),
        }
    }
}

/// Sets the reservation and the limit of `field`, which is `cpus` or `mem`.
///
/// # Errors
/// The reservation is greater than the limit.
pub fn set(
    draft: &mut Draft,
    field: &'static str,
    reservation: f64,
    limit: Limit,
    option: &str,
) -> Result<(), String> {
    if matches!(limit, Limit::At(most) if most < reservation) {
        return Err("the reservation is greater than the limit".to_owned());
    }
    let app = draft.edit(option);
    let amount = if field == "cpus" { &mut app.cpus } else { &mut app.mem };
    amount.set(reservation);
    if limit == Limit::read(draft, field) {
        return Ok(());
    }
    let limits = &mut draft.edit(option).resource_limits;
    match limit {
        Limit::At(most) => limits.insert(field.to_owned(), most.into()),
        Limit::Unlimited => limits.insert(field.to_owned(), "unlimited".into()),
        Limit::Default => limits.remove(field),
    };
    Ok(())
}
