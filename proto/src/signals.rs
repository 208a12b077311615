//! Signals as options and the messages of task statuses name them.

use std::ops::RangeInclusive;

/// In the order of their numbers on Linux.
const NAMES: &str = "HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT \
    CHLD CONT STOP TSTP TTIN TTOU URG XCPU XFSZ VTALRM PROF WINCH IO PWR SYS";
/// Every number that Linux has. C libraries keep 32 and 33 for themselves, so these have no names.
pub const NUMBERS: RangeInclusive<i32> = 1..=64;
/// As the C libraries of images number them.
const REAL_TIME: RangeInclusive<i32> = 34..=*NUMBERS.end();

/// Reads a number, or a name with or without `SIG`, such as `TERM` or `SIGRTMIN+3`.
///
/// # Errors
/// There is no such signal.
pub fn parse(given: &str) -> Result<i32, String> {
    let upper = given.to_ascii_uppercase();
    let name = match upper.trim_start_matches("SIG") {
        "IOT" => "ABRT",
        "CLD" => "CHLD",
        "POLL" => "IO",
        name => name,
    };
    let from = |base: &i32, offset: &str| {
        let offset = match offset {
            "" => 0,
            _ => offset.parse::<i8>().ok().filter(|_| offset.starts_with(['+', '-']))?,
        };
        Some(base + i32::from(offset)).filter(|it| REAL_TIME.contains(it))
    };
    let number = match (name.split_at_checked(5), given.parse()) {
        (Some(("RTMIN", offset)), _) => from(REAL_TIME.start(), offset),
        (Some(("RTMAX", offset)), _) => from(REAL_TIME.end(), offset),
        (_, Ok(number)) => Some(number).filter(|it| NUMBERS.contains(it)),
        _ => NAMES.split(' ').zip(1..).find(|it| it.0 == name).map(|it| it.1),
    };
    number.ok_or_else(|| format!("'{given}' is not a signal"))
}

/// The text of strsignal(3) on Linux, which is what Mesos writes.
pub fn text(signal: i32) -> Option<&'static str> {
    Some(match signal {
        1 => "Hangup",
        2 => "Interrupt",
        3 => "Quit",
        4 => "Illegal instruction",
        5 => "Trace/breakpoint trap",
        6 => "Aborted",
        7 => "Bus error",
        8 => "Floating point exception",
        9 => "Killed",
        10 => "User defined signal 1",
        11 => "Segmentation fault",
        12 => "User defined signal 2",
        13 => "Broken pipe",
        14 => "Alarm clock",
        15 => "Terminated",
        16 => "Stack fault",
        17 => "Child exited",
        18 => "Continued",
        19 => "Stopped (signal)",
        20 => "Stopped",
        21 => "Stopped (tty input)",
        22 => "Stopped (tty output)",
        23 => "Urgent I/O condition",
        24 => "CPU time limit exceeded",
        25 => "File size limit exceeded",
        26 => "Virtual timer expired",
        27 => "Profiling timer expired",
        28 => "Window changed",
        29 => "I/O possible",
        30 => "Power failure",
        31 => "Bad system call",
        _ => return None,
    })
}

/// The signal that [`text`] describes so.
pub fn number(description: &str) -> Option<i32> {
    NUMBERS.into_iter().find(|signal| text(*signal) == Some(description))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signals_have_numbers_and_names_also_the_real_time_ones() {
        for (text, number) in [
            ("quit", 3),
            ("15", 15),
            ("SIGCLD", 17),
            ("SIGSYS", 31),
            ("33", 33),
            ("37", 37),
            ("SIGRTMIN+3", 37),
            ("RTMIN", 34),
            ("RTMAX-2", 62),
        ] {
            assert_eq!(parse(text), Ok(number), "{text}");
        }
        for wrong in ["", "0", "65", "RTMIN-1", "RTMAX+1", "RTMIN3", "RTMéé"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }
}
