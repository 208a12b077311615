//! Chooses the tasks to end when memory is short: on a host, or in a namespace's quota.

/// A task that holds more memory than it has requested. No other task is ended for memory.
#[derive(Debug, Clone, PartialEq)]
pub struct Burst<T> {
    /// Identifies the task for the caller.
    pub task: T,
    /// How far the task is above its request.
    pub mib: f64,
    /// How far its namespace is above its quota; 0 if it isn't.
    pub namespace_excess_mib: f64,
    /// That of its priority class.
    pub priority: i32,
    /// Whether it can write to a volume.
    pub has_volumes: bool,
}

/// The tasks whose end frees `needed_mib`, or all if that isn't enough.
///
/// The namespace that is furthest above its quota comes first, then the lowest priority. Among those, tasks with
/// volumes come last, because a database without a request is always far above it. Then the largest comes first.
pub fn memory_victims<T>(mut bursts: Vec<Burst<T>>, mut needed_mib: f64) -> Vec<Burst<T>> {
    bursts.sort_by(|a, b| {
        (b.namespace_excess_mib.total_cmp(&a.namespace_excess_mib))
            .then((a.priority, a.has_volumes).cmp(&(b.priority, b.has_volumes)))
            .then(b.mib.total_cmp(&a.mib))
    });
    let is_needed = |burst: &Burst<T>| {
        let is_needed = needed_mib > 0.0;
        needed_mib -= burst.mib;
        is_needed
    };
    bursts.into_iter().take_while(is_needed).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_quota_decides_then_the_priority_then_volumes_then_the_size() {
        let all = [
            ("database", 900.0, 0.0, 0, true),
            ("small", 10.0, 0.0, 0, false),
            ("large", 50.0, 0.0, 0, false),
            ("important", 500.0, 0.0, 9, false),
            ("batch", 20.0, 0.0, -1, true),
            ("above", 30.0, 5.0, 0, false),
            ("far above", 40.0, 99.0, 9, true),
        ];
        let all = all.map(|(task, mib, namespace_excess_mib, priority, has_volumes)| Burst {
            task,
            mib,
            namespace_excess_mib,
            priority,
            has_volumes,
        });
        let order = ["far above", "above", "batch", "large", "small", "database", "important"];
        for (needed, count) in
            [(0.0, 0), (1.0, 1), (40.0, 1), (41.0, 2), (150.0, 5), (151.0, 6), (9999.0, 7)]
        {
            let victims = memory_victims(all.to_vec(), needed).into_iter().map(|it| it.task);
            assert_eq!(Vec::from_iter(victims), order[..count], "{needed}");
        }
    }
}
