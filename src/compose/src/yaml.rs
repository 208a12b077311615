//! Reads YAML into [`Node`]s, with anchors, merge keys, `!reset` and `!override`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::rc::Rc;

use granit_parser::{Event, Parser, ScalarStyle, StrInput, Tag};

use crate::node::{Content, Merge, Node, Origin};
use crate::report::Checked;

const DEPTH_MAX: usize = 64;

/// How many more bytes a project may take in memory. Aliases, `extends` and variables can each multiply a
/// small file.
#[derive(Debug)]
pub(crate) struct Budget(usize);

impl Default for Budget {
    fn default() -> Self {
        Self(16 << 20)
    }
}

impl Budget {
    pub(crate) fn spend(&mut self, bytes: usize) -> Result<(), String> {
        let too_large = "the YAML is larger than 16 MiB with its aliases and variables expanded";
        self.0 = self.0.checked_sub(bytes).ok_or(too_large)?;
        Ok(())
    }
}

/// The documents of a file that aren't empty.
pub(crate) fn parse(text: &str, origin: &Rc<Origin>, budget: &mut Budget) -> Checked<Vec<Node>> {
    Reader::new(text, origin, budget).documents()
}

/// The same, but `True` stays as it is written. Compose makes it `true`.
pub(crate) fn parse_as_written(text: &str, origin: &Rc<Origin>) -> Checked<Vec<Node>> {
    let mut budget = Budget::default();
    Reader { keeps_case: true, ..Reader::new(text, origin, &mut budget) }.documents()
}

struct Reader<'a> {
    text: &'a str,
    parser: Parser<'a, StrInput<'a>>,
    origin: &'a Rc<Origin>,
    budget: &'a mut Budget,
    anchors: BTreeMap<usize, Node>,
    /// Those of the last event.
    line: usize,
    column: u32,
    keeps_case: bool,
}

impl<'a> Reader<'a> {
    fn new(text: &'a str, origin: &'a Rc<Origin>, budget: &'a mut Budget) -> Self {
        let (parser, anchors) = (Parser::new_from_str(text), BTreeMap::new());
        Self { text, parser, origin, budget, anchors, line: 1, column: 1, keeps_case: false }
    }

    fn documents(mut self) -> Checked<Vec<Node>> {
        let mut documents = Vec::new();
        loop {
            match self.next()? {
                Event::StreamEnd { .. } => return Ok(documents),
                Event::DocumentStart { .. } => {
                    documents.extend(self.node(0)?.filter(|node| !node.is_null()));
                }
                _ => {}
            }
        }
    }

    fn next(&mut self) -> Checked<Event<'a>> {
        let next = self.parser.next().ok_or_else(|| self.error("the file ends too early"))?;
        let (event, span) = next.map_err(|error| {
            let (name, at) = (&self.origin.name, error.marker());
            let mut lines = self.text.lines().take(at.line());
            let hint = lines.position(|line| line.contains('\u{a0}'));
            let hint = hint.map(|index| format!("; line {} has a no-break space", index + 1));
            let why = error.info() + &hint.unwrap_or_default();
            format!("{name}:{}:{}: not valid YAML: {why}", at.line(), at.col() + 1)
        })?;
        self.line = span.start.line();
        self.column = u32::try_from(span.start.col() + 1).unwrap_or(u32::MAX);
        Ok(event)
    }

    /// The next value, or `None` at the end of a list or mapping.
    fn node(&mut self, depth: usize) -> Checked<Option<Node>> {
        if depth > DEPTH_MAX {
            return Err(self.too_deep());
        }
        let event = self.next()?;
        let (line, column, merge) = (self.line, self.column, self.merge_of(event.tag())?);
        let mut is_plain = false;
        let content = match &event {
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => return Ok(None),
            Event::Alias { anchor_id, .. } => return self.alias(*anchor_id, depth).map(Some),
            Event::Scalar { value, style, .. } => {
                self.spend(value.len())?;
                let is_text = !matches!(style, ScalarStyle::Plain { .. })
                    || event.tag().is_some_and(|tag| tag.is_yaml_core_schema_tag("str"));
                is_plain = !is_text;
                match &**value {
                    "" | "~" | "null" | "Null" | "NULL" if !is_text => Content::Null,
                    "True" | "TRUE" | "False" | "FALSE" if !is_text && !self.keeps_case => {
                        Content::Text(value.to_ascii_lowercase())
                    }
                    text => Content::Text(text.to_owned()),
                }
            }
            Event::SequenceStart { .. } => {
                let items = std::iter::from_fn(|| self.node(depth + 1).transpose());
                Content::List(items.collect::<Checked<_>>()?)
            }
            Event::MappingStart { .. } => Content::Map(self.mapping(depth + 1)?),
            _ => return Err(self.error("a value is expected")),
        };
        self.spend(size_of::<Node>())?;
        let (origin, path) = (self.origin.clone(), String::new());
        let node = Node { content, origin, line, column, is_plain, path, merge };
        if let Some(id) = event.anchor_id() {
            self.spend(node.weight())?;
            self.anchors.insert(id, node.clone());
        }
        Ok(Some(node))
    }

    fn alias(&mut self, id: usize, depth: usize) -> Checked<Node> {
        let node = self.anchors.get(&id).cloned();
        let node = node.ok_or_else(|| self.error("an alias can't be inside its own anchor"))?;
        self.spend(node.weight())?;
        if depth + height(&node) > DEPTH_MAX { Err(self.too_deep()) } else { Ok(node) }
    }

    fn mapping(&mut self, depth: usize) -> Checked<Vec<(String, Node)>> {
        let (mut entries, mut keys, mut inherited) = (Vec::new(), BTreeSet::new(), Vec::new());
        while let Some(key) = self.node(depth)? {
            let name = key.text().map_err(|_| key.message("a key must be text; quote {{ }}"))?;
            let mut value = self.node(depth)?.ok_or_else(|| key.message("has no value"))?;
            (value.line, value.column) = (key.line, key.column);
            let is_merge = name == "<<" && key.is_plain;
            match value.content {
                Content::List(sources) if is_merge => inherited.extend(sources),
                _ if is_merge => inherited.push(value),
                _ if keys.insert(name.to_owned()) => entries.push((name.to_owned(), value)),
                _ => return Err(key.message(format_args!("the key {name:?} is repeated"))),
            }
        }
        // The mapping's own keys win, and then those of earlier sources.
        for source in inherited {
            let Content::Map(more) = source.content else {
                return Err(source.message("<< needs a mapping, or a list of mappings"));
            };
            entries.extend(more.into_iter().filter(|(key, _)| keys.insert(key.clone())));
        }
        Ok(entries)
    }

    fn merge_of(&self, tag: Option<&Tag>) -> Checked<Merge> {
        match tag.filter(|tag| !tag.is_yaml_core_schema()).map(Tag::original).as_deref() {
            None => Ok(Merge::Combine),
            Some("!override") => Ok(Merge::Replace),
            Some("!reset") => Ok(Merge::Remove),
            Some(other) => {
                Err(self.error(format_args!("unknown tag {other}; quote it if it is text")))
            }
        }
    }

    fn spend(&mut self, bytes: usize) -> Checked {
        self.budget.spend(bytes).map_err(|why| self.error(why))
    }

    fn too_deep(&self) -> String {
        self.error(format_args!("values are nested deeper than {DEPTH_MAX} levels"))
    }

    fn error(&self, why: impl Display) -> String {
        format!("{}:{}: {why}", self.origin.name, self.line)
    }
}

fn height(node: &Node) -> usize {
    let below = match &node.content {
        Content::List(items) => items.iter().map(height).max(),
        Content::Map(entries) => entries.iter().map(|(_, value)| height(value)).max(),
        _ => None,
    };
    below.map_or(0, |height| height + 1)
}
