//! Draws a layout. Lengths are in pixels.

use maud::{Html, html};

use super::layout::Layout;
use crate::show;

const HEIGHT: usize = 46;
const ROW: f64 = 60.0;
const GAP: usize = 56;
const PADDING: usize = 12;
/// Of the monospaced font of names.
const CHARACTER_WIDTH: usize = 8;
const NAME_CHARACTERS_MAX: usize = 28;

pub struct Node<'a> {
    pub name: &'a str,
    /// See [`show::state`].
    pub state: &'a str,
    pub url: String,
    pub is_current: bool,
}

pub struct Edge {
    /// Indices of nodes.
    pub from: usize,
    pub to: usize,
    /// `bad` is dashed, and `warn` dotted.
    pub tone: &'static str,
    pub title: String,
}

pub fn draw(label: &str, nodes: &[Node<'_>], edges: &[Edge]) -> Html {
    let layout = Layout::of(nodes.len(), &Vec::from_iter(edges.iter().map(|it| (it.from, it.to))));
    let longest = nodes.iter().map(|it| it.name.chars().count()).max().unwrap_or(0);
    let width = longest.clamp(10, NAME_CHARACTERS_MAX) * CHARACTER_WIDTH + 2 * PADDING;
    let corners =
        Vec::from_iter(layout.points.iter().map(|it| {
            (PADDING + it.layer * (width + GAP), PADDING + (it.y * ROW).round() as usize)
        }));
    let (right, bottom) =
        corners.iter().fold((0, 0), |most, it| (it.0.max(most.0), it.1.max(most.1)));
    // The Tab key follows the picture.
    let mut placed = Vec::from_iter(corners.iter().zip(nodes));
    placed.sort_by_key(|it| it.0);
    html! {
        div.graph {
            svg role="group" aria-label=(label) width=(right + width + PADDING) height=(bottom + HEIGHT + PADDING) {
                @for (edge, path) in edges.iter().zip(&layout.paths) {
                    @let path = Vec::from_iter(path.iter().map(|it| corners[*it]));
                    @if let Some((x, y)) = path.last() {
                        g class={ "edge " (edge.tone) } {
                            title { (edge.title) }
                            path d=(line(&path, width)) {}
                            path.head d={ "M" (x) " " (y + HEIGHT / 2) "l-8 -4v8z" } {}
                        }
                    }
                }
                @for ((x, y), node) in placed {
                    a href=(node.url) class=(show::tone(node.state)) aria-current=[node.is_current.then_some("true")] {
                        title { (node.name) ": " (node.state) }
                        rect x=(x) y=(y) width=(width) height=(HEIGHT) rx="6" {}
                        text.name x=(x + PADDING) y=(y + 19) { (shortened(node.name)) }
                        text x=(x + PADDING) y=(y + 36) { (node.state) }
                    }
                }
            }
        }
    }
}

/// Level within layers, and curved between them.
fn line(corners: &[(usize, usize)], width: usize) -> String {
    let mut line = format!("M{} {}", corners[0].0 + width, corners[0].1 + HEIGHT / 2);
    for (from, to) in corners.iter().zip(&corners[1..]).filter(|(from, to)| from.1 != to.1) {
        let (drop, length) = (to.1 as i64 - from.1 as i64, GAP - 8);
        line += &format!("H{}c{1} 0 {1} {drop} {length} {drop}", from.0 + width, length / 2);
    }
    line + &format!("H{}", corners[corners.len() - 1].0 - 8)
}

/// Related names often differ only at one end, so the middle is left out.
fn shortened(name: &str) -> String {
    let (count, half) = (name.chars().count(), NAME_CHARACTERS_MAX / 2);
    match count > NAME_CHARACTERS_MAX {
        true => name
            .chars()
            .take(half - 1)
            .chain(['…'])
            .chain(name.chars().skip(count - half))
            .collect(),
        false => name.to_owned(),
    }
}
