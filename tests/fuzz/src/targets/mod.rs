//! The parsers, each with valid inputs. Beside not panicking, each asserts what must hold of its result.

mod compose;
mod cron;
mod dns;
mod gateway;
mod images;
#[cfg(feature = "mesos")]
mod mesos;

/// A parser to fuzz.
#[derive(Debug)]
pub struct Target {
    /// Its name on the command line.
    pub name: &'static str,
    /// Valid inputs to start with.
    pub seeds: fn() -> Vec<Vec<u8>>,
    /// Parses the bytes. Returns whether they were accepted.
    pub read: fn(&[u8]) -> bool,
    /// The bytes of memory allowed for each byte of input.
    pub growth: usize,
}

/// All targets.
pub fn all() -> impl Iterator<Item = &'static Target> {
    let groups = [
        #[cfg(feature = "mesos")]
        mesos::TARGETS,
        compose::TARGETS,
        images::TARGETS,
        dns::TARGETS,
        cron::TARGETS,
        gateway::TARGETS,
    ];
    groups.into_iter().flatten()
}

fn texts(texts: &[&str]) -> Vec<Vec<u8>> {
    texts.iter().map(|text| text.as_bytes().to_vec()).collect()
}

fn text(bytes: &[u8], read: fn(&str) -> bool) -> bool {
    std::str::from_utf8(bytes).is_ok_and(read)
}
