//! The order in which a project's apps and jobs start.
//!
//! Marathon orders the apps of one deployment, and knows nothing of jobs. So apps are deployed together if they
//! come after the same jobs and before the same jobs. A project without jobs is one deployment, and a job never
//! waits for an app that it doesn't depend on, which may in turn be waiting for the job's work.

use std::collections::{BTreeMap, BTreeSet};

/// What can begin once other steps have ended.
#[derive(Debug, PartialEq, Eq)]
pub struct Step {
    pub work: Work,
    /// Places in the list of steps.
    pub after: BTreeSet<usize>,
}

/// By places in [`crate::Stack::apps`] and [`crate::Stack::jobs`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Work {
    Apps(Vec<usize>),
    Job(usize),
}

/// `needs` has for each service the places of those that it depends on. The first `apps` are apps, the rest jobs.
///
/// # Errors
/// The services that are in a cycle, or wait for one.
pub(crate) fn steps(needs: &[BTreeSet<usize>], apps: usize) -> Result<Vec<Step>, Vec<usize>> {
    let sorted = sorted(needs)?;
    // The jobs before and after each service.
    let mut earlier = vec![BTreeSet::new(); needs.len()];
    let mut later = earlier.clone();
    let with = |jobs: &BTreeSet<usize>, service: usize| {
        Vec::from_iter(jobs.iter().copied().chain((service >= apps).then_some(service)))
    };
    for &service in &sorted {
        for &need in &needs[service] {
            let more = with(&earlier[need], need);
            earlier[service].extend(more);
        }
    }
    for &service in sorted.iter().rev() {
        let more = with(&later[service], service);
        needs[service].iter().for_each(|&need| later[need].extend(&more));
    }

    let (mut steps, mut by_jobs, mut step_of) = (Vec::new(), BTreeMap::new(), Vec::new());
    for (service, jobs) in earlier.iter().zip(&later).enumerate() {
        let (at, work) = match service.checked_sub(apps) {
            Some(job) => (steps.len(), Work::Job(job)),
            None => (*by_jobs.entry(jobs).or_insert(steps.len()), Work::Apps(Vec::new())),
        };
        if at == steps.len() {
            steps.push(Step { work, after: BTreeSet::new() });
        }
        if let Work::Apps(members) = &mut steps[at].work {
            members.push(service);
        }
        step_of.push(at);
    }
    for (needs, &at) in needs.iter().zip(&step_of) {
        steps[at].after.extend(needs.iter().map(|&need| step_of[need]).filter(|it| *it != at));
    }
    Ok(steps)
}

/// Each service after those that it needs.
fn sorted(needs: &[BTreeSet<usize>]) -> Result<Vec<usize>, Vec<usize>> {
    let (mut open, mut sorted) = (Vec::from_iter(0..needs.len()), Vec::new());
    let mut is_done = vec![false; needs.len()];
    while !open.is_empty() {
        let is_ready = |service: &mut usize| needs[*service].iter().all(|&need| is_done[need]);
        let ready = Vec::from_iter(open.extract_if(.., is_ready));
        if ready.is_empty() {
            return Err(open);
        }
        ready.iter().for_each(|&service| is_done[service] = true);
        sorted.extend(ready);
    }
    Ok(sorted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn apps_are_deployed_together_unless_a_job_separates_them() {
        // The apps db, cache, web and proxy, and a migration between db and web.
        let needs = [vec![], vec![], vec![1, 4], vec![2], vec![0]].map(BTreeSet::from_iter);
        let step = |work, after: &[usize]| Step { work, after: after.iter().copied().collect() };
        let wanted = vec![
            step(Work::Apps(vec![0]), &[]),
            step(Work::Apps(vec![1]), &[]),
            step(Work::Apps(vec![2, 3]), &[1, 3]),
            step(Work::Job(0), &[0]),
        ];
        assert_eq!(steps(&needs, 4), Ok(wanted));
        assert_eq!(steps(&needs, 5), Ok(vec![step(Work::Apps(vec![0, 1, 2, 3, 4]), &[])]));
    }
}
