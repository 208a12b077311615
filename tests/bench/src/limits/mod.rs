//! Limits of the kernel, the disk and the encoder, measured for comparison with Meros.

pub(crate) mod bare_path;
pub(crate) mod containers;
pub(crate) mod disk;
pub(crate) mod encode;
pub(crate) mod exchanges;
pub(crate) mod fit;
pub(crate) mod heap;
pub(crate) mod posix_spawn;
