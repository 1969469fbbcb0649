//! Finds the replica that has the view of a listing.
//!
//! The first page was as fresh as its reader asked, and a view never changes. So any replica that has the view may serve a
//! later page, without a leader.

use coterie_core::command::{Query, QueryResult};
use coterie_core::routing::primitive_of_query;
use coterie_core::{MemberName, PartitionId, Rejection};
use coterie_replication::{Read, ReadKind};

use super::Router;
use super::generations::RouteGeneration;
use super::route::{AttemptResult, AttemptTarget, ReadTerms};
use crate::base::deadline::Deadline;

impl Router {
    /// Reads a later page of a map or a group. The result has no page if no replica that responds has its view.
    pub async fn read_view(
        &self,
        partition: &PartitionId,
        query: &Query,
        deadline: Deadline,
    ) -> Result<QueryResult, Rejection> {
        let route = &RouteGeneration::default();
        let read = |bytes_max| async move {
            let attempt = |member: MemberName, _, _| {
                let generation = self.name_generation(route, partition, primitive_of_query(query).into_iter())?;
                let likeliest = AttemptTarget { partition, generation, member };
                Ok(async move { vec![self.ask_replicas(likeliest, query, bytes_max, deadline).await] })
            };
            self.route_all(partition, deadline, 1, attempt).await.pop().expect("one result for each request")
        };

        Ok(self.until_it_fits(None, deadline, read).await?.answer)
    }

    /// Asks the replicas in the order in which they may have served the first page: the local one, the leader, the others.
    async fn ask_replicas(
        &self,
        AttemptTarget { partition, generation, member: likeliest }: AttemptTarget<'_>,
        query: &Query,
        bytes_max: usize,
        deadline: Deadline,
    ) -> AttemptResult<Read> {
        let (queries, terms) = (std::slice::from_ref(query), ReadTerms { kind: ReadKind::Stale, bytes_max });
        let mut members = self.0.cluster_view.replicas(partition);
        members.retain(|member| *member != likeliest);
        members.insert(0, likeliest);
        members.retain(|member| *member != self.0.own);

        let mut missing = None;
        for member in std::iter::once(self.0.own.clone()).chain(members) {
            let (target, budget) = (AttemptTarget { partition, generation, member }, deadline.remaining(&self.0.env));
            let mut results = match target.member == self.0.own {
                true => self.try_reads(target, queries.to_vec(), terms, budget, deadline.span()).await,
                false => self.query_member(&target, queries, terms, budget, deadline.span()).await,
            };
            match results.pop() {
                Some(AttemptResult::Done(read))
                    if matches!(read.answer, QueryResult::ViewPage(None) | QueryResult::Members(None)) =>
                {
                    missing = Some(read)
                }
                Some(result @ (AttemptResult::Done(_) | AttemptResult::Rejected(_))) => return result,
                Some(AttemptResult::NotLeader(_) | AttemptResult::Unknown(_) | AttemptResult::Unavailable(_))
                | None => {}
            }
        }

        // A replica that was only slow may still have the view at the reader's next attempt.
        match missing.filter(|_| !deadline.passed(&self.0.env)) {
            Some(read) => AttemptResult::Done(read),
            None => AttemptResult::Unavailable("no replica with the view of the listing responds".to_owned()),
        }
    }
}
