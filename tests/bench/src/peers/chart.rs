//! The results as SVG: a panel of bars for each row, each with its own linear scale from zero.

use super::rows::{Cell, Row};
use super::systems::System;
use super::table::{Column, Table};

const MARGIN: usize = 16;
const LINE: usize = 20;
const PANEL_WIDTH: usize = 440;
const NAME_WIDTH: f64 = 115.0;
const LONGEST_BAR: f64 = 250.0;

pub(super) fn svg(table: &Table) -> String {
    let panel_height = (table.columns.len() + 2) * LINE;
    let mut parts = Vec::new();
    for (index, row) in table.rows.iter().enumerate() {
        let (x, y) = (MARGIN + index % 2 * PANEL_WIDTH, 2 * MARGIN + index / 2 * panel_height);
        parts.push(format!(r#"<g transform="translate({x} {y})">"#));
        parts.extend(panel(row, &table.columns));
        parts.push("</g>".to_owned());
    }
    let titles: Vec<_> = table.columns.iter().map(|it| it.title.as_str()).collect();
    let mut height = 2 * MARGIN + table.rows.len().div_ceil(2) * panel_height;
    for note in table.notes().into_iter().chain([titles.join("; ")]) {
        let note = note.replace('&', "&amp;").replace('<', "&lt;");
        parts.push(format!(r#"<text x="{MARGIN}" y="{height}" font-size="11">{note}</text>"#));
        height += LINE;
    }
    let (width, body) = (2 * (MARGIN + PANEL_WIDTH), parts.join("\n"));
    format!(
        r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" font-family="sans-serif" font-size="12">
<title>The same work on Meros and its peers</title>
<rect width="{width}" height="{height}" fill="white"/>
{body}
</svg>
"#
    )
}

fn panel(row: &Row, columns: &[Column]) -> Vec<String> {
    let largest = row.cells.iter().filter_map(|it| it.value()).fold(f64::MIN_POSITIVE, f64::max);
    let mut parts = vec![format!(r#"<text font-weight="bold">{}</text>"#, row.title)];
    let shown = columns.iter().zip(&row.cells).filter(|(_, cell)| **cell != Cell::NotMeasured);
    for (index, (column, cell)) in shown.enumerate() {
        let (name, y) = (column.system.name(), (index + 1) * LINE);
        let length = cell.value().unwrap_or(0.0) / largest * LONGEST_BAR;
        let (top, end) = (y - 11, NAME_WIDTH + length + 5.0);
        let colour = match column.system {
            System::Meros => "#1d5fc4",
            System::MerosInit | System::MerosDocker => "#86b1ee",
            System::Nomad | System::Swarm | System::Kubernetes => "#9aa0a8",
        };
        parts.push(format!(
            r#"<text y="{y}">{name}</text><text x="{end:.1}" y="{y}">{cell}</text>
<rect x="{NAME_WIDTH}" y="{top}" width="{length:.1}" height="14" fill="{colour}"/>"#
        ));
    }
    parts
}
