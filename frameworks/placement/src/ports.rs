//! Host ports for a launch: exactly the wanted ones, or any. All or nothing.

use meros_proto::resources::{Name, Ranges, Resource, Resources, Value};
use rand::RngExt;
use rand::rngs::StdRng;

use super::resources::reserved_first;

/// The agent's port that a port of an app needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum HostPort {
    /// Nothing.
    None,
    /// Any port.
    Any,
    /// This port.
    Fixed(u16),
}

impl HostPort {
    /// The port `number`, or any for 0.
    pub fn numbered(number: u16) -> Self {
        if number == 0 { Self::Any } else { Self::Fixed(number) }
    }
}

/// Takes the host ports of one instance. `None` when they are not all to be had.
///
/// Those that needn't be certain ones are chosen at random, so that a port that was just given back
/// isn't the next one given out. Two ports of the app may want the same one, for TCP and for UDP.
pub(super) fn take(
    usable: &Resources,
    wanted: &[HostPort],
    rng: &mut StdRng,
) -> Option<(Resources, Vec<u16>)> {
    let fixed = |host_port| match host_port {
        HostPort::None => None,
        HostPort::Any => Some(None),
        HostPort::Fixed(port) => Some(Some(u64::from(port))),
    };
    let wanted: Vec<Option<u64>> = wanted.iter().copied().filter_map(fixed).collect();
    let mut free: Vec<(&Resource, Ranges)> = reserved_first(usable, &Name::Ports)
        .filter_map(|resource| Some((resource, resource.as_ranges()?.clone())))
        .collect();
    let mut taken = Resources::new();
    let mut ports = vec![0; wanted.len()];
    // The fixed ones first, or a random choice might take one of them.
    let (fixed, any): (Vec<_>, Vec<_>) = (0..wanted.len()).partition(|at| wanted[*at].is_some());
    for at in fixed.into_iter().chain(any) {
        let (port, from) = match wanted[at] {
            Some(port) if wanted[..at].contains(&Some(port)) => {
                ports[at] = u16::try_from(port).ok()?;
                continue;
            }
            Some(port) => (port, free.iter().position(|(_, ranges)| ranges.has(port))?),
            None => choose(&free, rng)?,
        };
        let (resource, ranges) = &mut free[from];
        let one = Ranges::from_iter([port]);
        *ranges -= &one;
        taken.add(resource.clone().with_value(Value::Ranges(one)));
        ports[at] = u16::try_from(port).ok()?;
    }
    Some((taken, ports))
}

/// Chooses a random port of the first resource that has any.
fn choose(free: &[(&Resource, Ranges)], rng: &mut StdRng) -> Option<(u64, usize)> {
    let (from, (_, ranges)) =
        free.iter().enumerate().find(|(_, (_, ranges))| !ranges.is_empty())?;
    let ranges = ranges.unsought_ports(1);
    let mut nth = rng.random_range(0..ranges.len());
    for range in ranges.iter() {
        let length = (range.end() - range.begin()).saturating_add(1);
        if nth < length {
            return Some((range.begin() + nth, from));
        }
        nth -= length;
    }
    None
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use meros_proto::resources::Role;
    use rand::SeedableRng;

    use super::*;

    fn ports_of(free: &str, wanted: &[u16], require: bool) -> Option<Vec<u16>> {
        let port = |port: &u16| if require { HostPort::numbered(*port) } else { HostPort::Any };
        let wanted: Vec<_> = wanted.iter().map(port).collect();
        let free = Resources::parse(free, &Role::star()).unwrap();
        let (taken, ports) = take(&free, &wanted, &mut StdRng::seed_from_u64(7))?;
        assert!(free.contains(&taken));
        assert_eq!(taken.ports().len(), ports.iter().collect::<BTreeSet<_>>().len() as u64);
        Some(ports)
    }

    #[test]
    fn mappings_take_fixed_any_or_no_ports_and_the_same_one_once() {
        let free = Resources::parse("ports:[53-53,31000-31000]", &Role::star()).unwrap();
        let mut rng = StdRng::seed_from_u64(7);
        for (wanted, ports) in [
            (&[Some(0), None, Some(53)][..], Some(vec![31_000, 53])),
            (&[Some(53), Some(53)], Some(vec![53, 53])),
            (&[None, None], Some(vec![])),
            (&[Some(54)], None),
            (&[Some(0), Some(0), Some(0)], None),
        ] {
            let mappings: Vec<_> =
                wanted.iter().map(|port| port.map_or(HostPort::None, HostPort::numbered)).collect();
            let taken = take(&free, &mappings, &mut rng);
            assert_eq!(taken.map(|(_, ports)| ports), ports, "{wanted:?}");
        }
    }

    #[test]
    fn required_ports_are_taken_exactly_or_not_at_all() {
        let free = "ports:[31000-31005,8080-8080]";
        for (wanted, ports) in [
            (vec![], Some(vec![])),
            (vec![8080], Some(vec![8080])),
            (vec![31002, 8080], Some(vec![31002, 8080])),
            (vec![8081], None),
            (vec![8080, 8080], Some(vec![8080, 8080])),
        ] {
            assert_eq!(ports_of(free, &wanted, true), ports, "{wanted:?}");
        }
    }

    #[test]
    fn other_ports_are_any_that_are_free_and_all_different() {
        let free = "ports:[31000-31003];ports(web):[8080-8080]";
        let ports = ports_of(free, &[10_000, 10_001, 10_002, 10_003, 10_004], false).unwrap();
        assert_eq!(
            ports.iter().copied().collect::<BTreeSet<_>>(),
            BTreeSet::from([8080, 31000, 31001, 31002, 31003])
        );
        assert_eq!(ports[0], 8080, "what is reserved goes first");
        assert_eq!(ports_of("ports:[1-2]", &[0, 0, 0], false), None);
        assert_eq!(ports_of("", &[0], false), None);
    }

    #[test]
    fn low_ports_are_given_out_last() {
        let ports = ports_of("ports:[80-80,8000-8079,31000-31001]", &[0, 0, 0], false).unwrap();
        assert!(ports[0] >= 31_000 && ports[1] >= 31_000 && ports[2] < 10_000, "{ports:?}");
    }

    #[test]
    fn a_random_port_never_takes_a_required_one() {
        for _ in 0..20 {
            let ports = ports_of("ports:[31000-31001]", &[0, 31001], true).unwrap();
            assert_eq!(ports, [31000, 31001]);
        }
    }
}
