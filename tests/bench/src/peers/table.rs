//! The results as Markdown and as JSON.

use serde_json::{Value, json};

use super::rows::{Cell, Row};
use super::systems::System;

#[derive(Debug)]
pub(super) struct Table {
    pub(super) machine: String,
    pub(super) columns: Vec<Column>,
    pub(super) rows: Vec<Row>,
}

#[derive(Debug)]
pub(super) struct Column {
    pub(super) system: System,
    /// The name with versions.
    pub(super) title: String,
}

impl Table {
    pub(super) fn markdown(&self) -> String {
        let titles: Vec<_> = self.columns.iter().map(|it| it.title.as_str()).collect();
        let mut text = format!("| | {} |\n", titles.join(" | "));
        text += &format!("|{}\n", " --- |".repeat(titles.len() + 1));
        for row in &self.rows {
            let cells: Vec<_> = (0..titles.len()).map(|column| with_ratio(row, column)).collect();
            text += &format!("| {} | {} |\n", row.title, cells.join(" | "));
        }
        format!("{text}\nIn brackets: times the first column.\n{}", self.notes().join("\n"))
    }

    pub(super) fn json_lines(&self) -> impl Iterator<Item = Value> {
        self.rows.iter().flat_map(|row| {
            self.columns.iter().zip(&row.cells).map(|(column, cell)| {
                json!({"bench": "peers", "figure": row.title, "system": column.title, "result": cell})
            })
        })
    }

    /// What a reader of the table or the chart must know.
    pub(super) fn notes(&self) -> Vec<String> {
        let mut notes = vec![format!("Lower is better. {}.", self.machine)];
        let mut cells = self.rows.iter().flat_map(|row| &row.cells);
        if cells.any(|it| matches!(it, Cell::Extrapolated(_) | Cell::MoreThan(_))) {
            notes.push("~: extrapolated at the time limit; >: nothing had started by then.".into());
        }
        if self.rows.iter().any(|row| row.cells.contains(&Cell::NotMeasured)) {
            notes.push("Empty: not set up for this work, or its step was cut short.".into());
        }
        if self.columns.iter().any(|it| it.system == System::MerosInit) {
            notes.push(
                "By init: a server of `meros init`, with TLS, a gateway and networks.".into(),
            );
        }
        if self.columns.iter().any(|it| it.system == System::Kubernetes) {
            notes.push(
                "Kubernetes starts no containers here, and its pods count when they are bound."
                    .into(),
            );
        }
        notes
    }
}

fn with_ratio(row: &Row, column: usize) -> String {
    let cell = row.cells[column];
    match (row.cells[0], cell.value()) {
        (Cell::Measured(base), Some(value)) if column > 0 && base > 0.0 => {
            let ratio = value / base;
            let decimals = usize::from(ratio < 10.0) + usize::from(ratio < 1.0);
            format!("{cell} ({ratio:.decimals$})")
        }
        _ => cell.to_string(),
    }
}
