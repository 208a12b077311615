use std::fs::{self, File};
use std::path::PathBuf;

use meros_proto::ids::ContainerId;
use meros_runtime::task_output::{OutputFile, count_rotation, shift_times};
use tempfile::TempDir;

use super::*;

/// A task's `stdout`, of which two rotated files are kept.
struct Output {
    dir: TempDir,
    sandbox: Sandbox,
    file: OutputFile,
    seconds: u64,
}

impl Output {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let container = ContainerId::parse("c").expect("an id");
        let sandbox = Sandbox::open(dir.path(), &container).ok().flatten().expect("it exists");
        Self { dir, sandbox, file: OutputFile::new("stdout"), seconds: 0 }
    }

    fn at(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Each character arrives a second after the one before.
    fn write(&mut self, text: &str) {
        for byte in text.bytes() {
            self.seconds += 1;
            let time = Timestamp::from_millis(self.seconds * 1_000);
            self.file.append(&self.sandbox.folder, &[byte], time).expect("room");
        }
    }

    fn rotate(&self, length: usize) {
        let rotate = || {
            let _ = fs::rename(self.at("stdout.1"), self.at("stdout.2"));
            let _ = fs::rename(self.at(&times_file("stdout.1")), self.at(&times_file("stdout.2")));
            let all = fs::read(self.at("stdout"))?;
            fs::write(self.at("stdout.1"), &all[..length])?;
            fs::write(self.at("stdout"), &all[length..])?;
            shift_times(&self.sandbox.folder, "stdout", length as u64)
        };
        count_rotation(&self.sandbox.folder, "stdout", rotate).expect("writable");
    }

    fn read(&self, from: Position, bytes_max: usize) -> Window {
        read(&self.sandbox, "stdout", from, bytes_max).expect("readable")
    }

    /// The position after the first bytes.
    fn after(&self, length: usize) -> Position {
        self.read(Position::default(), length).position(length)
    }

    /// What follows, with `…` for a gap.
    fn rest(&self, from: Position) -> String {
        let window = self.read(from, 100);
        let gap = if window.follows_gap { "…" } else { "" };
        format!("{gap}{}", String::from_utf8_lossy(&window.bytes))
    }
}

#[test]
fn reading_goes_on_through_rotations_with_the_times_of_arrival() {
    const TEXT: &str = "abcdefghij";
    for length in 0..=TEXT.len() {
        let mut output = Output::new();
        output.write(TEXT);
        let position = output.after(length);
        output.rotate(3);
        output.rotate(4);
        assert_eq!(output.rest(position), TEXT[length..]);
        let window = output.read(position, 100);
        for index in 0..window.bytes.len() {
            let time = Timestamp::from_millis((length + index + 1) as u64 * 1_000);
            assert_eq!(window.time_at(index), Some(time), "{index} after {length}");
        }
        let end = window.position(window.bytes.len());
        assert_eq!((end.total, output.rest(end).as_str()), (10, ""));
    }
}

#[test]
fn deleted_files_are_a_gap_only_if_they_were_unread() {
    for (parts, length, rest) in [
        ([2, 2, 2, 2], 0, "…efghij"),
        ([2, 2, 2, 2], 3, "…efghij"),
        ([2, 2, 2, 2], 5, "fghij"),
        ([2, 2, 2, 2], 10, ""),
        // The guess of their length is wrong, and nothing that is left may be skipped.
        ([3, 3, 1, 1], 4, "…ghij"),
    ] {
        let mut output = Output::new();
        output.write("abcdefghij");
        let position = output.after(length);
        parts.into_iter().for_each(|part| output.rotate(part));
        assert_eq!(output.rest(position), rest, "{parts:?} after {length}");
    }
}

#[test]
fn a_missing_file_ends_a_window_and_is_passed_by_the_next() {
    let mut output = Output::new();
    output.write("abcdef");
    output.rotate(2);
    output.rotate(2);
    fs::remove_file(output.at("stdout.1")).expect("it exists");
    let window = output.read(Position::default(), 100);
    assert_eq!((&*window.bytes, window.end), (&b"ab"[..], End::MissingFile));
    assert_eq!(output.rest(window.position(2)), "…ef");
}

#[test]
fn an_emptied_file_is_read_from_its_beginning() {
    let mut output = Output::new();
    output.write("abcdef");
    let position = output.after(6);
    fs::write(output.at("stdout"), "").expect("writable");
    output.write("gh");
    assert_eq!(output.rest(position), "gh");
}

#[test]
fn what_a_power_failure_has_left_of_a_file_is_not_repeated() {
    let mut output = Output::new();
    output.write("abcdef");
    let (early, late) = (output.after(1), output.after(6));
    fs::write(output.at("stdout"), "abc\0\0").expect("writable");
    File::open(output.at("stdout"))
        .and_then(|it| it.set_modified(SystemTime::UNIX_EPOCH))
        .expect("it is ours");
    assert_eq!([output.rest(early), output.rest(late)], ["bc", ""]);
}

#[test]
fn a_rotation_is_waited_for_unless_it_was_interrupted() {
    let mut output = Output::new();
    output.write("abcdef");
    let position = output.after(4);
    fs::write(output.at("stdout.1"), "ab").expect("writable");
    let count = File::create(output.at(&rotations_file("stdout"))).expect("writable");
    count.set_len(1).expect("writable");
    let error = read(&output.sandbox, "stdout", position, 100).expect_err("it is being rotated");
    assert_eq!(error.kind(), io::ErrorKind::WouldBlock);
    count.set_modified(SystemTime::now() - 2 * ROTATION_TIME_MAX).expect("it is ours");
    assert_eq!(output.rest(position), "cdef");
    // A task may claim any number.
    count.set_len(1 << 32).expect("writable");
    assert_eq!(output.rest(position), "…ababcdef");
}
