//! The rest of a view that arrives from another sidecar.

use std::sync::Arc;

use coterie_core::command::{Entries, EntryPage};
use coterie_env::Charge;
use tokio::sync::mpsc;

/// What comes with a view from another sidecar: the charge for its memory, and its further parts if it has any.
#[derive(Debug)]
pub struct ViewRest {
    pub(super) charge: Option<Arc<Charge>>,
    pub(super) parts: Option<mpsc::Receiver<EntryPage>>,
}

impl ViewRest {
    /// Returns whether the view has more entries than those that were returned so far.
    pub fn has_more(&self) -> bool {
        self.parts.is_some()
    }

    /// Returns the next part, which takes the place of the previous one. Returns `None` if the view has broken off.
    pub async fn next(&mut self) -> Option<Entries> {
        self.charge = None;
        let page = self.parts.as_mut()?.recv().await?;
        self.parts.take_if(|_| !page.more);
        Some(page.entries.into_iter().collect())
    }

    /// Returns the same charge for another watcher.
    pub(super) fn share(&self) -> Self {
        Self { charge: self.charge.clone(), parts: None }
    }
}
