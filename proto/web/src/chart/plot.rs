//! One chart: its axes, lines and legend.

use maud::{Html, html};

use super::Unit;

pub struct Chart {
    pub title: &'static str,
    pub unit: Unit,
    pub lines: Vec<Line>,
}

pub struct Line {
    pub name: &'static str,
    pub style: Style,
    /// One for each step. `None` is a gap.
    pub values: Vec<Option<f32>>,
}

/// Those that share a chart differ in more than their colour.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Style {
    Area,
    BadArea,
    Solid,
    Dotted,
    /// Dashed, for what is allocated.
    Limit,
    /// For events. The legend has their sum.
    Bars,
}

impl Chart {
    /// `times` has the horizontal axis and its marks.
    pub(super) fn render(&self, times: &Html) -> Html {
        let lines = Vec::from_iter(self.lines.iter().filter(|it| it.known().next().is_some()));
        let ticks = self.unit.ticks(lines.iter().map(|it| it.highest()).fold(0.0, f64::max));
        let top = ticks.last().map_or(1.0, |it| it.0);
        let text = |value: Option<f64>| value.map_or("–".to_owned(), |it| self.unit.format(it));
        let peaks =
            lines.iter().map(|it| format!("{} up to {}", it.name, text(Some(it.highest()))));
        let summary = format!("{}: {}", self.title, Vec::from_iter(peaks).join(", "));
        let steps = self.lines.first().map_or(1, |it| it.values.len());
        html! {
            figure.chart {
                figcaption { h3 { (self.title) } span.when {} }
                svg.plot role="img" tabindex="0" aria-label=(summary) {
                    @for (value, label) in &ticks {
                        @let y = format!("{:.1}%", 100.0 - value / top * 100.0);
                        line.grid x2="100%" y1=(y) y2=(y) {}
                        text x="-6" y=(y) dy="0.32em" text-anchor="end" { (label) }
                    }
                    (times)
                    svg viewBox={ "0 0 " (steps) " 100" } preserveAspectRatio="none" {
                        @for line in &lines { (line.render(top)) }
                    }
                    line.cursor y2="100%" {}
                }
                ul.legend {
                    @for line in &lines {
                        @let all = Vec::from_iter(line.values.iter().map(|it| text(it.map(f64::from))));
                        @let figure = text(line.figure());
                        li class=(line.class()) {
                            (line.name) " " b data-values=(all.join("|")) data-figure=(figure) { (figure) }
                        }
                    }
                }
            }
        }
    }

    pub fn is_empty(&self) -> bool {
        self.lines.iter().all(|it| it.known().next().is_none())
    }
}

impl Line {
    fn known(&self) -> impl Iterator<Item = f64> {
        self.values.iter().flatten().copied().map(f64::from)
    }

    fn highest(&self) -> f64 {
        self.known().fold(0.0, f64::max)
    }

    /// What the legend shows. The last step may have only just begun.
    fn figure(&self) -> Option<f64> {
        match self.style {
            Style::Bars => Some(self.known().sum()),
            _ => self.values.iter().rev().take(2).find_map(|it| it.map(f64::from)),
        }
    }

    fn class(&self) -> &'static str {
        match self.style {
            Style::Area => "area busy",
            Style::BadArea => "area bad",
            Style::Solid => "good",
            Style::Dotted => "dotted warn",
            Style::Limit => "limit",
            Style::Bars => "bars bad",
        }
    }

    /// A step is one unit wide, and `top` is at 0 of 100 units.
    fn render(&self, top: f64) -> Html {
        let points = self.values.iter().enumerate();
        let points =
            points.filter_map(|(x, it)| Some((x, 100.0 - f64::from((*it)?) / top * 100.0)));
        let (points, mut stroke, mut fill) = (Vec::from_iter(points), String::new(), String::new());
        for run in points.chunk_by(|a, b| a.0 + 1 == b.0) {
            if self.style == Style::Bars {
                let bars = run.iter().filter(|(_, y)| *y < 100.0);
                fill.extend(bars.map(|(x, y)| format!("M{x} 100V{:.1}h1V100Z", y.min(98.0))));
                continue;
            }
            // From edge to edge, so that a single step is visible too.
            let ((first, y), (last, _)) = (run[0], run[run.len() - 1]);
            let middles = String::from_iter(run.iter().map(|(x, y)| format!("L{x}.5 {y:.1}")));
            let path = format!("M{first} {y:.1}{middles}H{}", last + 1);
            if matches!(self.style, Style::Area | Style::BadArea) {
                fill += &format!("{path}V100H{first}Z");
            }
            stroke += &path;
        }
        html! { g class=(self.class()) { path.fill d=(fill) {} path.stroke d=(stroke) {} } }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_line_crosses_a_gap_and_an_old_value_is_not_the_current_one() {
        let values = vec![Some(1.0), Some(2.0), None, Some(0.0), None, None];
        let line = Line { name: "used", style: Style::Solid, values };
        let drawn = line.render(2.0).into_string();
        assert!(drawn.contains("\"M0 50.0L0.5 50.0L1.5 0.0H2M3 100.0L3.5 100.0H4\""), "{drawn}");
        assert_eq!(line.figure(), None);
    }
}
