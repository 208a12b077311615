//! Orders the changes that make the copy equal to the tree.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, BufRead, Write};
use std::ops::Range;

use super::listing::{CHUNK_BYTES, Item, Kind, Listing, Name, Selection, bytes_of, split};
use super::scan::list_all;
use super::tree::{Tree, naming, next_data, read_range};
use super::wire::{self, Change, Order, Part, broken};

/// The side that has the files. Errors name the file, and end its use. A new one goes on with what the copy has.
pub struct Sender {
    tree: Tree,
    input: Box<dyn BufRead + Send>,
    out: Box<dyn Write + Send>,
    copy: Listing,
}

impl Sender {
    /// Learns what the copy has.
    ///
    /// # Errors
    /// The connection broke.
    pub fn begin(
        mut tree: Tree,
        input: Box<dyn BufRead + Send>,
        mut out: Box<dyn Write + Send>,
    ) -> io::Result<Self> {
        tree.seed = RandomState::new().hash_one(());
        wire::write(&mut out, &(wire::VERSION, tree.seed))?;
        let mut sender = Self { tree, input, out, copy: Listing::new() };
        sender.copy = sender.list(None)?;
        Ok(sender)
    }

    /// Sends what the copy lacks, while tasks may change the tree. Returns the bytes of data that were sent.
    ///
    /// # Errors
    /// A file can't be read, or the connection broke.
    pub fn send_round(&mut self) -> io::Result<u64> {
        let own = list_all(&self.tree, |name| self.copy.contains_key(name))?;
        let (_, sent) = send_changes(&self.tree, &own, &self.copy, &mut *self.out)?;
        drop(own);
        self.copy = self.list(None)?;
        Ok(sent)
    }

    /// The last round, when nothing changes the tree any more. It reads the tree once, and the receiver reads only
    /// what it has changed.
    ///
    /// # Errors
    /// As for a round, or the copy differs afterwards.
    pub fn finish(mut self) -> io::Result<()> {
        self.tree.is_live = false;
        let own = list_all(&self.tree, |_| true)?;
        let (changed, _) = send_changes(&self.tree, &own, &self.copy, &mut *self.out)?;
        let found = self.list(Some(changed.clone()))?;
        for (name, chunks) in changed {
            let mut expected = own[&name].clone();
            expected.chunks.retain(|it| chunks.binary_search(&it.0).is_ok());
            if found.get(&name) != Some(&expected) {
                let why = "the copy differs from the original in contents, owner or attributes";
                return naming(&name, Err(io::Error::other(why)));
            }
        }
        wire::write(&mut self.out, &Order::End)?;
        self.out.flush().map_err(broken)
    }

    fn list(&mut self, selection: Option<Selection>) -> io::Result<Listing> {
        wire::write(&mut self.out, &Order::List(selection))?;
        self.out.flush().map_err(broken)?;
        wire::read(&mut self.input)
    }
}

/// Orders the changes that turn `copy` into `own`. Returns what they concern, and the bytes of data.
pub(super) fn send_changes(
    tree: &Tree,
    own: &Listing,
    copy: &Listing,
    out: &mut dyn Write,
) -> io::Result<(Selection, u64)> {
    let mut round = Round { tree, out, buffer: Vec::new(), sent: 0 };
    Ok((tree.act(|| round.send(own, copy))?, round.sent))
}

/// How a copy differs, in the order of the names.
#[derive(Default)]
struct Differences<'a> {
    removed: Vec<&'a Name>,
    /// With what the copy has, if that stays.
    changed: Vec<(&'a Name, &'a Item, Option<&'a Item>)>,
}

impl<'a> Differences<'a> {
    fn between(own: &'a Listing, copy: &'a Listing) -> Self {
        let (mut all, mut copy) = (Self::default(), copy.iter().peekable());
        for (name, item) in own {
            while let Some((gone, _)) = copy.next_if(|it| it.0 < name) {
                all.removed.push(gone);
            }
            let mut old = copy.next_if(|it| it.0 == name).map(|it| it.1);
            let is_parted = matches!(&item.kind, Kind::Link(first) if all.removed.binary_search(&first).is_ok());
            all.removed.extend(old.take_if(|it| is_parted || !it.can_become(item)).map(|_| name));
            all.changed.extend((old != Some(item)).then_some((name, item, old)));
        }
        all.removed.extend(copy.map(|it| it.0));
        all
    }

    /// Those that change, or whose entries do.
    fn folders(&self) -> BTreeSet<&'a [u8]> {
        let created = self.changed.iter().filter(|it| it.2.is_none()).map(|it| it.0);
        let parents = created.chain(self.removed.iter().copied()).filter_map(|it| split(it));
        let changed = self.changed.iter().filter(|it| it.1.is_folder()).map(|it| &it.0[..]);
        parents.map(|it| it.0).chain(changed).collect()
    }
}

struct Round<'a> {
    tree: &'a Tree,
    out: &'a mut dyn Write,
    buffer: Vec<u8>,
    sent: u64,
}

impl Round<'_> {
    fn send(&mut self, own: &Listing, copy: &Listing) -> io::Result<Selection> {
        let differences = Differences::between(own, copy);
        let (folders, mut changed) = (differences.folders(), Selection::new());
        for name in folders.iter().filter(|it| copy.get(**it).is_some_and(Item::is_folder)) {
            self.order(name, Change::Unlock)?;
        }
        for name in differences.removed.iter().rev() {
            self.order(name, Change::Remove)?;
        }
        for (name, item, old) in differences.changed {
            changed.insert(name.clone(), naming(name, self.send_item(name, item, old))?);
            if let Kind::Link(first) = &item.kind {
                changed.entry(first.clone()).or_default();
            }
        }
        for name in folders.into_iter().rev() {
            let Some(item) = own.get(name).filter(|it| it.is_folder()) else { continue };
            self.order(name, Change::Lock(item.attributes.clone()))?;
            changed.entry(name.to_vec()).or_default();
        }
        Ok(changed)
    }

    /// Returns the chunks that it has changed.
    fn send_item(&mut self, name: &[u8], item: &Item, old: Option<&Item>) -> io::Result<Vec<u64>> {
        let Some(old) = old else {
            self.order(name, Change::Create(item.kind.clone(), item.attributes.clone()))?;
            if let Kind::File { length } = item.kind {
                self.send_parts(name, std::iter::once(0..length), false)?;
            }
            return Ok(item.chunks.iter().map(|it| it.0).collect());
        };
        let chunks = item.differing_chunks(old);
        if let Kind::File { length } = item.kind {
            self.order(name, Change::Update(length, item.attributes.clone()))?;
            self.send_parts(name, chunks.iter().map(|it| bytes_of(*it, length)), true)?;
        }
        Ok(chunks)
    }

    fn send_parts(
        &mut self,
        name: &[u8],
        ranges: impl Iterator<Item = Range<u64>>,
        overwrites: bool,
    ) -> io::Result<()> {
        let Some(opened) = self.tree.read(name)? else { return wire::write(self.out, &Part::End) };
        for mut rest in ranges {
            while !rest.is_empty() {
                let data = next_data(&opened, rest.clone())?;
                if overwrites && rest.start < data.start {
                    wire::write(self.out, &Part::Hole(rest.start..data.start))?;
                }
                wire::write(self.out, &Part::Data(data.clone()))?;
                for start in data.clone().step_by(CHUNK_BYTES as usize) {
                    let piece = start..data.end.min(start + CHUNK_BYTES);
                    let bytes = read_range(&opened.0, piece, &mut self.buffer)?;
                    self.out.write_all(bytes).map_err(broken)?;
                }
                self.sent += data.end - data.start;
                rest.start = data.end;
            }
        }
        wire::write(self.out, &Part::End)
    }

    fn order(&mut self, name: &[u8], change: Change) -> io::Result<()> {
        wire::write(self.out, &Order::Change(name.to_vec(), change))
    }
}
