//! The devices that a container with an image may open: by an eBPF program on its v2 cgroup, or else by
//! v1's controller, which costs a further cgroup. One without an image may open all but the GPUs of others.

use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;
use std::sync::OnceLock;

use meros_launcher::setup::{DevicePrograms, MountSource, SetupStep};
use meros_proto::root_options::RootOption;

use super::isolator::{Container, Isolator, Plan, c_text};

#[derive(Debug, Default)]
pub(super) struct Devices {
    has_bpf: OnceLock<bool>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Allow,
    Deny,
}

/// `None` matches every number.
struct Rule<'a> {
    is_block: bool,
    major: Option<u32>,
    minor: Option<u32>,
    access: &'a str,
}

impl Isolator for Devices {
    fn prepare(&self, container: &Container<'_>, plan: &mut Plan) -> Result<(), String> {
        if container.image.is_none() {
            let denied = container.spec.gpus.denied.iter();
            let rules = Vec::from_iter(denied.filter_map(|path| Rule::of(path, "rwm").ok()));
            return if rules.is_empty() {
                Ok(())
            } else {
                self.restrict(container, plan, &rules, Verdict::Deny)
            };
        }
        // null, zero, full, random, urandom, tty, ptmx and pseudoterminals.
        let standard = [
            (1, Some(3)),
            (1, Some(5)),
            (1, Some(7)),
            (1, Some(8)),
            (1, Some(9)),
            (5, Some(0)),
            (5, Some(2)),
            (136, None),
        ];
        let mut rules = Vec::from(standard.map(|(major, minor)| Rule {
            is_block: false,
            major: Some(major),
            minor,
            access: "rwm",
        }));
        for (host, inside, access) in &container.request.devices {
            container.user.check(RootOption::Device, container.spec)?;
            rules.push(Rule::of(host, access)?);
            plan.mount(MountSource::Host(c_text(host)?), &c_text(inside)?);
        }
        // Some of a driver's files appear only when a part of it is first used.
        for node in container.spec.gpus.granted.iter().filter(|it| it.on_host().exists()) {
            rules.push(Rule::of(node.on_host(), "rw")?);
            plan.mount(MountSource::Host(c_text(node.on_host())?), &c_text(&node.path)?);
        }
        self.restrict(container, plan, &rules, Verdict::Allow)
    }
}

impl Devices {
    /// Devices that match no rule get the other verdict.
    fn restrict(
        &self,
        container: &Container<'_>,
        plan: &mut Plan,
        rules: &[Rule<'_>],
        verdict: Verdict,
    ) -> Result<(), String> {
        let id = container.spec.container.as_str();
        let (unified, program) = (container.cgroups.unified(id), program(rules, verdict));
        let has_bpf = || *self.has_bpf.get_or_init(|| DevicePrograms::can_load(&program));
        if container.cgroups.version("devices").is_some() && !(unified.is_some() && has_bpf()) {
            let (others, file) = match verdict {
                Verdict::Allow => (Some(("devices.deny", "a".to_owned())), "devices.allow"),
                Verdict::Deny => (None, "devices.deny"),
            };
            let settings =
                others.into_iter().chain(rules.iter().map(|rule| (file, rule.text()))).collect();
            container.cgroups.limit(&mut plan.cgroups, id, "devices", settings)?;
        } else if let Some(cgroup) = unified {
            plan.setup.steps.push(SetupStep::RestrictDevices { cgroup: c_text(cgroup)?, program });
        }
        Ok(())
    }
}

impl<'a> Rule<'a> {
    fn of(path: &Path, access: &'a str) -> Result<Self, String> {
        let found = path.metadata().ok().filter(|it| it.rdev() != 0);
        let found = found.ok_or_else(|| format!("{path:?} is not a device"))?;
        if !(1..=3).contains(&access.len()) || access.contains(|it| !"rwm".contains(it)) {
            return Err(format!("the access {access:?} isn't made of r, w and m"));
        }
        let (major, minor) = (rustix::fs::major(found.rdev()), rustix::fs::minor(found.rdev()));
        Ok(Self {
            is_block: found.file_type().is_block_device(),
            major: Some(major),
            minor: Some(minor),
            access,
        })
    }

    fn text(&self) -> String {
        let number = |it: Option<u32>| it.map_or("*".to_owned(), |it| it.to_string());
        format!(
            "{} {}:{} {}",
            if self.is_block { 'b' } else { 'c' },
            number(self.major),
            number(self.minor),
            self.access
        )
    }
}

/// Register 1 points to three words: access and type as bits, major and minor.
fn program(rules: &[Rule<'_>], verdict: Verdict) -> Vec<u64> {
    const LOAD_WORD: u64 = 0x61;
    const SKIP_IF_ANY_BIT: u64 = 0x45;
    const SKIP_UNLESS_EQUAL: u64 = 0x55;
    const SET: u64 = 0xb7;
    const EXIT: u64 = 0x95;
    let instruction = |code: u64, register: u64, offset: usize, value: u32| {
        code | register << 8 | (offset as u64) << 16 | u64::from(value) << 32
    };
    let load = |register: u64, offset| instruction(LOAD_WORD, register | 1 << 4, offset, 0);
    let mut program = vec![load(2, 0), load(3, 4), load(4, 8)];
    for rule in rules {
        let denied: u32 = [('m', 1), ('r', 2), ('w', 4)]
            .iter()
            .filter(|it| !rule.access.contains(it.0))
            .map(|it| it.1)
            .sum();
        let other_type = if rule.is_block { 2 } else { 1 };
        let tests = [
            (SKIP_IF_ANY_BIT, 2, Some(denied << 16 | other_type)),
            (SKIP_UNLESS_EQUAL, 3, rule.major),
            (SKIP_UNLESS_EQUAL, 4, rule.minor),
        ];
        let mut block = vec![instruction(SET, 0, 0, u32::from(verdict == Verdict::Allow)), EXIT];
        for (code, register, value) in tests {
            block.splice(..0, value.map(|value| instruction(code, register, block.len(), value)));
        }
        program.extend(block);
    }
    program.extend([instruction(SET, 0, 0, u32::from(verdict == Verdict::Deny)), EXIT]);
    program
}
