//! The encoded TaskInfo of a task, which is the largest part of its memory.
//!
//! The tasks of an app differ in a few ids and ports. So an earlier one with the same name serves as the *pattern*,
//! and a task keeps its own bytes compressed against that. Some frameworks give each task its own name, so the first
//! task of a name tries the latest pattern of any.

use std::borrow::Cow;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::RangeInclusive;
use std::sync::{Arc, Weak};

use lz4_flex::block::{compress_with_dict, decompress_with_dict};

use crate::encoded::{self, Fields, Value};

/// Less isn't worth it, and of more LZ4 would find too little.
const PACKED_BYTES: RangeInclusive<usize> = 256..=32 << 10;
/// Names share these places by their hash.
const PATTERNS_MAX: usize = 1 << 14;

const EXECUTOR: u32 = 5;
/// In a task, and in an executor.
const COMMAND: u32 = 7;
const USER: u32 = 5;

/// An encoded TaskInfo as the framework wrote it.
#[derive(Debug, Clone)]
pub struct PackedInfo {
    /// It names the same users.
    pattern: Arc<Pattern>,
    /// The length and the compressed bytes. `None`: it is the pattern itself.
    packed: Option<(usize, Box<[u8]>)>,
}

#[derive(Debug)]
struct Pattern(Box<[u8]>);

/// Patterns are kept while a task uses them.
#[derive(Debug, Default)]
pub(crate) struct Patterns {
    /// The hash of the last name in each place, and its pattern.
    by_name: Vec<(u64, Weak<Pattern>)>,
    latest: Weak<Pattern>,
}

impl PackedInfo {
    /// Keeps a copy as it is.
    pub fn plain(info: &[u8]) -> Self {
        Self { pattern: Arc::new(Pattern(info.into())), packed: None }
    }

    pub fn unpack(&self) -> Cow<'_, [u8]> {
        let Some((length, packed)) = &self.packed else { return Cow::Borrowed(&self.pattern.0) };
        decompress_with_dict(packed, *length, &self.pattern.0).expect("it was packed here").into()
    }

    /// The user that the task's command names, or without one its executor's. `None`: the framework's user.
    pub fn user(&self) -> Option<&str> {
        users(&self.pattern.0).0.map(encoded::text)
    }

    /// The user that the command of the task's executor names.
    pub fn executor_user(&self) -> Option<&str> {
        users(&self.pattern.0).1.map(encoded::text)
    }
}

impl Patterns {
    pub(crate) fn pack(&mut self, name: &str, info: &[u8]) -> PackedInfo {
        if !PACKED_BYTES.contains(&info.len()) {
            return PackedInfo::plain(info);
        }
        self.by_name.resize_with(PATTERNS_MAX, Default::default);
        let mut hasher = DefaultHasher::new();
        name.hash(&mut hasher);
        let hash = hasher.finish();
        let (named, own) = &mut self.by_name[usize::from(hash as u16) % PATTERNS_MAX];
        let is_new = std::mem::replace(named, hash) != hash;
        if is_new {
            *own = Weak::new();
        }
        let pattern = if is_new { self.latest.upgrade() } else { own.upgrade() };
        if let Some(pattern) = pattern.filter(|it| users(&it.0) == users(info)) {
            let packed = compress_with_dict(info, &pattern.0);
            if packed.len() < info.len() / 3 {
                // Copied, because the vector has room for the worst case.
                return PackedInfo { pattern, packed: Some((info.len(), packed[..].into())) };
            }
        }
        let plain = PackedInfo::plain(info);
        *own = Arc::downgrade(&plain.pattern);
        self.latest = own.clone();
        plain
    }
}

/// Those of the task and of its executor.
fn users(info: &[u8]) -> (Option<&[u8]>, Option<&[u8]>) {
    let (mut own, mut of_executor) = (None, None);
    for field in Fields::of(info) {
        match field {
            (COMMAND, Value::Bytes(command)) => own = Some(command),
            (EXECUTOR, Value::Bytes(executor)) => of_executor = encoded::bytes(executor, COMMAND),
            _ => {}
        }
    }
    let user = |command| encoded::bytes(command, USER);
    (own.or(of_executor).and_then(user), of_executor.and_then(user))
}

#[cfg(test)]
mod tests {
    use meros_proto::v1;
    use meros_proto::wire::{self, Encoding};

    use super::*;

    fn info(id: usize, user: &str) -> Vec<u8> {
        let value = Some((0..200).map(|it| it.to_string()).collect());
        let command = v1::CommandInfo { value, user: Some(user.into()), ..Default::default() };
        let task_id = Some(v1::TaskId { value: Some(format!("web.{id}")) });
        let task = v1::TaskInfo { task_id, command: Some(command), ..Default::default() };
        wire::encode(Encoding::Protobuf, &task)
    }

    #[test]
    fn tasks_that_are_alike_take_little_and_keep_their_own_bytes_and_users() {
        let (mut patterns, users) = (Patterns::default(), ["ann", "ann", "bob", "bob", "ann"]);
        let infos = Vec::from_iter(users.iter().enumerate().map(|(id, it)| info(id * 7, it)));
        let mut all = Vec::from_iter(infos.iter().map(|it| patterns.pack("web", it)));
        let is_small = |it: &PackedInfo| it.packed.as_ref().is_some_and(|it| it.1.len() < 50);
        assert_eq!(Vec::from_iter(all.iter().map(is_small)), [false, true, false, true, false]);
        while let Some(packed) = all.pop() {
            assert_eq!(*packed.unpack(), infos[all.len()]);
            assert_eq!((packed.user(), packed.executor_user()), (Some(users[all.len()]), None));
        }
        assert!(patterns.by_name.iter().all(|it| it.1.strong_count() == 0));
    }

    #[test]
    fn a_name_borrows_a_pattern_for_one_task_and_then_gets_its_own() {
        let mut patterns = Patterns::default();
        let names = ["a", "b", "c", "c", "c"].into_iter().enumerate();
        let all = Vec::from_iter(names.map(|(id, name)| patterns.pack(name, &info(id, "ann"))));
        let is_packed = all.iter().map(|it| it.packed.is_some());
        assert_eq!(Vec::from_iter(is_packed), [false, true, true, false, true]);
        assert!(all.iter().enumerate().all(|(id, it)| *it.unpack() == info(id, "ann")));
    }
}
