//! Compiles rules into classic BPF: a binary search over ranges of system calls with the same rules.
//!
//! The kernel translates the filter at every start, so its length matters.

use meros_launcher::setup::Instruction;
use serde::Deserialize;

pub(super) const IS_SUPPORTED: bool = cfg!(any(target_arch = "x86_64", target_arch = "aarch64"));
pub(super) const ALLOW: u32 = libc::SECCOMP_RET_ALLOW;

const LOAD: u16 = 0x20;
const AND: u16 = 0x54;
const JUMP: u16 = 0x05;
const IF_EQUAL: u16 = 0x15;
const IF_ABOVE: u16 = 0x25;
const IF_AT_LEAST: u16 = 0x35;
const RETURN: u16 = 0x06;
/// Offsets in `struct seccomp_data`.
const NUMBER: u32 = 0;
const ARCHITECTURE: u32 = 4;
const ARGUMENTS: u32 = 16;
const NUMBERS: u32 = 1024;
const INSTRUCTIONS_MAX: usize = 4096;

/// An action that applies if all conditions hold.
pub(super) type Rule = (Vec<Condition>, u32);
type NameOfNumber = fn(usize) -> Option<&'static str>;

#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Condition {
    pub(super) index: u8,
    pub(super) op: Comparison,
    pub(super) value: u64,
    #[serde(default)]
    pub(super) value_two: u64,
}

#[derive(Debug, Clone, Copy, Deserialize)]
pub(super) enum Comparison {
    #[serde(rename = "SCMP_CMP_EQ")]
    Equal,
    #[serde(rename = "SCMP_CMP_NE")]
    Unequal,
    #[serde(rename = "SCMP_CMP_LT")]
    Below,
    #[serde(rename = "SCMP_CMP_LE")]
    AtMost,
    #[serde(rename = "SCMP_CMP_GT")]
    Above,
    #[serde(rename = "SCMP_CMP_GE")]
    AtLeast,
    /// The argument's bits in `value` equal `value_two`.
    #[serde(rename = "SCMP_CMP_MASKED_EQ")]
    Masked,
}

pub(super) fn fail_with(errno: i32) -> u32 {
    libc::SECCOMP_RET_ERRNO | errno.cast_unsigned()
}

/// `rules` gets a call's name and number; its first rule that matches decides.
///
/// The filter kills a process of any other architecture than those listed here, and so every 32-bit
/// program on arm64.
pub(super) fn compile(
    default: u32,
    rules: impl Fn(&str, u32) -> Vec<Rule>,
) -> Result<Vec<Instruction>, String> {
    let native: NameOfNumber = |number| syscalls::Sysno::new(number).map(|it| it.name());
    let architectures: &[(u32, NameOfNumber)] = match std::env::consts::ARCH {
        "x86_64" => &[
            (0xc000_003e, native),
            (0x4000_0003, |it| syscalls::x86::Sysno::new(it).map(|it| it.name())),
        ],
        "aarch64" => &[(0xc000_00b7, native)],
        other => return Err(format!("seccomp is not supported on {other}")),
    };
    let mut filter = vec![statement(LOAD, ARCHITECTURE)];
    for (architecture, name_of) in architectures {
        let name_of =
            |number| name_of(number).map(|it| if it == "fstatat" { "newfstatat" } else { it });
        let rules =
            |number| name_of(number as usize).map_or_else(Vec::new, |name| rules(name, number));
        let search = search(&ranges(default, (0..NUMBERS).map(rules).collect()));
        filter.extend([
            branch(IF_EQUAL, *architecture, 1, 0),
            statement(JUMP, search.len() as u32 + 1),
            statement(LOAD, NUMBER),
        ]);
        filter.extend(search);
    }
    filter.push(statement(RETURN, libc::SECCOMP_RET_KILL_PROCESS));
    if filter.len() > INSTRUCTIONS_MAX {
        Err("it has too many rules".to_owned())
    } else {
        Ok(filter)
    }
}

/// The first number of each range, and its code.
fn ranges(default: u32, mut rules: Vec<Vec<Rule>>) -> Vec<(u32, Vec<Instruction>)> {
    // Calls that are newer than the profile look unimplemented, so that C libraries fall back to older ones.
    if default & libc::SECCOMP_RET_ACTION_FULL == libc::SECCOMP_RET_ERRNO {
        rules.truncate(rules.iter().rposition(|it| !it.is_empty()).map_or(0, |last| last + 1));
    }
    rules.push(vec![(Vec::new(), fail_with(libc::ENOSYS))]);
    let mut ranges: Vec<_> = (0..).zip(rules.iter().map(|rules| decide(rules, default))).collect();
    ranges.dedup_by(|next, previous| next.1 == previous.1);
    ranges
}

/// Ranges with the same code share it, as far as a branch reaches.
fn search(ranges: &[(u32, Vec<Instruction>)]) -> Vec<Instruction> {
    let (mut codes, mut leaves) = (Vec::<(&[Instruction], usize)>::new(), Vec::new());
    let mut end = ranges.len() - 1;
    for (first, code) in ranges {
        let at = codes.iter().find(|(known, _)| known == code).map_or(end, |(_, at)| *at);
        if at == end {
            codes.push((code, at));
            end += code.len();
        }
        leaves.push((*first, at));
    }
    if leaves.iter().all(|(_, at)| *at <= u8::MAX.into()) {
        let mut filter = Vec::new();
        add_branches(&mut filter, &leaves);
        filter.extend(codes.into_iter().flat_map(|(code, _)| code));
        return filter;
    }
    let (low, high) = ranges.split_at(ranges.len() / 2);
    let (pivot, low) = (high[0].0, search(low));
    let test = vec![branch(IF_AT_LEAST, pivot, 0, 1), statement(JUMP, low.len() as u32)];
    [test, low, search(high)].concat()
}

/// Adds one branch less than there are `leaves`: first numbers, with the positions of their code.
fn add_branches(filter: &mut Vec<Instruction>, leaves: &[(u32, usize)]) {
    if leaves.len() == 1 {
        return;
    }
    let ((low, high), next) = (leaves.split_at(leaves.len() / 2), filter.len() + 1);
    let skip = |half: &[(u32, usize)], branches_before| match half {
        [(_, code)] => (code - next) as u8,
        _ => branches_before as u8,
    };
    filter.push(branch(IF_AT_LEAST, high[0].0, skip(high, low.len() - 1), skip(low, 0)));
    add_branches(filter, low);
    add_branches(filter, high);
}

fn decide(rules: &[Rule], default: u32) -> Vec<Instruction> {
    let mut code = Vec::new();
    for (conditions, action) in rules {
        let guard = |rest: Vec<_>, condition| [compare(condition, rest.len() as u8), rest].concat();
        code.extend(conditions.iter().fold(vec![statement(RETURN, *action)], guard));
        if conditions.is_empty() {
            return code;
        }
    }
    code.push(statement(RETURN, default));
    code
}

/// Skips `rest` instructions unless the condition holds. Arguments have 64 bits, and registers 32.
fn compare(condition: &Condition, rest: u8) -> Vec<Instruction> {
    let offset = ARGUMENTS + 8 * u32::from(condition.index);
    let (load_low, load_high) = (statement(LOAD, offset), statement(LOAD, offset + 4));
    let (low, high) = (condition.value as u32, (condition.value >> 32) as u32);
    let (test, yes, no) = match condition.op {
        Comparison::Equal => (IF_EQUAL, 0, rest),
        Comparison::Unequal => (IF_EQUAL, rest, 0),
        Comparison::Above => (IF_ABOVE, 0, rest),
        Comparison::AtMost => (IF_ABOVE, rest, 0),
        Comparison::AtLeast => (IF_AT_LEAST, 0, rest),
        Comparison::Below => (IF_AT_LEAST, rest, 0),
        Comparison::Masked => {
            let upper = [
                load_high,
                statement(AND, high),
                branch(IF_EQUAL, (condition.value_two >> 32) as u32, 0, rest + 3),
            ];
            return [
                upper,
                [
                    load_low,
                    statement(AND, low),
                    branch(IF_EQUAL, condition.value_two as u32, 0, rest),
                ],
            ]
            .concat();
        }
    };
    let mut code = vec![load_high];
    code.extend((test != IF_EQUAL).then(|| branch(IF_ABOVE, high, yes + 3, 0)));
    code.extend([branch(IF_EQUAL, high, 0, no + 2), load_low, branch(test, low, yes, no)]);
    code
}

fn statement(code: u16, value: u32) -> Instruction {
    branch(code, value, 0, 0)
}

fn branch(code: u16, value: u32, if_true: u8, if_false: u8) -> Instruction {
    Instruction { code, if_true, if_false, value }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// What the kernel would decide for a native call.
    pub(crate) fn run(filter: &[Instruction], number: i64, argument: u64) -> u32 {
        let data = [number as u32, filter[1].value, 0, 0, argument as u32, (argument >> 32) as u32];
        let (mut at, mut register) = (0, 0);
        loop {
            let Instruction { code, if_true, if_false, value } = filter[at];
            let skip = |holds| usize::from(if holds { if_true } else { if_false });
            at += 1;
            match code {
                LOAD => register = data[value as usize / 4],
                AND => register &= value,
                JUMP => at += value as usize,
                IF_EQUAL => at += skip(register == value),
                IF_ABOVE => at += skip(register > value),
                IF_AT_LEAST => at += skip(register >= value),
                _ => return value,
            }
        }
    }

    #[test]
    fn each_call_finds_its_own_rule_however_many_differ() {
        for kinds in [1, 2, 7, 100, 1_000] {
            let action = |number: u32| fail_with((number * number % kinds).cast_signed());
            let filter = compile(ALLOW, |_, number| vec![(Vec::new(), action(number))]).unwrap();
            for call in syscalls::Sysno::iter().map(|it| it.id()) {
                assert_eq!(run(&filter, call.into(), 0), action(call.cast_unsigned()), "{kinds}");
            }
        }
    }

    #[test]
    fn arguments_are_compared_with_all_their_bits() {
        let values = [0, 1, 2, 1 << 32, (1 << 32) + 1, (2 << 32) + 1, u64::MAX];
        for (value, argument) in values.into_iter().flat_map(|value| values.map(|it| (value, it))) {
            for (op, holds) in [
                (Comparison::Equal, argument == value),
                (Comparison::Unequal, argument != value),
                (Comparison::Below, argument < value),
                (Comparison::AtMost, argument <= value),
                (Comparison::Above, argument > value),
                (Comparison::AtLeast, argument >= value),
                (Comparison::Masked, argument & value == 1),
            ] {
                let filter =
                    decide(&[(vec![Condition { index: 0, op, value, value_two: 1 }], ALLOW)], 0);
                assert_eq!(run(&filter, 0, argument) == ALLOW, holds, "{argument} {op:?} {value}");
            }
        }
    }
}
