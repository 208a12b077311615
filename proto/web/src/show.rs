//! Small parts of pages: states, times, amounts, summaries.

use maud::{Html, ToHtml, html};
use meros_proto::time::Timestamp;
use meros_proto::v1::TaskState;
use serde_json::Value;

/// A list of names and values: `facts![("Host", host)]`. Empty values are left out.
#[macro_export]
macro_rules! facts {
    ($(($name:expr, $value:expr $(,)?)),* $(,)?) => {
        $crate::show::facts(&[$(($name, ::maud::html! { ($value) })),*])
    };
}

/// `Html` shows its text only to its owner.
pub(crate) fn is_empty(html: &Html) -> bool {
    html.clone().into_string().is_empty()
}

pub fn facts(facts: &[(&str, Html)]) -> Html {
    html! {
        dl.facts {
            @for (name, value) in facts.iter().filter(|(_, value)| !is_empty(value)) {
                div { dt { (name) } dd { (value) } }
            }
        }
    }
}

/// A state in lower case, coloured by whether it needs attention.
pub fn state(name: &str) -> Html {
    html! { span class={ "state " (tone(name)) } { (name) } }
}

/// The class with the colour of a state.
pub(crate) fn tone(state: &str) -> &'static str {
    match state {
        "active" | "running" | "healthy" | "leader" | "succeeded" | "connected" | "done" => "good",
        "staging" | "starting" | "deploying" | "scheduled" | "in progress" => "busy",
        "silent" | "waiting" | "draining" | "killing" | "stopping" | "paused" | "reconnecting" => {
            "warn"
        }
        "failed" | "failing" | "error" | "lost" | "dropped" | "gone" | "down" => "bad",
        "unhealthy" | "unreachable" | "cut off" | "disconnected" | "disk full" | "Docker down" => {
            "bad"
        }
        "valid" | "up" | "ok" => "good",
        "degraded" | "expiring" | "no gateway" => "warn",
        "expired" => "bad",
        "overdue" | "incomplete" | "unverified" | "empty" | "replaced" | "shrunk" => "warn",
        _ => "",
    }
}

/// `running` for TASK_RUNNING.
pub fn task_state(state: TaskState) -> String {
    constant(state.as_str_name().trim_start_matches("TASK_"))
}

/// The name of an API's constant as words.
pub fn constant(name: &str) -> String {
    name.to_ascii_lowercase().replace('_', " ")
}

/// The browser shows it relative to the present.
pub fn time(at: Timestamp) -> Html {
    html! { time datetime=(at) { (at) } }
}

/// With at most two decimals, and commas between thousands.
pub fn number(value: f64) -> String {
    let mut text = format!("{value:.2}");
    let whole = text.find('.').unwrap_or(0);
    for at in (1..whole.saturating_sub(2)).rev().step_by(3) {
        text.insert(at, ',');
    }
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

pub fn count(count: usize) -> String {
    number(count as f64)
}

/// `1 agent`, `2 agents`.
pub fn counted(amount: usize, noun: &str) -> String {
    format!("{} {noun}{}", count(amount), if amount == 1 { "" } else { "s" })
}

pub fn mebibytes(value: f64) -> String {
    let units = [("PiB", 1 << 30), ("TiB", 1 << 20), ("GiB", 1 << 10)];
    let (unit, size) =
        units.into_iter().find(|(_, size)| value >= f64::from(*size)).unwrap_or(("MiB", 1));
    format!("{}\u{a0}{unit}", number((value / f64::from(size) * 10.0).round() / 10.0))
}

/// The size of a file.
pub fn bytes(count: u64) -> String {
    match count {
        0..1_024 => format!("{count}\u{a0}B"),
        1_024..1_048_576 => format!("{}\u{a0}KiB", number((count as f64 / 102.4).round() / 10.0)),
        _ => mebibytes(count as f64 / 1_048_576.0),
    }
}

/// The resources of a task.
pub fn size(cpus: f64, mem: f64) -> String {
    format!("{}\u{a0}CPUs, {}", number(cpus), mebibytes(mem))
}

/// `text` above a bar that illustrates it. Each part is a tone and its share of `total`.
pub fn bar(text: &str, parts: &[(&str, f64)], total: f64) -> Html {
    let total = total.max(parts.iter().map(|part| part.1).sum()).max(f64::MIN_POSITIVE);
    let percent = |value: f64| format!("{:.1}%", value / total * 100.0);
    html! {
        div.bar {
            (text)
            svg aria-hidden="true" {
                @for (index, (tone, value)) in parts.iter().enumerate() {
                    @let before = parts[..index].iter().map(|part| part.1).sum::<f64>().abs();
                    rect class=(tone) x=(percent(before)) width=(percent(*value)) height="100%" {}
                }
            }
        }
    }
}

pub fn usage(used: f64, total: f64, unit: fn(f64) -> String) -> Html {
    let tone = if used > total * 0.9 { "warn" } else { "busy" };
    bar(&format!("{} of {}", unit(used), unit(total)), &[(tone, used)], total)
}

/// A large figure, for a `div.cards`.
pub fn card(title: impl ToHtml, figure: &str, detail: impl ToHtml) -> Html {
    html! { div.card { div { (title) } strong { (figure) } div.dim { (detail) } } }
}

/// A name with a smaller second line.
pub fn described(name: impl ToHtml, detail: &str) -> Html {
    html! { (name) small.clipped title=(detail) { (detail) } }
}

/// Any number of items, separated by commas. Also for an `Option`.
pub fn list<T: ToHtml>(items: impl IntoIterator<Item = T>) -> Html {
    html! { @for (index, item) in items.into_iter().enumerate() { @if index > 0 { ", " } (item) } }
}

pub fn code(text: &str) -> Html {
    html! { @if !text.is_empty() { code { (text) } } }
}

/// A line for a shell, or arguments as one would type them there.
pub fn command(line: Option<&str>, arguments: &[String]) -> Html {
    let is_plain = |it: char| it.is_alphanumeric() || "_-./:=@,+".contains(it);
    let quoted =
        arguments.iter().map(|word| match !word.is_empty() && word.chars().all(is_plain) {
            true => word.clone(),
            false => format!("'{}'", word.replace('\'', r"'\''")),
        });
    code(&Vec::from_iter(line.map(str::to_owned).into_iter().chain(quoted)).join(" "))
}

pub fn labels<'a>(labels: impl IntoIterator<Item = (&'a String, &'a String)>) -> Html {
    list(labels.into_iter().map(|(key, value)| code(&format!("{key}={value}"))))
}

/// Filled by `output.js`.
pub fn output() -> Html {
    html! {
        div #output data-keep {
            div.toolbar {
                h2 { "Output" }
                div.buttons {
                    input #log-search type="search" aria-label="Search the output" placeholder="Search the output";
                    button data-files="stdout stderr" aria-pressed="true" { "Both" }
                    button data-files="stdout" aria-pressed="false" { "stdout" }
                    button data-files="stderr" aria-pressed="false" { "stderr" }
                    button #log-download { "Download output" }
                }
            }
            p.notice.warn #log-problem hidden {}
            pre #log role="log" aria-live="off" aria-label="Output" tabindex="0" {}
        }
    }
}

/// The most tasks whose output a page shows.
pub const OUTPUTS_MAX: usize = 20;

/// The same for the first of several tasks of `framework`, each with its id and a short name.
pub fn outputs(framework: &str, mut tasks: impl Iterator<Item = (String, String)>) -> Html {
    let shown = Vec::from_iter(tasks.by_ref().take(OUTPUTS_MAX));
    let source = serde_json::json!({"framework": framework, "tasks": shown});
    html! {
        div #outputs data-source=(source.to_string()) hidden[shown.is_empty()] {
            (output())
            @if tasks.next().is_some() {
                p.dim { "This and the download have only " (OUTPUTS_MAX) " tasks, failed ones first. Each other task has its output on its own page." }
            }
        }
    }
}

/// Where `task.js` puts the addresses of a running task's app.
pub fn addresses(framework: &str, task: Option<&str>) -> Html {
    let source =
        task.map(|id| crate::url("/ui/task/addresses", &[("id", id), ("framework", framework)]));
    html! { @if let Some(source) = source { div #addresses data-source=(source) { div data-keep {} } } }
}

/// Folded at first.
pub fn definition(json: &Value) -> Html {
    html! { details { summary { "Definition" } pre { (format!("{json:#}")) } } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_are_short() {
        let numbers = [0.0, 0.126, 100.0, 1000.0, 123_456.5, 1e6].map(number);
        assert_eq!(numbers, ["0", "0.13", "100", "1,000", "123,456.5", "1,000,000"]);
        assert_eq!([0.0, 1536.0].map(mebibytes), ["0\u{a0}MiB", "1.5\u{a0}GiB"]);
        assert!(bar("", &[("good", 0.0)], 0.0).into_string().contains(r#"x="0.0%" width="0.0%""#));
    }
}
