//! Embedded configs: small files that travel in an app's definition, and are mounted into its containers.
//!
//! Each is fetched into the sandbox from a `data:` URI, and mounted from there.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use crate::json::{items, text};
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
    let place = |file: &str| items(draft.get("fetch")).position(|it| it["destPath"] == file);
    let file = file_at(draft, target).unwrap_or_else(|| {
        let mut names = (0_u32..).map(|index| format!("{FOLDER}{index}"));
        names.find(|name| place(name).is_none()).unwrap_or_default()
    });
    let fetch = json!({
        "uri": format!("data:;base64,{}", STANDARD.encode(content)),
        "destPath": file,
        "extract": false,
        "executable": mode & 0o111 != 0,
    });
    match place(&file) {
        Some(index) => draft.edit("fetch", option)[index] = fetch,
        None => draft.append("fetch", fetch, option),
    }
    mounts::add_directory(draft, &file, target, true, option);
    (mode & 0o004 == 0).then_some("the mode is ignored: all users of the container can read it")
}

/// Removes the config at `target`; returns whether there was one.
pub fn remove(draft: &mut Draft, target: &str, option: &str) -> bool {
    let Some(file) = file_at(draft, target) else { return false };
    if let Value::Array(all) = draft.edit("fetch", option) {
        all.retain(|one| one["destPath"] != file);
    }
    mounts::remove(draft, target, option)
}

/// Whether the `fetch` of an app or a job has one.
pub fn is_in(fetch: &Value) -> bool {
    items(fetch).any(|it| text(&it["destPath"]).starts_with(FOLDER))
}

fn file_at(draft: &Draft, target: &str) -> Option<String> {
    let volume = items(&draft.get("container")["volumes"]).find(|it| it["containerPath"] == target);
    Some(text(&volume?["hostPath"]).to_owned()).filter(|file| file.starts_with(FOLDER))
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
        let files = items(draft.get("fetch")).map(|it| (text(&it["destPath"]), text(&it["uri"])));
        let wanted = [("configs/1", "data:;base64,Mw=="), ("configs/0", "data:;base64,NA==")];
        assert_eq!(Vec::from_iter(files), wanted);
        assert_eq!(file_at(&draft, "/b").as_deref(), Some("configs/1"));
        assert_eq!(file_at(&draft, "/c").as_deref(), Some("configs/0"));
    }
}
