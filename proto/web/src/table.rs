//! Tables with search and paging. Both are in the URL, and only the visible rows are rendered.

use std::ops::Range;

use maud::{Html, ToHtml, html};
use meros_runtime::http::Query;

use crate::link::url;
use crate::show;

const ROWS: usize = 50;
const SEARCH_WORDS_MAX: usize = 8;

/// The cells of a row.
#[macro_export]
macro_rules! cells {
    ($($cell:expr),* $(,)?) => { vec![$(::maud::html! { ($cell) }),*] };
}

/// What the user searches for.
#[derive(Clone)]
pub struct Search {
    words: Vec<String>,
    state: Option<String>,
}

impl Search {
    pub fn of(query: &Query) -> Self {
        let words = query.get("q").unwrap_or_default().split_whitespace().take(SEARCH_WORDS_MAX);
        Self {
            words: words.map(str::to_lowercase).collect(),
            state: query.filled("state").map(str::to_owned),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.words.is_empty() && self.state.is_none()
    }

    /// Whether the state is the chosen one, and each word occurs in one of `texts`, in any case.
    pub fn matches(&self, state: &str, texts: &[&str]) -> bool {
        self.state.as_ref().is_none_or(|wanted| wanted == state)
            && (self.words.is_empty() || {
                let text = texts.join(" ").to_lowercase();
                self.words.iter().all(|word| text.contains(word) || word == state)
            })
    }
}

#[must_use]
pub struct Table<'a> {
    query: &'a Query,
    /// Also the name of the parameter with its page number.
    title: &'static str,
    has_heading: bool,
    columns: &'a [&'a str],
    /// The states to choose from, if it has the page's search form.
    states: Option<&'a [&'a str]>,
    orders: &'a [&'a str],
    /// Without this text an empty table is left out.
    empty: Option<Html>,
}

impl<'a> Table<'a> {
    pub fn new(query: &'a Query, title: &'static str, columns: &'a [&'a str]) -> Self {
        Self { query, title, has_heading: true, columns, states: None, orders: &[], empty: None }
    }

    /// For a table that the page's title names.
    pub fn without_heading(self) -> Self {
        Self { has_heading: false, ..self }
    }

    /// Adds the form for a [`Search`], which the caller applies.
    pub fn searchable(self, states: &'a [&'a str]) -> Self {
        Self { states: Some(states), ..self }
    }

    /// Adds a choice of the parameter `order` to that form, which the caller applies too.
    pub fn ordered_by(self, orders: &'a [&'a str]) -> Self {
        Self { orders, ..self }
    }

    pub fn or(self, empty: impl ToHtml) -> Self {
        Self { empty: Some(empty.to_html()), ..self }
    }

    pub fn rows<T>(
        self,
        items: impl IntoIterator<Item = T>,
        row: impl FnMut(T) -> Vec<Html>,
    ) -> Html {
        let mut items = Vec::from_iter(items);
        let total = items.len();
        self.visible_rows(total, items.drain(self.visible(total)).map(row).collect())
    }

    /// The same in the order of `key`. Sorts no further than the current page.
    pub fn sorted_rows<T, K: Ord>(
        self,
        items: impl IntoIterator<Item = T>,
        key: impl Fn(&T) -> K,
        row: impl FnMut(&T) -> Vec<Html>,
    ) -> Html {
        let items = Vec::from_iter(items);
        let mut order: Vec<(K, usize)> = items.iter().map(key).zip(0..).collect();
        let visible = self.visible(items.len());
        if visible.end < order.len() {
            order.select_nth_unstable(visible.end);
        }
        order[..visible.end].sort_unstable();
        self.visible_rows(
            items.len(),
            order[visible].iter().map(|(_, at)| &items[*at]).map(row).collect(),
        )
    }

    /// The rows of the requested page, or of the last one if the list has become shorter.
    pub fn visible(&self, total: usize) -> Range<usize> {
        let page: usize = self.query.get(self.title).and_then(|it| it.parse().ok()).unwrap_or(1);
        let start = page.saturating_sub(1).min(total.saturating_sub(1) / ROWS) * ROWS;
        start..total.min(start + ROWS)
    }

    /// Renders the table from only its [`visible`](Self::visible) rows.
    pub fn visible_rows(&self, total: usize, rows: Vec<Vec<Html>>) -> Html {
        let is_filtered = self.states.is_some() && !Search::of(self.query).is_empty();
        let content = match (total, &self.empty) {
            (0, _) if is_filtered => html! { p.empty { "Nothing matches the search." } },
            (0, Some(empty)) => html! { p.empty { (empty) } },
            (0, None) => return Html::default(),
            _ => html! { (self.table(&rows)) (self.pager(total)) },
        };
        html! {
            div.toolbar {
                @if self.has_heading { h2 { (self.title) } }
                @if let Some(states) = self.states.filter(|_| total > 0 || is_filtered) {
                    (self.search_form(states))
                }
            }
            (content)
        }
    }

    fn table(&self, rows: &[Vec<Html>]) -> Html {
        let is_used = |at: &usize| {
            rows.iter().any(|row| row.get(*at).is_some_and(|cell| !crate::show::is_empty(cell)))
        };
        let used: Vec<usize> = (0..self.columns.len()).filter(is_used).collect();
        html! {
            table aria-label=(self.title) {
                thead { tr { @for at in &used { th scope="col" { (self.columns[*at]) } } } }
                tbody {
                    @for row in rows {
                        tr {
                            @for at in &used {
                                td data-label=(self.columns[*at]) { (show::list(row.get(*at))) }
                            }
                        }
                    }
                }
            }
        }
    }

    /// The form alone, for a page that shows its findings in another way.
    pub fn search_form(&self, states: &[&str]) -> Html {
        let label = format!("Search {}", self.title.to_lowercase());
        let chosen = self.query.get("state");
        html! {
            form #search role="search" data-keep {
                @for name in ["id", "framework", "path"] {
                    @if let Some(value) = self.query.get(name) { input type="hidden" name=(name) value=(value); }
                }
                input type="search" name="q" value=[self.query.get("q")]
                    aria-label=(label) placeholder=(label);
                @if !self.orders.is_empty() {
                    select name="order" aria-label="Order" {
                        @for order in self.orders {
                            option value=(order) selected[self.query.get("order") == Some(order)] { "By " (order) }
                        }
                    }
                }
                @if !states.is_empty() {
                    select name="state" aria-label="State" {
                        option value="" { "Any state" }
                        @for state in states { option selected[chosen == Some(state)] { (state) } }
                    }
                }
            }
        }
    }

    fn pager(&self, total: usize) -> Html {
        let Range { start, end } = self.visible(total);
        let link = |page: usize| {
            let page = page.to_string();
            let others = self.query.pairs().filter(|(name, _)| *name != self.title);
            url("", &Vec::from_iter(others.chain([(self.title, &*page)])))
        };
        html! {
            @if total > ROWS {
                nav.pager aria-label={ "Pages of " (self.title) } {
                    (show::count(start + 1)) " to " (show::count(end)) " of " (show::count(total))
                    @if start > 0 { a.button href=(link(start / ROWS)) { "Previous" } }
                    @if end < total { a.button href=(link(start / ROWS + 2)) { "Next" } }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_page_number_shows_sorted_rows() {
        let huge = usize::MAX.to_string();
        for (page, rows) in
            [("", 0..50), ("0", 0..50), ("-1", 0..50), ("2", 50..100), (&huge, 100..120)]
        {
            let (query, mut shown) = (Query::parse(&format!("N={page}")), Vec::new());
            let row = |number: &i32| {
                shown.push(*number);
                cells![number]
            };
            Table::new(&query, "N", &["n"]).sorted_rows((0..120).map(|n| n * 7 % 120), |n| *n, row);
            assert_eq!(shown, Vec::from_iter(rows), "{page}");
        }
    }

    #[test]
    fn a_search_needs_all_words_and_the_state() {
        for (query, found) in
            [("", true), ("q=+WEB+ärger", true), ("q=web+db", false), ("q=web&state=failed", false)]
        {
            assert_eq!(
                Search::of(&Query::parse(query)).matches("running", &["/web", "Ärger"]),
                found,
                "{query}"
            );
        }
    }
}
