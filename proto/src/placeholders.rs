//! Swarm's templates in a service's values, such as `{{.Task.Slot}}`.
//!
//! Of Go's template language, only the reading of a field is known. All other text stays, also in
//! braces, because many programs take templates of their own from their environment.

/// The options of `docker run` whose values may have templates.
pub const OPTIONS: [&str; 4] = ["hostname", "volume", "mount", "tmpfs"];

/// What a placeholder stands for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[expect(missing_docs, reason = "they have Swarm's names")]
pub enum Field<'a> {
    ServiceId,
    ServiceName,
    ServiceLabel(&'a str),
    NodeId,
    NodeHostname,
    NodeOs,
    NodeArchitecture,
    TaskId,
    TaskName,
    TaskSlot,
}

/// Whether Swarm would expand something in `text`.
pub fn are_in(text: &str) -> bool {
    actions(text).next().is_some()
}

/// Whether all placeholders in `text` can be expanded.
///
/// # Errors
/// Names the first one that can't.
pub fn check(text: &str) -> Result<(), String> {
    match actions(text).find(|it| field(it.inside).is_none()) {
        Some(it) => Err(format!(
            "{{{{{:.60}}}}} can't be expanded: use a single field, such as {{{{.Task.Slot}}}} or {{{{.Node.Hostname}}}}",
            it.inside
        )),
        None => Ok(()),
    }
}

/// Replaces each placeholder by its `value`. Those that [`check`] refuses stay.
pub fn expand(text: &str, mut value: impl FnMut(Field<'_>) -> String) -> String {
    let (mut expanded, mut done) = (String::new(), 0);
    for action in actions(text) {
        let Some(field) = field(action.inside) else { continue };
        expanded += &text[done..action.start];
        expanded += &value(field);
        done = action.end;
    }
    expanded + &text[done..]
}

/// Text in double braces that names something of Swarm.
struct Action<'a> {
    start: usize,
    end: usize,
    inside: &'a str,
}

fn actions(text: &str) -> impl Iterator<Item = Action<'_>> {
    let mut done = 0;
    let all = std::iter::from_fn(move || {
        let close = done + text[done..].find("}}")?;
        let open = text[done..close].rfind("{{").map(|at| done + at);
        done = close + 2;
        Some(open.map(|start| Action { start, end: done, inside: text[start + 2..close].trim() }))
    });
    let is_swarm =
        |word: &str| [".Node.", ".Service.", ".Task."].iter().any(|it| word.starts_with(it));
    all.flatten().filter(move |it| it.inside.split([' ', '(']).any(is_swarm))
}

fn field(action: &str) -> Option<Field<'_>> {
    if let Some(rest) = action.strip_prefix("index ") {
        let quoted = rest.trim_start().strip_prefix(".Service.Labels ")?.trim_start();
        let key = quoted.strip_prefix('"')?.strip_suffix('"')?;
        return (!key.contains(['"', '\\'])).then_some(Field::ServiceLabel(key));
    }
    Some(match action {
        ".Service.ID" => Field::ServiceId,
        ".Service.Name" => Field::ServiceName,
        ".Node.ID" => Field::NodeId,
        ".Node.Hostname" => Field::NodeHostname,
        ".Node.Platform.OS" => Field::NodeOs,
        ".Node.Platform.Architecture" => Field::NodeArchitecture,
        ".Task.ID" => Field::TaskId,
        ".Task.Name" => Field::TaskName,
        ".Task.Slot" => Field::TaskSlot,
        _ => {
            let key = action.strip_prefix(".Service.Labels.")?;
            let is_word = |it: char| it.is_alphanumeric() || it == '_';
            return (!key.is_empty() && key.chars().all(is_word))
                .then_some(Field::ServiceLabel(key));
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_fields_of_swarm_are_expanded() {
        for (text, expected) in [
            ("a-{{.Task.Slot}}-{{ .Node.Hostname }}", "a-TaskSlot-NodeHostname"),
            (r#"{{index .Service.Labels "a.b"}}"#, r#"ServiceLabel("a.b")"#),
            ("{{.Service.Labels.é}}", r#"ServiceLabel("é")"#),
            (r#"{"a":{{{.Task.ID}}}}"#, r#"{"a":{TaskId}}"#),
            ("{{.Name}} }} {{ {{.Task.Name}} {{", "{{.Name}} }} {{ TaskName {{"),
        ] {
            assert_eq!(expand(text, |field| format!("{field:?}")), expected);
            assert_eq!((are_in(text), check(text)), (true, Ok(())), "{text}");
        }
        assert!(!are_in("{{.Name}} {{ user }} {.Task.Slot}"));
    }

    #[test]
    fn unknown_fields_and_functions_are_refused() {
        for text in ["{{.Task.Slots}}", r#"{{printf "%02s" .Task.Slot}}"#, "{{- .Task.ID}}"] {
            assert!(check(text).is_err(), "{text}");
            assert_eq!(expand(text, |_| String::new()), text);
        }
    }
}
