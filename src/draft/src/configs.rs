//! Embedded configs: small files that travel in an app's definition, and are mounted into its containers.
//!
//! Each is fetched into the sandbox from a `data:` URI, and mounted from there.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use meros_api::workload::Fetch;

use crate::{Draft, mounts};

/// The permissions that Docker gives a config.
pub const MODE: u32 = 0o444;
/// Their folder in the sandbox.
const FOLDER: &str = "configs/";

/// Adds a config in the place of another one at `target`. Returns a warning if `mode` can't be honoured.
pub fn add(
    draft: &mut Draft,
    target: &str,
    content: &[u8],
    mode: u32,
    option: &str,
) -> Option<&'static str> {
    let place = |file: &str| draft.fetch.iter().position(|it| *it.dest_path == file);
    let file = file_at(draft, target).unwrap_or_else(|| {
        let mut names = (0_u32..).map(|index| format!("{FOLDER}{index}"));
        names.find(|name| place(name).is_none()).unwrap_or_default()
    });
    let fetch = Fetch {
        uri: format!("data:;base64,{}", STANDARD.encode(content)).into(),
        dest_path: file.as_str().into(),
        extract: false.into(),
        executable: (mode & 0o111 != 0).into(),
        ..Fetch::default()
    };
    let (known, all) = (place(&file), &mut draft.edit(option).fetch);
    if let Some(index) = known {
        all[index] = fetch;
    } else {
        let index = crate::push(all, fetch);
        draft.name(format!("/fetch({index})"), option);
    }
    mounts::add_directory(draft, &file, target, true, option);
    (mode & 0o004 == 0).then_some("the mode is ignored: all users of the container can read it")
}

/// Removes the config at `target`; returns whether there was one.
pub fn remove(draft: &mut Draft, target: &str, option: &str) -> bool {
    let Some(file) = file_at(draft, target) else { return false };
    draft.edit(option).fetch.retain(|one| *one.dest_path != file);
    mounts::remove(draft, target, option)
}

/// Whether the `fetch` of an app or a job has one.
pub fn is_in(fetch: &[Fetch]) -> bool {
    fetch.iter().any(|one| one.dest_path.starts_with(FOLDER))
}

fn file_at(draft: &Draft, target: &str) -> Option<String> {
    let volume = draft.container.volumes.iter().find(|it| *it.container_path == target)?;
    Some(volume.host_path.to_string()).filter(|file| file.starts_with(FOLDER))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_config_is_replaced_and_removed_by_its_target() {
        let mut draft = Draft::default();
        for (target, content) in [("/a", "1"), ("/b", "2"), ("/b", "3")] {
            assert_eq!(add(&mut draft, target, content.as_bytes(), MODE, ""), None);
        }
        assert!(remove(&mut draft, "/a", "") && !remove(&mut draft, "/a", ""));
        assert!(add(&mut draft, "/c", b"4", 0o400, "").is_some());
        let files = draft.fetch.iter().map(|it| (it.dest_path.as_str(), it.uri.as_str()));
        let wanted = [("configs/1", "data:;base64,Mw=="), ("configs/0", "data:;base64,NA==")];
        assert_eq!(Vec::from_iter(files), wanted);
        assert_eq!(file_at(&draft, "/b").as_deref(), Some("configs/1"));
        assert_eq!(file_at(&draft, "/c").as_deref(), Some("configs/0"));
    }
}
