//! Serves the queries of other sidecars. Each query of a batch has its own verdict.

use std::time::Duration;

use bytes::Bytes;
use coterie_core::command::{self, AddedFields as _, FieldSet, Query, QueryResult};
use coterie_core::limits::SMALL_ANSWER_BYTES;
use coterie_core::rights::{Intent, query_target};
use coterie_core::{ErrorCode, Rejection};
use coterie_env::Budget;
use coterie_env::budget::SMALL_BYTES;
use coterie_proto::peer;
use coterie_replication::{ProposeError, Read, ReadKind};
use tokio::time::Instant;

use super::{Service, not_leader, with_refused};
use crate::base::metering::charged;
use crate::base::rejections::{check_answer_size, no_room};
use crate::services::rights::Rights;
use crate::transport::connection::Caller;
use crate::transport::link::failures::failure;

impl Service {
    pub(super) async fn query_here(&self, by: &Caller, request: peer::QueryRequest) -> peer::QueryResponse {
        use peer::query_response::Result as Answer;
        let (result, revision, stale_ms) = match self.read_queries(by, request).await {
            Ok(read) => {
                let answers = read.answer.into_iter().map(|answer| queried(answer, &by.answers)).collect();
                (Answer::Answers(peer::Answers { answers }), read.revision.0, read.stale_ms)
            }
            Err(ProposeError::NotLeader(leader)) => (Answer::NotLeader(not_leader(leader)), 0, 0),
            Err(ProposeError::Rejected(rejection)) => (Answer::Failure(failure(&rejection)), 0, 0),
        };
        peer::QueryResponse { result: Some(result), revision, stale_ms }
    }

    async fn read_queries(
        &self,
        by: &Caller,
        request: peer::QueryRequest,
    ) -> Result<Read<Vec<Result<QueryResult, Rejection>>>, ProposeError> {
        let invalid = |message: String| Rejection::new(ErrorCode::InvalidArgument, message);
        let queries = request.queries.iter().map(|query| command::decode::<Query>("query", query));
        let mut queries = queries.collect::<Result<Vec<_>, _>>().map_err(|error| invalid(error.to_string()))?;
        let kind = match request.kind() {
            peer::ReadKind::Linearizable => ReadKind::Linearizable,
            peer::ReadKind::Leased => ReadKind::Leased,
            peer::ReadKind::Stale => ReadKind::Stale,
            peer::ReadKind::Unspecified => return Err(invalid("kind: is not known to this version".to_owned()).into()),
        };
        let (id, local) = self.local(request.partition, request.generation)?;
        if kind == ReadKind::Stale && !local.has_caught_up() {
            return Err(ProposeError::NotLeader(local.leadership().borrow().leader.clone()));
        }

        let refused = take_refused_queries(&self.rights(by).in_group(&id.group), &mut queries);
        let span = self.router.tracer().forwarded("read", &request.span_contexts, &id, queries.len());
        let (timeout, since) = (Duration::from_millis(request.timeout_ms), Instant::now());
        let bytes_max = request.bytes_max.and_then(|bytes| usize::try_from(bytes).ok()).unwrap_or(usize::MAX);
        let read = local.read_all(&queries, kind, timeout, bytes_max).await;
        span.finish(&read);

        let mut read = read?;
        self.wait_for_room(by, &read.answer, timeout.saturating_sub(since.elapsed()) / 4 * 3).await?;
        for answer in read.answer.iter_mut().filter(|_| !by.roles.member) {
            if let Ok(QueryResult::Registry(registry)) = answer {
                // The answer is cut down by its own rules, which must be recent.
                self.rules_lease.current_view()?;
                registry.separate_clients();
                **registry = registry.shown_to(by.identity()).with_clients_as_members();
            }
        }
        Ok(Read { answer: with_refused(read.answer, refused), ..read })
    }

    /// Waits until answers may be encoded. Until then they share their values with the state. `timeout` must leave the
    /// refusal time to reach the caller.
    async fn wait_for_room(
        &self,
        by: &Caller,
        answers: &[Result<QueryResult, Rejection>],
        timeout: Duration,
    ) -> Result<(), Rejection> {
        let bytes: usize = answers.iter().flatten().map(QueryResult::memory_bytes).sum();
        if bytes <= SMALL_BYTES {
            return Ok(());
        }

        let budget = &self.sidecar.env.budgets.peer_answers;
        check_answer_size(bytes, budget)?;
        Box::pin(tokio::time::timeout(timeout, by.answers.room())).await.map_err(|_| no_room("answers", budget))
    }
}

/// Removes the queries that the caller may not send. Returns their results with their positions, in order.
fn take_refused_queries(rights: &Rights<'_>, queries: &mut Vec<Query>) -> Vec<(usize, Result<QueryResult, Rejection>)> {
    let (mut refused, mut position) = (Vec::new(), 0);
    queries.retain(|query| {
        let Intent { action, partition_group, if_issued: _ } = Intent::of_query(query);
        let elsewhere = partition_group.map(|group| rights.in_group(group));
        let rights = elsewhere.as_ref().unwrap_or(rights);
        // Sidecars send these to every partition group, so their denials would crowd out those that matter.
        let is_probe = matches!(query, Query::NonCanonicalNames | Query::Usage(_));
        let checked = if is_probe { rights.check(action) } else { rights.authorize(action, || query_target(query)) };

        let is_allowed = checked.map_err(|rejection| refused.push((position, Err(rejection)))).is_ok();
        position += 1;
        is_allowed
    });
    refused
}

fn queried(answer: Result<QueryResult, Rejection>, budget: &Budget) -> peer::Queried {
    let encode = |answer: &QueryResult| match Bytes::from(command::encode(answer)) {
        bytes if bytes.len() > SMALL_ANSWER_BYTES => charged(bytes, budget),
        bytes => bytes,
    };
    match answer {
        Ok(mut answer) => peer::Queried {
            result: Some(peer::queried::Result::Answer(encode(&answer))),
            sequences: answer.encode_added_fields(FieldSet::Version12).into(),
            fields_13: answer.encode_added_fields(FieldSet::Version13).into(),
        },
        Err(rejection) => {
            peer::Queried { result: Some(peer::queried::Result::Failure(failure(&rejection))), ..Default::default() }
        }
    }
}
