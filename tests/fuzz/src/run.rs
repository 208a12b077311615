//! Feeds one target and watches its memory.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};

use meros_fuzz::Target;
use peak_alloc::PeakAlloc;
use rand::SeedableRng;
use rand::rngs::StdRng;

use crate::mutate;

#[global_allocator]
static MEMORY: PeakAlloc = PeakAlloc;

/// The number of inputs that are kept as a basis for new ones.
const KEPT: usize = 256;
/// The memory that any parser may use, however small its input is.
const BYTES_FREE: usize = 1 << 20;

/// Creates inputs for a target and feeds them.
pub(crate) struct Fuzzer {
    target: &'static Target,
    random: StdRng,
    /// Inputs that were accepted: similar ones get further into a parser.
    kept: Vec<Vec<u8>>,
}

/// A failing input.
#[derive(Debug)]
pub(crate) struct Found {
    target: &'static str,
    what: String,
    input: Vec<u8>,
}

impl Fuzzer {
    pub(crate) fn new(target: &'static Target, seed: u64) -> Self {
        Self { target, random: StdRng::seed_from_u64(seed), kept: (target.seeds)() }
    }

    /// Feeds a number of inputs, the seeds first.
    pub(crate) fn feed(&mut self, inputs: usize) -> Result<(), Found> {
        let seeds = self.kept.clone();
        for number in 0..inputs {
            let input = match seeds.get(number) {
                Some(seed) => seed.clone(),
                None => mutate::one_of(&self.kept, &mut self.random),
            };
            if self.watch(&input)? {
                mutate::keep(&mut self.kept, input, KEPT, &mut self.random);
            }
        }
        Ok(())
    }

    /// Feeds one input. Returns whether it was accepted.
    fn watch(&self, input: &[u8]) -> Result<bool, Found> {
        let found = |what| Found { target: self.target.name, what, input: input.to_vec() };
        let before = MEMORY.current_usage();
        MEMORY.reset_peak_usage();
        let read = catch_unwind(AssertUnwindSafe(|| (self.target.read)(input)))
            .map_err(|_| found("it panicked".to_owned()))?;
        let taken = MEMORY.peak_usage().saturating_sub(before);
        if taken > BYTES_FREE + self.target.growth * input.len() {
            return Err(found(format!("{} bytes took {taken}", input.len())));
        }
        Ok(read)
    }
}

impl fmt::Display for Found {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { target, what, input } = self;
        write!(f, "{target}: {what}; the input: b\"{}\"", input.escape_ascii())
    }
}
