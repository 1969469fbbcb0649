//! The identities of the registered client sidecars, indexed so that counting them visits no sidecar.

use derive_more::Deref;

use crate::chunks::ChunkedMap;
use crate::ids::MemberName;
use crate::tenancy::ClientIdentity;

/// The identities of client sidecars by name. They serve defaults, quotas and listings. Rights never depend on them,
/// because those follow from the certificate of each call.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deref)]
pub struct ClientIdentities {
    #[deref]
    by_name: ChunkedMap<MemberName, ClientIdentity>,
    /// Never 0.
    counts: ChunkedMap<ClientIdentity, usize>,
}

impl ClientIdentities {
    /// Iterates over the identities, each with the number of its sidecars.
    pub fn counts(&self) -> impl Iterator<Item = (&ClientIdentity, usize)> {
        self.counts.iter().map(|(identity, count)| (identity, *count))
    }

    /// Returns the number of sidecars of a namespace.
    pub fn count_in(&self, namespace: &str) -> usize {
        let from_first = self.counts.iter_from(&ClientIdentity::new(namespace, ""));
        from_first.take_while(|(identity, _)| identity.namespace == namespace).map(|(_, count)| count).sum()
    }

    /// Sets or removes the identity of a sidecar, and returns its former one.
    pub fn set(&mut self, name: &MemberName, identity: Option<ClientIdentity>) -> Option<ClientIdentity> {
        let former = match identity {
            Some(identity) => {
                *self.counts.get_or_insert_with(&identity, || 0) += 1;
                self.by_name.insert(name.clone(), identity)?
            }
            None => self.by_name.remove(name)?,
        };

        if let Some(count @ 2..) = self.counts.get_mut(&former) {
            *count -= 1;
        } else {
            self.counts.remove(&former);
        }
        Some(former)
    }
}
