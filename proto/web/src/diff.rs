//! Differences between two versions of a definition.

use std::time::Duration;

use maud::{Html, html};
use meros_api::previews::{self, Change};
use serde_json::Value;
use similar::TextDiff;

/// After this time the result is still correct, but longer than necessary.
const TIMEOUT: Duration = Duration::from_millis(100);

/// A unified diff of the indented JSON. `None` is a definition that doesn't exist.
pub fn unified(before: Option<&Value>, after: Option<&Value>) -> String {
    let [before, after] =
        [before, after].map(|it| it.map(|it| format!("{it:#}\n")).unwrap_or_default());
    TextDiff::configure().timeout(TIMEOUT).diff_lines(&before, &after).unified_diff().to_string()
}

/// The same without the values of variables, for answers that commands print.
pub fn without_values(before: Option<&Value>, after: Option<&Value>) -> String {
    let [before, after] = previews::without_values(before, after);
    unified(before.as_ref(), after.as_ref())
}

/// One entry of `changes` in the response to a preview.
pub fn change(id: &str, before: Option<&Value>, after: Option<&Value>) -> Change {
    let action = match (before, after) {
        (None, _) => "create",
        (_, None) => "remove",
        _ => "update",
    };
    Change::new(id, action, Some(without_values(before, after)))
}

pub fn show(unified: &str) -> Html {
    html! {
        pre.diff {
            @for line in unified.lines().skip(1) {
                @match line.bytes().next() {
                    Some(b'+') => { ins { (line) } }
                    Some(b'-') => { del { (line) } }
                    Some(b'@') => { span { "…" } }
                    _ => { span { (line) } }
                }
            }
        }
    }
}
