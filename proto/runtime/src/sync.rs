//! Locks that stay usable after a panic: one request's failure must not stop all others.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// For data that is valid wherever a holder of the lock could panic.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
