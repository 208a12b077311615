//! The addresses of the masters: those that were configured, and those that masters reported last.

use std::fs;
use std::path::PathBuf;

use meros_agent_base::registration::Registration;
use meros_runtime::tls::membership::Announcement;
use tokio::sync::watch;
use tracing::warn;

/// The masters that an agent can go to, and whose turn it is.
#[derive(Debug, Default)]
pub struct Masters {
    given: Vec<String>,
    said: Vec<String>,
    /// With which the agent was registered last. It is tried after all others: a host that is gone answers
    /// nothing for a while.
    lost: Option<String>,
    /// Who leads, by the word of the master that was asked last.
    leader: Option<String>,
    /// Whether the last one was tried by such a word: two that send to each other are left alone.
    was_referred: bool,
    /// What they said is kept here for the next start: those that were given may be gone by then. Only
    /// where masters have certificates: somebody else may be there.
    file: Option<PathBuf>,
    turn: usize,
    authority: watch::Sender<Announcement>,
    /// What [`Self::all`] returns, for those who follow it.
    known: watch::Sender<Vec<String>>,
    /// What a master has said since this process started.
    members: watch::Sender<Vec<String>>,
    losses: watch::Sender<String>,
    registration: watch::Sender<Option<Registration>>,
}

impl Masters {
    /// These, which must be at least one.
    pub fn new(given: Vec<String>) -> Self {
        Self { given, ..Self::default() }
    }

    /// Those that were given, and those that an earlier start kept in `file`.
    pub fn kept_in(given: Vec<String>, file: PathBuf) -> Self {
        let said = fs::read_to_string(&file).unwrap_or_default();
        let said = said.lines().map(str::to_owned).collect();
        Self { given, said, file: Some(file), ..Self::default() }
    }

    /// How many there are.
    pub(super) fn len(&self) -> usize {
        self.all().count()
    }

    /// All of them. Who has had a master goes by what that one said: whoever comes to lead next is first there.
    pub fn all(&self) -> impl Iterator<Item = &String> {
        let (first, then) = match self.lost {
            Some(_) => (&self.said, &self.given),
            None => (&self.given, &self.said),
        };
        first.iter().chain(then.iter().filter(|master| !first.contains(master)))
    }

    /// The master to try now: the reported leader, or else the next in turn.
    pub fn choose(&mut self) -> String {
        self.was_referred = self.leader.is_some();
        if let Some(leader) = self.leader.take() {
            return leader;
        }
        let is_other = |master: &&String| Some(*master) != self.lost.as_ref();
        let (others, count) = (self.all().filter(is_other).count(), self.len());
        let turn = self.turn % count.max(1);
        let next = match turn < others {
            true => self.all().filter(is_other).nth(turn),
            false => self.lost.as_ref(),
        };
        let next = next.cloned().unwrap_or_default();
        self.turn = turn + 1;
        next
    }

    /// The agent was registered with `master`, and is no more.
    pub fn lose(&mut self, master: String) {
        (self.lost, self.turn) = (Some(master), 0);
    }

    /// Reports each leader that was replaced while its stream was open.
    pub(crate) fn losses(&self) -> watch::Receiver<String> {
        self.losses.subscribe()
    }

    pub(super) fn report_replaced(&self, master: &str) {
        self.losses.send_replace(master.to_owned());
    }

    /// With whom the agent is registered, now and from now on.
    pub(crate) fn registration(&self) -> watch::Receiver<Option<Registration>> {
        self.registration.subscribe()
    }

    pub(super) fn set_registration(&self, registration: Option<Registration>) {
        self.registration.send_replace(registration);
    }

    /// The master that was lost.
    pub fn lost(&self) -> Option<&str> {
        self.lost.as_deref()
    }

    /// A master that doesn't lead says who does, if it knows. Whether that one is to be tried at once.
    pub fn refer(&mut self, leader: Option<String>) -> bool {
        self.leader = leader.filter(|_| !self.was_referred);
        self.leader.is_some()
    }

    /// A master says who all are.
    pub fn say(&mut self, masters: Vec<String>) {
        if masters.is_empty() {
            return;
        }
        self.members.send_if_modified(|old| std::mem::replace(old, masters.clone()) != masters);
        if masters == self.said {
            return;
        }
        if let Some(file) = &self.file
            && let Err(error) = meros_runtime::private::write(file, masters.join("\n"))
        {
            warn!(%error, file = %file.display(), "could not write down where the masters are");
        }
        self.said = masters;
        self.known.send_replace(self.all().cloned().collect());
    }

    /// All of them, now and from now on.
    pub(crate) fn follow(&self) -> watch::Receiver<Vec<String>> {
        self.known.send_replace(self.all().cloned().collect());
        self.known.subscribe()
    }

    /// The masters that the leader names, now and from now on.
    pub(super) fn members(&self) -> watch::Receiver<Vec<String>> {
        self.members.subscribe()
    }

    /// A master says from which authority certificates are to be. A token stays until there is another authority.
    pub(super) fn say_authority(&mut self, authority: String, token: &str) {
        let token = token.parse().ok();
        self.authority.send_if_modified(|known| {
            let is_news =
                !authority.is_empty() && (known.authority != authority || token.is_some());
            if is_news {
                *known = Announcement { authority, token };
            }
            is_news
        });
    }

    /// What they say of it, now and from now on.
    pub(crate) fn authority(&self) -> watch::Receiver<Announcement> {
        self.authority.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(names: &[&str]) -> Vec<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    #[test]
    fn the_leader_is_tried_first_then_all_in_turn_also_those_that_were_heard_of() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let file = dir.path().join("masters");
        let mut masters = Masters::kept_in(named(&["a:1"]), file.clone());
        assert_eq!(masters.choose(), "a:1");
        masters.say(named(&["b:1", "a:1", "c:1"]));
        assert!(masters.refer(Some("c:1".to_owned())));
        let mut tried: Vec<String> = (0..4).map(|_| masters.choose()).collect();
        assert_eq!(tried.remove(0), "c:1");
        tried.sort();
        assert_eq!(tried, ["a:1", "b:1", "c:1"]);
        masters.lose("a:1".to_owned());
        let tried: Vec<String> = (0..4).map(|_| masters.choose()).collect();
        assert_eq!(tried, ["b:1", "c:1", "a:1", "b:1"]);
        assert_eq!(masters.lost(), Some("a:1"));
        let mut later = Masters::kept_in(named(&["gone:1"]), file);
        assert_eq!(
            (0..4).map(|_| later.choose()).collect::<Vec<_>>(),
            ["gone:1", "b:1", "a:1", "c:1"]
        );
    }
}
