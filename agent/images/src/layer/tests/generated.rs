//! Generates layers that Docker unpacks: few names, so that entries meet those of their own and lower layers.

use std::collections::{BTreeMap, BTreeSet};

use proptest::collection::vec;
use proptest::prelude::{Just, Strategy, any, prop_oneof};
use proptest::sample::{Index, select};
use tar::{EntryType, Header};

use crate::test_images::Layer;

pub(super) const LAYERS: usize = 4;
const NAMES: [&str; 3] = ["a", "b", "c"];

/// A part of an image, below a directory of its own.
#[derive(Debug, Clone)]
pub(super) struct Case {
    /// Docker resets the attributes of a directory that a layer only implies, while containerd and Meros keep them.
    /// So such a case has only directories with the default attributes.
    implies_parents: bool,
    layers: Vec<Vec<Step>>,
}

#[derive(Debug, Clone)]
struct Step {
    path: Vec<&'static str>,
    action: Action,
    mode: u32,
    owner: (u64, u64),
    modified: u64,
    spelling: Spelling,
}

#[derive(Debug, Clone)]
enum Action {
    File(String),
    Sparse,
    Directory,
    Fifo,
    /// To a path that may not exist.
    Symlink(Vec<&'static str>),
    /// To a directory of this layer, absolute or not.
    LinkToDirectory(Index, bool),
    HardLink(Index),
    Whiteout,
    Opaque,
}

#[derive(Debug, Clone, Copy)]
enum Spelling {
    Plain,
    Dotted,
    Absolute,
    Detour,
    Pax,
    GnuLong,
}

/// What a layer has at a real path so far.
#[derive(Clone, PartialEq)]
enum Node {
    Directory,
    File,
    /// With the real path of the directory that it leads to.
    Link(String),
    /// Nothing may follow at or below it.
    Closed,
}

pub(super) fn cases() -> impl Strategy<Value = Case> {
    let path = || vec(select(&NAMES[..]), 1..4);
    let action = prop_oneof![
        4 => select(&["", "x", "longer"][..]).prop_map(|it| Action::File(it.to_owned())),
        1 => Just(Action::Sparse),
        3 => Just(Action::Directory),
        1 => Just(Action::Fifo),
        1 => path().prop_map(Action::Symlink),
        4 => any::<(Index, bool)>().prop_map(|(index, is_absolute)| Action::LinkToDirectory(index, is_absolute)),
        2 => any::<Index>().prop_map(Action::HardLink),
        2 => Just(Action::Whiteout),
        1 => Just(Action::Opaque),
    ];
    use Spelling::{Absolute, Detour, Dotted, GnuLong, Pax, Plain};
    let spelling = select(&[Plain, Dotted, Absolute, Detour, Pax, GnuLong][..]);
    let id = || select(&[0, 0, 1000, 3_000_000][..]);
    let mode = select(&[0o644, 0o755, 0o4755, 0o2750, 0o1777, 0][..]);
    let step = (path(), action, mode, (id(), id()), 1..2_000_000_000_u64, spelling).prop_map(
        |(path, action, mode, owner, modified, spelling)| Step {
            path,
            action,
            mode,
            owner,
            modified,
            spelling,
        },
    );
    (any::<bool>(), vec(vec(step, 0..10), LAYERS))
        .prop_map(|(implies_parents, layers)| Case { implies_parents, layers })
}

impl Case {
    /// Adds its entries below `root` to the layer of this number.
    pub(super) fn write(&self, root: &str, number: usize, layer: Layer) -> Layer {
        let nodes = BTreeMap::from([(root.to_owned(), Node::Directory)]);
        let layer = layer.entry(EntryType::Directory, root, b"", |_| ());
        let mut writer = Writer {
            root,
            implies_parents: self.implies_parents,
            nodes,
            names: BTreeSet::new(),
            layer,
        };
        for step in &self.layers[number] {
            let before = writer.nodes.clone();
            if writer.add(step).is_none() && self.implies_parents {
                writer.nodes = before;
            }
        }
        writer.layer
    }
}

struct Writer<'a> {
    root: &'a str,
    implies_parents: bool,
    nodes: BTreeMap<String, Node>,
    /// Docker refuses a layer that has a name twice.
    names: BTreeSet<String>,
    layer: Layer,
}

impl Writer<'_> {
    /// `None`: the step is left out, because overlay2 refuses it or no builder writes it.
    fn add(&mut self, step: &Step) -> Option<()> {
        let (last, parents) = step.path.split_last()?;
        let (mut written, mut real) = (self.root.to_owned(), self.root.to_owned());
        for parent in parents {
            (written, real) = (format!("{written}/{parent}"), format!("{real}/{parent}"));
            match self.nodes.get(&real).cloned() {
                Some(Node::Directory) => {}
                Some(Node::Link(target)) => real = target,
                Some(Node::File | Node::Closed) => return None,
                None if self.implies_parents => {
                    self.nodes.insert(real.clone(), Node::Directory);
                }
                None => {
                    self.nodes.insert(real.clone(), Node::Directory);
                    self.names.insert(written.clone());
                    self.entry(step, EntryType::Directory, &written, b"");
                }
            }
        }
        let (name, path) = (format!("{written}/{last}"), format!("{real}/{last}"));
        self.names.insert(name.clone()).then_some(())?;
        let node = match (&step.action, self.nodes.get(&path)) {
            (Action::Opaque, _) => {
                let mark = format!("{real}/.wh..wh..opq");
                self.nodes.insert(mark, Node::Closed).is_none().then_some(())?;
                self.entry(step, EntryType::Regular, &format!("{written}/.wh..wh..opq"), b"");
                return Some(());
            }
            (Action::Directory, None | Some(Node::Directory)) => {
                self.entry(step, EntryType::Directory, &name, b"");
                Node::Directory
            }
            (Action::File(data), None | Some(Node::File)) => {
                self.entry(step, EntryType::Regular, &name, data.as_bytes());
                Node::File
            }
            (_, Some(_)) => return None,
            (Action::Sparse, None) => {
                let real_name = format!("GNU.sparse.name={name}");
                let records = [
                    &real_name,
                    "GNU.sparse.size=9",
                    "GNU.sparse.numblocks=2",
                    "GNU.sparse.map=1,2,5,1",
                ];
                self.layer =
                    std::mem::take(&mut self.layer).pax(&records).file("GNUSparseFile.0/f", "abc");
                Node::File
            }
            (Action::Fifo, None) => {
                self.entry(step, EntryType::Fifo, &name, b"");
                Node::Closed
            }
            (Action::Symlink(target), None) => {
                self.entry(step, EntryType::Symlink, &name, target.join("/").as_bytes());
                Node::Closed
            }
            (Action::LinkToDirectory(index, is_absolute), None) => {
                let target = self.pick(index, &Node::Directory)?;
                let up = if *is_absolute {
                    "/".to_owned()
                } else {
                    "../".repeat(path.matches('/').count())
                };
                self.entry(step, EntryType::Symlink, &name, format!("{up}{target}").as_bytes());
                Node::Link(target)
            }
            (Action::HardLink(index), None) => {
                let target = self.pick(index, &Node::File)?;
                self.entry(step, EntryType::Link, &name, target.as_bytes());
                Node::File
            }
            (Action::Whiteout, None) => {
                self.entry(step, EntryType::Regular, &format!("{written}/.wh.{last}"), b"");
                Node::Closed
            }
        };
        self.nodes.insert(path, node);
        Some(())
    }

    fn pick(&self, index: &Index, wanted: &Node) -> Option<String> {
        let all = Vec::from_iter(self.nodes.iter().filter(|it| it.1 == wanted).map(|it| it.0));
        (!all.is_empty()).then(|| (*index.get(&all)).clone())
    }

    fn entry(&mut self, step: &Step, kind: EntryType, name: &str, data: &[u8]) {
        let is_default = kind == EntryType::Directory && self.implies_parents;
        let attributes = |header: &mut Header| {
            if !is_default {
                header.set_mode(step.mode);
                header.set_uid(step.owner.0);
                header.set_gid(step.owner.1);
            }
            header.set_mtime(step.modified);
        };
        let layer = std::mem::take(&mut self.layer);
        let (layer, name) = match step.spelling {
            Spelling::Plain => (layer, name.to_owned()),
            Spelling::Dotted => (layer, format!("./{name}")),
            Spelling::Absolute => (layer, format!("/{name}")),
            Spelling::Detour => (layer, format!("nowhere/..//{name}")),
            Spelling::Pax => {
                (layer.pax(&[&format!("path={name}"), "mtime=77.25"]), "short".to_owned())
            }
            Spelling::GnuLong => (
                layer.entry(EntryType::GNULongName, "long", name.as_bytes(), |_| ()),
                "short".to_owned(),
            ),
        };
        self.layer = layer.entry(kind, &name, data, attributes);
    }
}
