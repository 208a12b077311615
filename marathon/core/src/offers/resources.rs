//! What of an offer a launch would take.

use std::collections::BTreeSet;

use meros_placement::{ResourceNeeds, Shortage, TakenResources};
use meros_proto::resources::{Name, Resources};
use rand::rngs::StdRng;

use super::explain::NoMatch;
use crate::apps::RunSpec;
use crate::config::AcceptedRoles;

/// What an instance of `spec` needs. Launches with equal needs are compared with an offer once.
pub(crate) fn needs(spec: &RunSpec, default: AcceptedRoles) -> ResourceNeeds {
    ResourceNeeds {
        scalars: spec.scalars(),
        ports: spec.port_requests().map(|port| port.host_port).collect(),
        roles: accepted_roles(spec, default).into_iter().map(str::to_owned).collect(),
    }
}

/// Takes what one instance of `spec` needs out of `free`; or says all that is missing, in order.
pub(crate) fn take(
    free: &Resources,
    spec: &RunSpec,
    default: AcceptedRoles,
    rng: &mut StdRng,
) -> Result<TakenResources, Vec<NoMatch>> {
    take_needs(free, &needs(spec, default), rng)
}

/// The same for needs that are known.
pub(crate) fn take_needs(
    free: &Resources,
    needs: &ResourceNeeds,
    rng: &mut StdRng,
) -> Result<TakenResources, Vec<NoMatch>> {
    needs.take(free, rng).map_err(reasons)
}

pub(super) fn reasons(missing: Vec<Shortage>) -> Vec<NoMatch> {
    let reason = |shortage| match shortage {
        Shortage::Role => NoMatch::UnfulfilledRole,
        Shortage::Resource(Name::Cpus) => NoMatch::InsufficientCpus,
        Shortage::Resource(Name::Mem) => NoMatch::InsufficientMemory,
        Shortage::Resource(Name::Disk) => NoMatch::InsufficientDisk,
        Shortage::Resource(Name::Ports) => NoMatch::InsufficientPorts,
        Shortage::Resource(_) => NoMatch::InsufficientGpus,
    };
    missing.into_iter().map(reason).collect()
}

/// The roles whose resources an app takes.
fn accepted_roles(spec: &RunSpec, default: AcceptedRoles) -> BTreeSet<&str> {
    match (&spec.accepted_resource_roles, default) {
        // It reserves them itself.
        _ if spec.is_resident() => BTreeSet::from(["*"]),
        (Some(roles), _) => roles.iter().map(String::as_str).collect(),
        (None, AcceptedRoles::Any) => BTreeSet::from(["*", &spec.role]),
        (None, AcceptedRoles::Unreserved) => BTreeSet::from(["*"]),
        (None, AcceptedRoles::Reserved) => BTreeSet::from([&*spec.role]),
    }
}

#[cfg(test)]
mod tests {
    use meros_proto::resources::Role;
    use rand::SeedableRng;

    use super::*;
    use crate::apps::tests::app;

    fn parse(text: &str) -> Resources {
        Resources::parse(text, &Role::star()).unwrap()
    }

    /// An app without ports that wants half a CPU and 64 MiB, in the role `web`.
    fn spec() -> RunSpec {
        let mut spec = app("/a", 1);
        spec.ports.clear();
        spec.role = "web".into();
        spec
    }

    #[track_caller]
    fn check(free: &str, spec: &RunSpec, expected: Result<&str, &[NoMatch]>) {
        let mut rng = StdRng::seed_from_u64(1);
        let taken = take(&parse(free), spec, AcceptedRoles::Any, &mut rng);
        let taken = taken.map(|taken| taken.resources);
        assert_eq!(taken, expected.map(parse).map_err(<[_]>::to_vec), "{free}");
    }

    #[test]
    fn a_launch_takes_reserved_resources_first_and_the_rest_of_the_others() {
        let spec = spec();
        check("cpus:4;mem:64", &spec, Ok("cpus:0.5;mem:64"));
        check("cpus:4;cpus(web):0.2;mem:99", &spec, Ok("cpus:0.3;cpus(web):0.2;mem:64"));
        check("cpus(web):4;mem(web):64", &spec, Ok("cpus(web):0.5;mem(web):64"));
    }

    #[test]
    fn all_that_is_missing_is_told() {
        let mut spec = spec();
        check("cpus:0.4;mem:64", &spec, Err(&[NoMatch::InsufficientCpus]));
        check("", &spec, Err(&[NoMatch::InsufficientCpus, NoMatch::InsufficientMemory]));
        spec.disk = 1.0;
        spec.gpus = 1;
        let rest = [NoMatch::InsufficientDisk, NoMatch::InsufficientGpus];
        check("cpus:1;mem:64", &spec, Err(&rest));
    }

    #[test]
    fn only_accepted_roles_count_and_the_others_are_told_apart() {
        let mut spec = spec();
        let role = [NoMatch::UnfulfilledRole, NoMatch::InsufficientCpus];
        check("cpus(db):1;mem:64", &spec, Err(&role));
        spec.accepted_resource_roles = Some(["web".into()].into());
        check("cpus:1;mem(web):64", &spec, Err(&role));
        check("cpus(web):1;mem(web):64", &spec, Ok("cpus(web):0.5;mem(web):64"));
    }

    #[test]
    fn an_amount_beyond_all_bounds_fits_nowhere() {
        let mut spec = spec();
        spec.mem = f64::INFINITY;
        check("cpus:1;mem:64", &spec, Err(&[NoMatch::InsufficientMemory]));
    }
}
