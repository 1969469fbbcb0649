//! Applies the rule for new names ([`coterie_core::names`]). Only a name that breaks it, or that looks like a stored
//! name that breaks it, costs a read.

use coterie_core::command::listing::{ListKind, ListQuery};
use coterie_core::command::{Query, QueryResult};
use coterie_core::registry::PrimitiveAddress;
use coterie_core::{ErrorCode, PartitionId, PrimitiveKind, QueueId, Rejection, names};
use coterie_replication::ReadKind;

use super::Router;
use crate::base::deadline::Deadline;
use crate::base::rejections::unexpected_reply;
use crate::routing::location::PrimitiveLocation;

impl Router {
    /// Checks the name of a group, a map or a lock that a request may create.
    pub(super) async fn check_name(&self, location: &PrimitiveLocation, deadline: Deadline) -> Result<(), Rejection> {
        if location.is_recorded {
            return Ok(());
        }
        let primitive = &location.primitive;
        let rejection = match names::check_new(primitive.kind.label(), &primitive.name) {
            Err(rejection) => rejection,
            Ok(()) => match self.find_look_alike(location, deadline).await? {
                Some(stored) => names::looks_like(primitive.kind.label(), &primitive.name, &stored),
                None => return Ok(()),
            },
        };
        let is_stored = async {
            Ok(self.is_in_partition(location, deadline).await?
                || self.is_recorded(location.address(), deadline).await?)
        };
        Box::pin(is_stored).await.and_then(|is_stored| if is_stored { Ok(()) } else { Err(rejection) })
    }

    /// Checks the name of a queue that a request may create.
    ///
    /// # Errors
    /// `invalid_argument` if the name breaks the rule and the queue does not exist.
    pub async fn check_queue_name(
        &self,
        partition: &PartitionId,
        id: &QueueId,
        deadline: Deadline,
    ) -> Result<(), Rejection> {
        let Err(rejection) = names::check_new("queue", id.queue.as_str()) else { return Ok(()) };
        let kind = ListKind::Queues(Some(id.group.clone()));
        let query = ListQuery { kind, prefix: id.queue.0.clone(), after: Default::default(), limit: 1 };
        match Box::pin(self.list_partition(partition, query, deadline)).await {
            Ok(page) if page.items.iter().any(|item| item.key().1 == id.queue.as_str()) => Ok(()),
            Ok(_) => Err(rejection),
            Err(error) => Err(error),
        }
    }

    /// Checks the name of a schedule that a request may create.
    ///
    /// # Errors
    /// `invalid_argument` if the name breaks the rule and the schedule does not exist.
    pub async fn check_schedule_name(
        &self,
        partition: &PartitionId,
        queue: &QueueId,
        name: &str,
        deadline: Deadline,
    ) -> Result<(), Rejection> {
        let Err(rejection) = names::check_new("schedule", name) else { return Ok(()) };

        // A page starts after a name, and a prefix comes before the whole.
        let mut after = name.to_owned();
        after.pop();
        loop {
            let query = Query::Schedules { queue: queue.clone(), after, limit: 1 };
            let read = Box::pin(self.read(partition, query, ReadKind::Linearizable, deadline)).await?;
            let QueryResult::Schedules(page) = read.answer else { return Err(unexpected_reply("listing schedules")) };
            match page.schedules.first() {
                Some((next, _)) if **next == *name => return Ok(()),
                Some((next, _)) if **next < *name => after = next.to_string(),
                Some(_) | None => return Err(rejection),
            }
        }
    }

    async fn find_look_alike(
        &self,
        location: &PrimitiveLocation,
        deadline: Deadline,
    ) -> Result<Option<String>, Rejection> {
        let view = self.0.cluster_view.view()?;
        for name in view.registry.primitives.other_spellings(location.address()) {
            // The view may still show a primitive that was just deleted.
            let other = PrimitiveAddress { name: name.clone(), ..location.address() };
            if Box::pin(self.is_recorded(other, deadline)).await? {
                return Ok(Some(name));
            }
        }
        Ok(None)
    }

    /// Asks the management group whether a primitive has a live record.
    pub(crate) async fn is_recorded(&self, address: PrimitiveAddress, deadline: Deadline) -> Result<bool, Rejection> {
        let query = Query::Primitive(address);
        let read = self.read(&PartitionId::system(), query, ReadKind::Linearizable, deadline).await?;
        Ok(matches!(read.answer, QueryResult::Primitive(Some(record)) if !record.is_deleted))
    }

    /// Checks the partition itself, because held locks have no record and a recovered registry may have lost others.
    async fn is_in_partition(&self, location: &PrimitiveLocation, deadline: Deadline) -> Result<bool, Rejection> {
        let PrimitiveLocation { partition, primitive, .. } = location;
        let name = &*primitive.name;
        let query = match primitive.kind {
            PrimitiveKind::Group => Query::Member { group: name.into(), member: None },
            PrimitiveKind::Map => {
                Query::Entries { map: name.into(), prefix: String::new(), after: String::new(), limit: 1 }
            }
            PrimitiveKind::Lock => Query::Lock(name.into()),
            PrimitiveKind::Queue => unreachable!("a queue has the location of its group"),
        };
        match self.read(partition, query, ReadKind::Linearizable, deadline).await.map(|read| read.answer) {
            Ok(QueryResult::Entries(page)) => Ok(!page.entries.is_empty()),
            Ok(QueryResult::Lock(lock)) => Ok(!lock.is_free()),
            Ok(_) => Ok(true),
            Err(rejection) if rejection.code == ErrorCode::GroupUnknown => Ok(false),
            Err(rejection) => Err(rejection),
        }
    }
}
