//! Makes the certificates of removed agents useless at this master.

use std::sync::Arc;

use meros_master_core::registry::Revoked;
use meros_runtime::server::Connection;
use meros_runtime::spawn::spawn;
use meros_runtime::tls::Party;
use tokio::sync::watch;

#[derive(Clone)]
pub struct Revocations(pub watch::Receiver<Revoked>);

impl Revocations {
    pub fn covers(&self, connection: &Connection) -> bool {
        agent_holder(connection).is_some_and(|holder| self.0.borrow().contains_key(holder))
    }

    /// Closes an agent's connection as soon as its certificate is revoked.
    pub fn watch(&self, connection: &Connection) {
        let Some(holder) = agent_holder(connection).map(Arc::<str>::from) else { return };
        let (mut revoked, cut) = (self.0.clone(), connection.cut.clone());
        spawn(cut.clone().run_until_cancelled_owned(async move {
            if revoked.wait_for(|revoked| revoked.contains_key(&*holder)).await.is_ok() {
                cut.cancel();
            }
        }));
    }
}

fn agent_holder(connection: &Connection) -> Option<&str> {
    connection.certificate.as_ref().filter(|it| it.party() == Party::Agent).map(|it| it.holder())
}
