//! Remembers where the primitives of a stream are, so that each operation need not look its own up.

use std::collections::VecDeque;
use std::sync::Arc;

use coterie_core::{PrimitiveKind, Rejection, Revision};

use crate::base::limits::STREAM_LOCATIONS_MAX;
use crate::routing::location::PrimitiveLocation;
use crate::services::api::ops::Ops;

/// The location of a primitive, under the names that the request used.
struct CachedLocation {
    kind: PrimitiveKind,
    name: String,
    partition_group: String,
    location: Arc<PrimitiveLocation>,
}

/// Recorded locations, valid until the cluster view changes.
#[derive(Default)]
pub(super) struct LocationCache {
    cached: VecDeque<CachedLocation>,
    view_revision: Revision,
}

impl LocationCache {
    /// Returns a primitive's location, and caches it if it is recorded.
    pub(super) fn find(
        &mut self,
        ops: &Ops,
        kind: PrimitiveKind,
        name: &str,
        group: &str,
    ) -> Result<Arc<PrimitiveLocation>, Rejection> {
        let matches =
            |cached: &&CachedLocation| cached.kind == kind && cached.name == name && cached.partition_group == group;
        if let Some(cached) = self.cached.iter().find(matches) {
            return Ok(Arc::clone(&cached.location));
        }
        let location = Arc::new(ops.locate(kind, name, group)?);
        if location.is_recorded {
            self.cached.truncate(STREAM_LOCATIONS_MAX - 1);
            let (name, partition_group) = (name.to_owned(), group.to_owned());
            self.cached.push_front(CachedLocation { kind, name, partition_group, location: Arc::clone(&location) });
        }
        Ok(location)
    }

    /// Clears the cache if the cluster view has changed.
    pub(super) fn refresh(&mut self, ops: &Ops) {
        let now = ops.backend().cluster_view.view().map_or(Revision(0), |view| view.revision);
        if now != self.view_revision {
            self.cached.clear();
            self.view_revision = now;
        }
    }
}
