//! Prints lists as tables, with colours for states on a terminal.

use std::io::IsTerminal;
use std::sync::LazyLock;

use super::terminal::escape;

/// A table with a heading for each column.
pub struct Table {
    headings: Vec<&'static str>,
    rows: Vec<Vec<String>>,
    /// Cells at the end of each row that aren't shown.
    hidden: usize,
}

impl Table {
    pub fn new(headings: &[&'static str]) -> Self {
        Self { headings: headings.to_vec(), rows: Vec::new(), hidden: 0 }
    }

    /// Adds columns that only `--output wide` shows.
    pub fn wide(mut self, format: super::format::Format, headings: &[&'static str]) -> Self {
        match format.is_wide() {
            true => self.headings.extend(headings),
            false => self.hidden = headings.len(),
        }
        self
    }

    /// Adds a row: a cell for each heading. Control characters are escaped.
    pub fn row(&mut self, cells: Vec<String>) {
        debug_assert_eq!(cells.len(), self.headings.len() + self.hidden);
        let shown = cells.iter().zip(&self.headings).map(|(cell, heading)| {
            escape(if *heading == "STATE" { shown_state(cell) } else { cell }).into_owned()
        });
        self.rows.push(shown.collect());
    }

    /// Prints the table, or `none` if it is empty.
    pub fn print(&self, none: &str) {
        if self.rows.is_empty() {
            outln!("{none}");
        } else {
            super::print::print(format_args!("{}", self.render(colours())));
        }
    }

    /// The same, or with `--quiet` only the first cell of each row.
    pub fn print_unless(&self, quiet: super::listing::Quiet, none: &str) {
        match quiet.quiet {
            true => self.rows.iter().for_each(|row| outln!("{}", row[0])),
            false => self.print(none),
        }
    }

    fn render(&self, colours: bool) -> String {
        let width = |column: usize| {
            let cells = self.rows.iter().map(|row| row[column].chars().count());
            cells.chain([self.headings[column].len()]).max().unwrap_or(0)
        };
        let widths: Vec<usize> = (0..self.headings.len()).map(width).collect();
        let headings: Vec<String> = self.headings.iter().map(|text| (*text).to_owned()).collect();
        let mut text = String::new();
        for cells in [&headings].into_iter().chain(&self.rows) {
            let last = cells.len() - 1;
            for (column, cell) in cells.iter().enumerate() {
                text.push_str(&painted(cell, colours));
                if column < last {
                    let gap = widths[column] - cell.chars().count() + 2;
                    text.extend(std::iter::repeat_n(' ', gap));
                }
            }
            text.truncate(text.trim_end_matches(' ').len());
            text.push('\n');
        }
        text
    }
}

/// Whether to use colours: on a terminal, unless `NO_COLOR` is set (<https://no-color.org>).
pub fn colours() -> bool {
    std::io::stdout().is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|v| v.is_empty())
}

/// Scripts for earlier releases look for states such as `TASK_RUNNING`, so only a terminal gets plain words.
pub fn shown_state(state: &str) -> &str {
    static IS_TERMINAL: LazyLock<bool> = LazyLock::new(|| std::io::stdout().is_terminal());
    if *IS_TERMINAL { state_in_words(state) } else { state }
}

/// The plain word for the state of a task. Any other text is returned as it is.
pub fn state_in_words(state: &str) -> &str {
    match state {
        "TASK_STAGING" | "TASK_STARTING" => "starting",
        "TASK_RUNNING" => "running",
        "TASK_KILLING" => "stopping",
        "TASK_KILLED" => "stopped",
        "TASK_FINISHED" => "exited",
        "TASK_FAILED" | "TASK_ERROR" | "TASK_DROPPED" => "failed",
        "TASK_UNREACHABLE" => "unreachable",
        "TASK_LOST" | "TASK_GONE" | "TASK_GONE_BY_OPERATOR" | "TASK_UNKNOWN" => "lost",
        other => other,
    }
}

/// Colours the names of states; any other text is returned as it is.
pub fn painted(text: &str, colours: bool) -> String {
    const GREEN: u8 = 32;
    const YELLOW: u8 = 33;
    const RED: u8 = 31;
    const GREY: u8 = 90;
    let colour = match text {
        "TASK_RUNNING" | "running" | "active" | "yes" | "healthy" => GREEN,
        "TASK_STAGING" | "TASK_STARTING" | "TASK_KILLING" | "deploying" | "waiting"
        | "draining" | "starting" | "stopping" | "paused" | "reconnecting" => YELLOW,
        "TASK_FINISHED" | "TASK_KILLED" | "stopped" | "exited" | "suspended" | "drained"
        | "deactivated" => GREY,
        "TASK_FAILED"
        | "TASK_ERROR"
        | "TASK_LOST"
        | "TASK_DROPPED"
        | "TASK_UNREACHABLE"
        | "TASK_GONE"
        | "TASK_GONE_BY_OPERATOR"
        | "TASK_UNKNOWN"
        | "disconnected"
        | "cut off"
        | "inactive"
        | "disk full"
        | "Docker down"
        | "unreachable"
        | "failed"
        | "lost"
        | "failing"
        | "silent"
        | "unhealthy" => RED,
        _ => return text.to_owned(),
    };
    if colours { format!("\x1b[{colour}m{text}\x1b[0m") } else { text.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table() -> Table {
        let mut table = Table::new(&["TASK", "STATE", "PORTS"]);
        table.row(vec!["a.1".into(), "TASK_RUNNING".into(), "31000".into()]);
        table.row(vec!["much-longer.2".into(), "TASK_FAILED".into(), String::new()]);
        table
    }

    #[test]
    fn columns_are_aligned_and_no_line_ends_in_spaces() {
        assert_eq!(
            table().render(false),
            "TASK           STATE         PORTS\n\
             a.1            TASK_RUNNING  31000\n\
             much-longer.2  TASK_FAILED\n"
        );
    }

    #[test]
    fn colours_do_not_affect_alignment() {
        let plain = |text: String| {
            ["\x1b[32m", "\x1b[31m", "\x1b[0m"]
                .iter()
                .fold(text, |text, code| text.replace(code, ""))
        };
        let coloured = table().render(true);
        assert!(coloured.contains("\x1b[32mTASK_RUNNING\x1b[0m"));
        assert_eq!(plain(coloured), table().render(false));
    }
}
