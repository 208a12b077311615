//! Learns the addresses of all masters from the responses of any of them.

use tokio::sync::watch;

use super::address::Address;

/// More addresses in one response are ignored.
const MASTERS_MAX: usize = 32;

/// The masters that the cluster named last. Clones share them, so that a driver also knows those
/// that a client of the state store has learned. Masters of Mesos name none.
#[derive(Debug, Clone, Default)]
pub struct DiscoveredMasters(watch::Sender<Vec<Address>>);

impl DiscoveredMasters {
    /// The current addresses.
    pub fn get(&self) -> Vec<Address> {
        self.0.borrow().clone()
    }

    /// Replaces the addresses, for instance by those that an earlier process has saved.
    pub fn set(&self, masters: Vec<Address>) {
        self.0.send_if_modified(|known| std::mem::replace(known, masters) != *known);
    }

    /// Reports later changes.
    pub fn subscribe(&self) -> watch::Receiver<Vec<Address>> {
        self.0.subscribe()
    }

    /// Reads the header of a response of `master`. If that is reached by TLS, so are the others.
    pub(crate) fn learn(&self, master: &Address, header: Option<&str>) {
        let named = header.unwrap_or_default().split(',').take(MASTERS_MAX);
        let mut masters: Vec<_> = named.filter_map(|other| master.redirected(other)).collect();
        masters.sort();
        if !masters.is_empty() {
            self.set(masters);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn named_masters_keep_the_scheme_and_a_response_without_any_changes_nothing() {
        let (discovered, asked) =
            (DiscoveredMasters::default(), Address::parse("https://a:1").unwrap());
        discovered.learn(&asked, Some("c:3,,b:2"));
        discovered.learn(&asked, None);
        let urls: Vec<_> = discovered.get().iter().map(|master| master.url("")).collect();
        assert_eq!(urls, ["https://b:2", "https://c:3"]);
    }
}
