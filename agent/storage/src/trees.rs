//! Opens the directories of tasks for a copy.

use std::io;
use std::path::Path;

use meros_archive::changes::Tree;
use meros_images::owner;

/// It is read and written with the rights of its files' owners, until `is_cancelled` says so. Blocks.
pub(crate) fn open_as_owner(
    directory: &Path,
    is_cancelled: impl Fn() -> bool + Send + Sync + 'static,
) -> io::Result<Tree> {
    let enter = |work: &mut dyn FnMut()| {
        owner::act(|| {
            work();
            Ok(())
        })
    };
    Tree::open(directory, enter, Box::new(is_cancelled))
}
