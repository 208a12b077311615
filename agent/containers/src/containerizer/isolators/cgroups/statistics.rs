//! Reads the files in which cgroups count.

use std::{fs, path::Path};

/// `USER_HZ`: the kernel's text files count time in a hundred ticks a second.
pub(super) const TICKS_PER_SECOND: f64 = 100.0;

/// A file of lines with a name and a number each.
pub(super) struct Numbers(String);

impl Numbers {
    /// A file that can't be read has no numbers.
    pub(super) fn read(file: &Path) -> Self {
        Self(fs::read_to_string(file).unwrap_or_default())
    }

    pub(super) fn of(text: &[u8]) -> Self {
        Self(String::from_utf8_lossy(text).into_owned())
    }

    pub(super) fn get(&self, name: &str) -> Option<u64> {
        self.0.lines().find_map(|line| {
            let (named, number) = line.split_once(' ')?;
            (named == name).then(|| number.trim().parse().ok())?
        })
    }
}

/// A file that holds nothing but a number.
pub(super) fn number(file: &Path) -> Option<u64> {
    fs::read_to_string(file).ok()?.trim().parse().ok()
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// A cgroup's directory with these files.
    pub(in crate::containerizer::isolators) fn dir_with(
        files: &[(&str, &str)],
    ) -> tempfile::TempDir {
        let dir = tempfile::tempdir().expect("a temporary directory");
        for (name, text) in files {
            fs::write(dir.path().join(name), text).expect("writable");
        }
        dir
    }

    #[test]
    fn a_number_is_found_by_its_whole_name() {
        let dir = dir_with(&[("stat", "oom 1\noom_kill 2\nbad x\n"), ("max", "7\n")]);
        let numbers = Numbers::read(&dir.path().join("stat"));
        assert_eq!(
            ["oom", "oom_kill", "bad", "none"].map(|n| numbers.get(n)),
            [Some(1), Some(2), None, None]
        );
        assert_eq!((number(&dir.path().join("max")), number(dir.path())), (Some(7), None));
    }
}
