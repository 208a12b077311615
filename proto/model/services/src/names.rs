//! The rules that turn names of tasks, frameworks and virtual addresses into DNS names.
//!
//! Full names are in lower case and end with a dot.

/// The zone with the names of mesos-dns. Agents may serve it under another name.
pub const MESOS_ZONE: &str = "mesos.";
/// The zone with the names of DC/OS.
pub const DCOS_ZONE: &str = "thisdcos.directory.";
/// The zone of services: ready tasks, or the virtual address in front of them.
pub const SERVICE_ZONE: &str = "meros.internal.";

const LABEL_MAX: usize = 63;
const NAME_MAX: usize = 254;

/// One label by the rule of mesos-dns: separators become dashes, and other signs are dropped.
pub fn label(text: &str) -> String {
    let kept = text.chars().filter_map(|sign| match sign {
        '-' | '.' | '_' => Some('-'),
        _ => sign.is_ascii_alphanumeric().then(|| sign.to_ascii_lowercase()),
    });
    let all: String = kept.skip_while(|sign| *sign == '-').collect();
    let (head, rest) = all.split_at(all.len().min(LABEL_MAX));
    // Dashes at the cut make room for what follows it.
    let (head, rest) = (head.trim_end_matches('-'), rest.trim_start_matches('-'));
    head.chars().chain(rest.chars()).take(LABEL_MAX).collect()
}

/// Applies [`label`] to each part between dots.
pub fn labels(text: &str) -> String {
    join(text.split('.').map(label))
}

/// `/shop/my_db` becomes `my_db.shop`. Unlike [`labels`] it keeps underscores, as Docker does.
pub fn of_path(path: &str) -> String {
    let parts = path.rsplit('/').flat_map(|segment| segment.split('.'));
    join(parts.map(|part| {
        let kept = part.chars().filter(|sign| is_allowed(sign.to_ascii_lowercase()));
        kept.take(LABEL_MAX).collect::<String>().to_ascii_lowercase()
    }))
}

/// The full name of a service, from a discovery name or the host of a virtual address.
pub fn service(name: &str, framework: &str) -> String {
    format!("{}.{}.{SERVICE_ZONE}", of_path(name), labels(framework))
}

/// The name of one instance of an ordered app: `db.shop` becomes `db-2.shop`.
pub fn numbered(name: &str, number: u32) -> String {
    let (first, rest) = name.split_at(name.find('.').unwrap_or(name.len()));
    format!("{first}-{number}{rest}")
}

/// The domains in which a task looks up short names: those of `groups` or else its own group's, and
/// then its framework's.
pub fn search_domains(name: &str, groups: &[String], framework: &str) -> Vec<String> {
    let mut all = Vec::from_iter(groups.iter().map(|group| service(group, framework)));
    if all.is_empty() {
        all.extend(service(name, framework).split_once('.').map(|(_, group)| group.to_owned()));
    }
    all.push(format!("{}.{SERVICE_ZONE}", labels(framework)));
    all.dedup();
    all.iter().map(|it| it.trim_end_matches('.').to_owned()).filter(|it| is_valid(it)).collect()
}

/// Whether a query can contain this name. The final dot is optional.
pub fn is_valid(name: &str) -> bool {
    let is_label = |it: &str| (1..=LABEL_MAX).contains(&it.len()) && it.chars().all(is_allowed);
    let name = name.strip_suffix('.').unwrap_or(name);
    name.len() < NAME_MAX && name.split('.').all(is_label)
}

/// Whether a full name has others below it by its form alone: a zone, a framework in the zone of services or
/// of agents, or the protocol of SRV records.
pub fn is_structural(name: &str) -> bool {
    let (first, rest) = name.split_once('.').unwrap_or_default();
    [MESOS_ZONE, DCOS_ZONE, SERVICE_ZONE].contains(&name)
        || [SERVICE_ZONE, "slave.mesos."].contains(&rest)
        || ["_tcp", "_udp"].contains(&first) && below(rest, MESOS_ZONE).is_some()
}

/// The name of one task, as in `web-xk3f9-s1`. A long name is cut so that the label stays valid.
pub(crate) fn canonical(name: &str, task: &str, agent: &str) -> String {
    const Z_BASE_32: &[u8; 32] = b"ybndrfg8ejkmcpqxot1uwisza345h769";
    let bits = digest(task);
    let hash = (1..=5).map(|nth| char::from(Z_BASE_32[(bits >> (64 - 5 * nth)) as usize % 32]));
    let tail = label(agent.rsplit('-').next().unwrap_or_default());
    let suffix = format!("-{}-{tail}", String::from_iter(hash));
    let last_label = name.rfind('.').map_or(0, |dot| dot + 1);
    let end = name.len().min(last_label + LABEL_MAX.saturating_sub(suffix.len()));
    format!("{}{suffix}", name.get(..end).unwrap_or(name))
}

/// The first 64 bits of SHA-1: a hash that is the same on all hosts and in all releases.
pub fn digest(text: &str) -> u64 {
    let digest = sha1_smol::Sha1::from(text).digest().bytes();
    digest[..8].iter().fold(0, |bits, byte| bits << 8 | u64::from(*byte))
}

fn is_allowed(sign: char) -> bool {
    matches!(sign, 'a'..='z' | '0'..='9' | '-' | '_')
}

fn join(parts: impl Iterator<Item = String>) -> String {
    Vec::from_iter(parts.filter(|part| !part.is_empty())).join(".")
}

/// The labels of a name before a zone, with their last dot; `None` if it isn't in the zone.
pub fn below<'a>(name: &'a str, zone: &str) -> Option<&'a str> {
    name.strip_suffix(zone).filter(|rest| rest.is_empty() || rest.ends_with('.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_follows_the_rule_of_mesos_dns() {
        let a = |count| "a".repeat(count);
        for (text, expected) in [
            ("Web.DB_shop".to_owned(), "web-db-shop".to_owned()),
            ("--a b/ü-".to_owned(), "ab".to_owned()),
            (a(70), a(63)),
            (format!("{}---bcde", a(61)), format!("{}bc", a(61))),
            ("...".to_owned(), String::new()),
        ] {
            assert_eq!(label(&text), expected, "{text}");
        }
        assert_eq!(labels("Marathon..my_prod"), "marathon.my-prod");
    }

    #[test]
    fn a_path_and_its_discovery_name_are_one_service() {
        for name in ["/shop/My_DB", "shop/my_db", "my_db.shop"] {
            assert_eq!(service(name, "marathon"), "my_db.shop.marathon.meros.internal.");
        }
    }

    #[test]
    fn short_names_are_looked_up_in_the_group_first() {
        let root = "marathon.meros.internal";
        assert_eq!(
            search_domains("web.eu.shop", &[], "marathon"),
            [&*format!("eu.shop.{root}"), root]
        );
        assert_eq!(search_domains("web", &[], "marathon"), [root]);
        let given = search_domains("web.shop", &["/a_b".into()], "marathon");
        assert_eq!(given, [&*format!("a_b.{root}"), root]);
        assert!(search_domains("web", &[], "?").is_empty());
    }

    #[test]
    fn the_name_of_one_task_fits_into_a_label() {
        let long = canonical(&format!("db.{}", "a".repeat(63)), "task", "cluster-S12");
        assert!(is_valid(&long) && long.starts_with("db.aaa") && long.ends_with("-s12"), "{long}");
    }
}
