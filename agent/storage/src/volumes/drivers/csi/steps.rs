//! The order of the calls between a claim and its release.

use meros_volumes::csi::{Change, ResizeStep};

use crate::volumes::drivers::{Creation, Driver, Opened, Scope, Step};
use crate::volumes::folder::Record;
use crate::volumes::state::Volumes;

#[derive(Clone, Copy)]
pub(in crate::volumes) struct Csi<'a> {
    pub(in crate::volumes) volumes: &'a Volumes,
    pub(in crate::volumes) record: &'a Record,
}

impl Driver for Csi<'_> {
    fn create<'a>(&'a self, creation: &'a Creation) -> Step<'a, Scope> {
        Box::pin(async {
            if creation.is_new {
                self.begin_claimed().await?.create().await?;
            }
            Ok(Scope::Global)
        })
    }

    fn has_mounts(&self) -> bool {
        true
    }

    fn mount(&self) -> Step<'_, Opened> {
        Box::pin(async {
            let mut session = self.begin_claimed().await?;
            session.check_topology()?;
            let own = session.node_id();
            let may_be_published = session.state.nodes.iter().any(|it| it.id == own);
            session.report(Change::Publishing(own.clone())).await?;
            // Those of removed agents, which that has left to this one.
            session.unpublish_nodes(Some(&own)).await?;
            // It waits for an expansion that another agent has begun, or that needs the volume offline.
            let resize = session.state.resize.clone().filter(|it| it.error.is_none());
            if let Some(resize) = resize.filter(|it| it.step != ResizeStep::Node) {
                let is_in_use = may_be_published || session.state.nodes.len() > 1;
                session.expand_storage(resize, is_in_use).await?;
            }
            let context = session.publish(may_be_published).await?;
            let opened = session.mount(context).await?;
            let (record, mut state) = (self.record.clone(), session.state.clone());
            state.nodes.retain(|node| node.id == own);
            state.resize = None;
            let note =
                self.volumes.folder.run(move |it| it.update(&record, |it| it.csi = Some(state)));
            // Only masters that lose the volume need it.
            let _ = note.await;
            session.expand_file_system().await?;
            Ok(opened)
        })
    }

    fn unmount(&self) -> Step<'_, ()> {
        Box::pin(self.unmount_node())
    }

    fn detach(&self) -> Step<'_, ()> {
        Box::pin(async {
            let found = self.update(None).await?.filter(|found| {
                found.answer.claim > 0
                    && found.state.nodes.iter().any(|it| it.disk == found.answer.disk)
            });
            match found {
                Some(found) => self.begin(found).await?.unpublish_nodes(None).await,
                None => Ok(()),
            }
        })
    }
}
