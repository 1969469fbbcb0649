//! Sends a batch of requests to the leader of their partition, retries, and tracks which may have been applied.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use coterie_core::command::{self, AddedFields as _, FieldSet, Outcome, Query, QueryResult};
use coterie_core::limits::VALUE_BYTES_MAX;
use coterie_core::routing::primitive_of_query;
use coterie_core::{ErrorCode, MemberName, PartitionId, Rejection, Revision};
use coterie_mutants::{Mutant, is_on};
use coterie_proto::peer;
use coterie_proto::peer::frame::Body;
use coterie_replication::{Partition, ProposeError, Read, ReadKind};

use super::Router;
use super::generations::RouteGeneration;
use crate::base::deadline::Deadline;
use crate::base::limits;
use crate::base::traces::{SpanHandle, SpanOutcome};
use crate::transport::CallError;
use crate::transport::client::{leader_of, rejection_of, to_wire};

/// The replica that an attempt goes to.
pub(super) struct AttemptTarget<'a> {
    pub(super) partition: &'a PartitionId,
    /// The [generation](super::generations) of the partition group.
    pub(super) generation: Option<u64>,
    pub(super) member: MemberName,
}

/// How a batch is read.
#[derive(Clone, Copy)]
pub(super) struct ReadTerms {
    pub(super) kind: ReadKind,
    /// See [`Partition::read_all`].
    pub(super) bytes_max: usize,
}

/// The result of one attempt at one member.
pub(super) enum AttemptResult<T> {
    Done(T),
    /// The member does not lead, and may name the leader. Nothing was proposed.
    NotLeader(Option<MemberName>),
    /// The outcome is unknown. The same request ID may be sent again.
    Unknown(String),
    Rejected(Rejection),
    /// The leader cannot serve the request at the moment, for this reason.
    Unavailable(String),
}

/// What a request's attempts have shown so far.
#[derive(Debug, Default)]
struct AttemptHistory {
    /// Why an attempt may have been applied.
    unknown: Option<String>,
    /// Why the last leader could not serve the request.
    unavailable: Option<String>,
}

/// What to do after an attempt.
#[derive(Debug, PartialEq, Eq)]
enum RetryDecision<T> {
    /// Return this result.
    Finish(Result<T, Rejection>),
    /// Retry, at this member if one is given.
    Retry(Option<MemberName>),
}

impl AttemptHistory {
    /// Decides what follows an attempt. Once an attempt may have been applied, only a reply from the state machine
    /// settles the request: the rejection of a later attempt says nothing about the earlier one (D11).
    fn decide<T>(&mut self, result: AttemptResult<T>) -> RetryDecision<T> {
        match result {
            AttemptResult::Done(done) => RetryDecision::Finish(Ok(done)),
            AttemptResult::NotLeader(member) => RetryDecision::Retry(member),
            AttemptResult::Unavailable(reason) => {
                self.unavailable = Some(reason);
                RetryDecision::Retry(None)
            }
            AttemptResult::Unknown(reason) => {
                self.unknown = Some(reason);
                RetryDecision::Retry(None)
            }
            AttemptResult::Rejected(rejection) if self.unknown.is_none() => RetryDecision::Finish(Err(rejection)),
            AttemptResult::Rejected(_) => RetryDecision::Retry(None),
        }
    }

    /// Returns the error for a request whose deadline has passed.
    fn into_timeout_error(self, partition: &PartitionId) -> Rejection {
        let Self { unknown, unavailable } = self;
        match unknown {
            Some(reason) => Rejection::new(
                ErrorCode::Unknown,
                format!(
                    "whether this was applied on partition {partition} is not known ({reason}); \
                     a retry with the same request ID is applied once"
                ),
            ),
            None if partition.group.is_system() => Rejection::new(
                ErrorCode::NoQuorum,
                "the management group has no leader that a majority follows; nothing was applied",
            ),
            None => {
                let why = unavailable.unwrap_or_else(|| "no leader that a majority follows".to_owned());
                let message = format!("partition {partition} does not serve this now: {why}; nothing was applied");
                Rejection::new(ErrorCode::NoQuorum, message)
            }
        }
    }
}

impl Router {
    /// Sends requests to the partition's leader until each has a result or the deadline passes. `try_at` gets the
    /// indexes of the pending requests and returns an attempt with a result for each, or rejects them all.
    pub(super) async fn route_all<T, F, R>(
        &self,
        partition: &PartitionId,
        deadline: Deadline,
        count: usize,
        try_at: F,
    ) -> Vec<Result<T, Rejection>>
    where
        F: Fn(MemberName, Duration, Vec<usize>) -> Result<R, Rejection>,
        R: Future<Output = Vec<AttemptResult<T>>>,
    {
        let mut answers: Vec<Option<Result<T, Rejection>>> = (0..count).map(|_| None).collect();
        // The requests that have no result yet, by index.
        let mut pending: Vec<_> = (0..count).map(|index| (index, AttemptHistory::default())).collect();
        let mut backoff_ms = limits::BACKOFF_MS_MIN;
        let mut hint = None;
        let mut round = 0;
        while !pending.is_empty() {
            let remaining = deadline.remaining(&self.0.env);
            if remaining.is_zero() {
                for (index, history) in pending {
                    answers[index] = Some(Err(history.into_timeout_error(partition)));
                }
                break;
            }
            let mut known = self.0.cluster_view.leader(partition);
            let member = hint.take().unwrap_or_else(|| self.0.cluster_view.candidate(partition, &self.0.own, round));
            round += 1;
            let budget = match is_on(Mutant::DropLateAppend) {
                true => Duration::from_millis(limits::ATTEMPT_MS_MAX),
                false => remaining + deadline.grace(),
            };
            let results = match try_at(member, budget, pending.iter().map(|(index, _)| *index).collect()) {
                Ok(attempt) => attempt.await,
                Err(rejection) => all(pending.len(), || AttemptResult::Rejected(rejection.clone())),
            };
            let mut again = Vec::new();
            for ((index, mut history), result) in pending.into_iter().zip(results) {
                match history.decide(result) {
                    RetryDecision::Finish(answer) => answers[index] = Some(answer),
                    RetryDecision::Retry(member) => {
                        hint = hint.or(member.filter(|member| !self.0.cluster_view.is_just_deposed(partition, member)));
                        again.push((index, history));
                    }
                }
            }
            pending = again;
            if pending.is_empty() {
                break;
            }
            if let Some(member) = &hint {
                if !self.0.partitions.knows_leader(partition) {
                    self.0.cluster_view.record_leader_hint(partition, member);
                    // The backoff below must not be woken by this attempt's own hint.
                    known = self.0.cluster_view.leader(partition);
                }
                if backoff_ms == limits::BACKOFF_MS_MIN {
                    // Follow the first hint at once. Later ones back off, because two members may name each other.
                    backoff_ms += 1;
                    continue;
                }
            }
            let pause = Duration::from_millis(backoff_ms).min(deadline.remaining(&self.0.env));
            tokio::select! {
                biased;
                // A local replica has learned of a new leader, usually from that leader itself.
                () = self.0.cluster_view.leader_after(partition, known.as_ref()) => (hint, round) = (None, 0),
                () = tokio::time::sleep(pause) => backoff_ms = (backoff_ms * 2).min(limits::BACKOFF_MS_MAX),
            }
        }
        answers.into_iter().map(|answer| answer.expect("every request has a result or timed out")).collect()
    }

    /// Runs a call that may wait without limit at a partition's leader, and repeats it at each new leader. The call must be
    /// safe to repeat. It fails with `no_quorum` if no leader takes it for `patience`, or answers `probe` after a long attempt.
    /// `wait_at` gets the member, and the generation to name.
    pub(crate) async fn wait_at_leader<T, R>(
        &self,
        partition: &PartitionId,
        patience: Duration,
        probe: Query,
        wait_at: impl Fn(MemberName, Option<u64>) -> R,
    ) -> Result<T, Rejection>
    where
        R: Future<Output = Result<T, ProposeError>>,
    {
        // A long attempt has used up the time for finding the next leader. It has waited, or its leader has no quorum.
        let was_long = &AtomicBool::new(false);
        let route = RouteGeneration::default();
        let attempt = |member: MemberName, _, _| {
            let generation = self.name_generation(&route, partition, primitive_of_query(&probe).into_iter())?;
            let (waiting, started) = (wait_at(member.clone(), generation), tokio::time::Instant::now());
            Ok(async move {
                let waited = self.unless_deposed(partition, &member, waiting).await;
                was_long.fetch_or(started.elapsed() >= patience / 2, Ordering::Relaxed);
                let waited = waited.unwrap_or_else(|leader| Err(ProposeError::NotLeader(Some(leader))));
                vec![waited.map_or_else(|error| as_read_result(proposed(error)), AttemptResult::Done)]
            })
        };

        let deadline = || Deadline::after_ms(&self.0.env, u64::try_from(patience.as_millis()).unwrap_or(u64::MAX));
        loop {
            match self.route_all(partition, deadline(), 1, attempt).await.pop().expect("one result for each request") {
                Err(rejection) if rejection.code == ErrorCode::NoQuorum && was_long.swap(false, Ordering::Relaxed) => {
                    self.read(partition, probe.clone(), ReadKind::Linearizable, deadline()).await?;
                }
                ended => return ended,
            }
        }
    }

    async fn call(
        &self,
        partition: &PartitionId,
        member: &MemberName,
        body: Body,
        budget: Duration,
    ) -> Result<Body, CallError> {
        let answer =
            self.unless_deposed(partition, member, self.0.peers.call_unless_silent(member, body, budget)).await;
        answer.map_err(|leader| CallError::Unanswered(format!("no response, and {leader} has become the leader")))?
    }

    /// Awaits a call to a member that may lead a partition. Gives up once another leader is known, and returns that one:
    /// a machine that lost power sends neither a response nor a reset.
    async fn unless_deposed<T>(
        &self,
        partition: &PartitionId,
        member: &MemberName,
        called: impl Future<Output = T>,
    ) -> Result<T, MemberName> {
        let mut known = self.0.cluster_view.leader(partition);
        let mut called = std::pin::pin!(called);
        loop {
            tokio::select! {
                biased;
                answer = &mut called => return Ok(answer),
                () = self.0.cluster_view.leader_after(partition, known.as_ref()) => {}
            }
            known = self.0.cluster_view.leader(partition);
            if let Some(leading) = known.as_ref().filter(|leading| leading.member != *member) {
                return Err(leading.member.clone());
            }
        }
    }

    /// Attempts writes at one member. Returns their results in order.
    pub(super) async fn try_writes(
        &self,
        AttemptTarget { partition, generation, member }: AttemptTarget<'_>,
        bodies: Vec<Bytes>,
        budget: Duration,
        parent: SpanHandle,
    ) -> Vec<AttemptResult<(Revision, Outcome)>> {
        let count = bodies.len();
        if member == self.0.own {
            let Some(local) = self.replica_of(partition, generation) else {
                return all(count, || AttemptResult::NotLeader(None));
            };
            let span = self.0.tracer.child("propose", parent, partition, count, None);
            let done = local.propose_all(bodies, budget).await;
            span.finish(done.as_slice());
            return done.into_iter().map(|done| done.map_or_else(proposed, AttemptResult::Done)).collect();
        }
        let timeout_ms = u64::try_from(budget.as_millis()).unwrap_or(u64::MAX);
        let span = self.0.tracer.child("forward", parent, partition, count, Some(&member));
        let request = peer::ProposeRequest {
            partition: Some(to_wire(partition)),
            bodies,
            timeout_ms,
            span_contexts: span.contexts(),
            generation,
        };
        let response = self.call(partition, &member, Body::Propose(request), budget).await;
        span.finish(&response);
        let answers = match response {
            Ok(Body::Proposed(response)) => response.answers,
            Ok(_) => return all(count, || AttemptResult::Unknown(format!("{member} sent an unexpected response"))),
            Err(CallError::NeverSent(_)) => return all(count, || AttemptResult::NotLeader(None)),
            Err(CallError::Unanswered(why)) => {
                return all(count, || AttemptResult::Unknown(format!("{member}: {why}")));
            }
        };
        let no_result = || AttemptResult::Unknown(format!("{member} sent no result"));
        let results = answers.into_iter().map(|answer| match answer.result {
            Some(peer::proposed::Result::Outcome(bytes)) => match command::decode::<Outcome>("outcome", &bytes) {
                Ok(mut outcome) => {
                    if let Some(view) = command::group_in(&mut outcome) {
                        view.omits_members = answer.omits_members;
                    }
                    AttemptResult::Done((Revision(answer.revision), outcome))
                }
                Err(error) => AttemptResult::Unknown(error.to_string()),
            },
            Some(peer::proposed::Result::NotLeader(elsewhere)) => AttemptResult::NotLeader(leader_of(elsewhere)),
            Some(peer::proposed::Result::Failure(failure)) => failed(failure),
            None => no_result(),
        });
        // A write without a response may have been applied.
        results.chain(std::iter::repeat_with(no_result)).take(count).collect()
    }

    /// Attempts reads at one member, or on the local replica if that can serve them. Returns their results in order.
    pub(super) async fn try_reads(
        &self,
        target: AttemptTarget<'_>,
        queries: Vec<Query>,
        terms @ ReadTerms { kind, bytes_max }: ReadTerms,
        budget: Duration,
        parent: SpanHandle,
    ) -> Vec<AttemptResult<Read>> {
        let AttemptTarget { partition, generation, ref member } = target;
        let local = self.replica_of(partition, generation);
        let may_answer = |local: &Partition| match kind {
            ReadKind::Stale => local.has_caught_up(),
            ReadKind::Linearizable | ReadKind::Leased => *member == self.0.own,
        };
        if *member == self.0.own && !local.as_ref().is_some_and(may_answer) {
            return all(queries.len(), || AttemptResult::NotLeader(None));
        }
        if let Some(local) = local.as_ref().filter(|local| may_answer(local)) {
            let span = self.0.tracer.child("read", parent, partition, queries.len(), None);
            let read = local.read_all(&queries, kind, budget, bytes_max).await;
            span.finish(&read);
            return match read {
                Ok(read) => read_results(read),
                Err(error) => all(queries.len(), || as_read_result(proposed(error.clone()))),
            };
        }
        let since = tokio::time::Instant::now();
        if let Some(local) = local.filter(|_| kind == ReadKind::Linearizable) {
            let span = self.0.tracer.child("read", parent, partition, queries.len(), None);
            let read = local.read_as_follower(&queries, budget / 2, bytes_max).await;
            // A follower that cannot serve the read has not failed: it forwards the read.
            span.finish(&Ok::<_, Rejection>(()));
            if let Some(read) = read {
                return read_results(read);
            }
        }
        let budget = budget.saturating_sub(since.elapsed());
        let results = self.query_member(&target, &queries, terms, budget, parent).await;
        if queries.len() == 1 || !results.iter().all(is_too_large) {
            return results;
        }

        // The batch is too large for that member, but each read may fit alone.
        let withheld = || Read { answer: QueryResult::Withheld(VALUE_BYTES_MAX), revision: Revision(0), stale_ms: 0 };
        all(queries.len(), || AttemptResult::Done(withheld()))
    }

    pub(super) async fn query_member(
        &self,
        &AttemptTarget { partition, generation, ref member }: &AttemptTarget<'_>,
        queries: &[Query],
        ReadTerms { kind, bytes_max }: ReadTerms,
        budget: Duration,
        parent: SpanHandle,
    ) -> Vec<AttemptResult<Read>> {
        let count = queries.len();
        let kind = match kind {
            ReadKind::Linearizable => peer::ReadKind::Linearizable,
            ReadKind::Leased => peer::ReadKind::Leased,
            ReadKind::Stale => peer::ReadKind::Stale,
        };
        let span = self.0.tracer.child("forward", parent, partition, count, Some(member));
        let request = peer::QueryRequest {
            partition: Some(to_wire(partition)),
            queries: queries.iter().map(|query| command::encode(query).into()).collect(),
            kind: kind.into(),
            timeout_ms: u64::try_from(budget.as_millis()).unwrap_or(u64::MAX),
            span_contexts: span.contexts(),
            generation,
            bytes_max: Some(bytes_max as u64),
        };
        let response = self.call(partition, member, Body::Query(request), budget).await;
        span.finish(&response);
        let Ok(Body::Queried(response)) = response else {
            return all(count, || AttemptResult::NotLeader(None));
        };
        let peer::QueryResponse { result, revision, stale_ms } = response;
        match result {
            Some(peer::query_response::Result::Answers(peer::Answers { answers })) => {
                let decode = |bytes: &[u8], fields: [&[u8]; 2]| match decode_answer(bytes, fields) {
                    Ok(answer) => AttemptResult::Done(Read { answer, revision: Revision(revision), stale_ms }),
                    Err(error) => AttemptResult::Rejected(Rejection::new(ErrorCode::Internal, error.to_string())),
                };
                let results = answers.into_iter().map(|answer| match answer.result {
                    Some(peer::queried::Result::Answer(bytes)) => {
                        decode(&bytes, [&answer.sequences, &answer.fields_13])
                    }
                    Some(peer::queried::Result::Failure(failure)) => as_read_result(failed(failure)),
                    None => AttemptResult::NotLeader(None),
                });
                results.chain(std::iter::repeat_with(|| AttemptResult::NotLeader(None))).take(count).collect()
            }
            Some(peer::query_response::Result::NotLeader(elsewhere)) => {
                all(count, || AttemptResult::NotLeader(leader_of(elsewhere.clone())))
            }
            Some(peer::query_response::Result::Failure(failure)) => {
                all(count, || as_read_result(failed(failure.clone())))
            }
            None => all(count, || AttemptResult::NotLeader(None)),
        }
    }
}

impl SpanOutcome for CallError {
    fn error_code(&self) -> Option<&'static str> {
        Some(match self {
            Self::NeverSent(_) => "unreachable",
            Self::Unanswered(_) => "unanswered",
        })
    }
}

fn read_results(read: Read<Vec<Result<QueryResult, Rejection>>>) -> Vec<AttemptResult<Read>> {
    let Read { answer, revision, stale_ms } = read;
    let done = |answer| AttemptResult::Done(Read { answer, revision, stale_ms });
    answer.into_iter().map(|answer| answer.map_or_else(rejected, done)).collect()
}

/// Returns the same result `count` times.
fn all<T>(count: usize, result: impl FnMut() -> AttemptResult<T>) -> Vec<AttemptResult<T>> {
    std::iter::repeat_with(result).take(count).collect()
}

fn is_too_large<T>(result: &AttemptResult<T>) -> bool {
    matches!(result, AttemptResult::Rejected(rejection) if rejection.code == ErrorCode::TooLarge)
}

fn proposed<T>(error: ProposeError) -> AttemptResult<T> {
    match error {
        ProposeError::NotLeader(member) => AttemptResult::NotLeader(member),
        ProposeError::Rejected(rejection) => rejected(rejection),
    }
}

/// Classifies a rejection. One that a retry may avoid is not returned to the caller before its deadline.
fn rejected<T>(rejection: Rejection) -> AttemptResult<T> {
    match rejection.code {
        ErrorCode::Unknown => AttemptResult::Unknown(rejection.message),
        ErrorCode::NoQuorum => AttemptResult::Unavailable(rejection.message),
        ErrorCode::DeadlineExceeded | ErrorCode::ShuttingDown => AttemptResult::NotLeader(None),
        _ => AttemptResult::Rejected(rejection),
    }
}

fn decode_answer(bytes: &[u8], [fields_12, fields_13]: [&[u8]; 2]) -> Result<QueryResult, command::Error> {
    let mut answer: QueryResult = command::decode("answer", bytes)?;
    answer.decode_added_fields(FieldSet::Version12, fields_12)?;
    answer.decode_added_fields(FieldSet::Version13, fields_13)?;
    Ok(answer)
}

/// Turns an unknown outcome into a plain retry, because a read changes nothing.
fn as_read_result<T>(result: AttemptResult<T>) -> AttemptResult<T> {
    match result {
        AttemptResult::Unknown(_) => AttemptResult::NotLeader(None),
        result => result,
    }
}

fn failed<T>(failure: peer::Failure) -> AttemptResult<T> {
    rejected(rejection_of(failure))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn d11_a_rejection_of_a_later_attempt_does_not_settle_an_earlier_one_that_may_have_been_applied() {
        let partition = PartitionId { group: "data".into(), index: 1 };
        let rejection = || AttemptResult::<u32>::Rejected(Rejection::new(ErrorCode::StorageFull, "the volume is full"));
        let mut history = AttemptHistory::default();
        assert_eq!(history.decide(AttemptResult::<u32>::Unknown("no answer".to_owned())), RetryDecision::Retry(None));
        assert_eq!(history.decide(rejection()), RetryDecision::Retry(None));
        assert_eq!(
            history.decide(AttemptResult::Done(7)),
            RetryDecision::Finish(Ok(7)),
            "a reply from the state machine settles it"
        );
        assert_eq!(history.into_timeout_error(&partition).code, ErrorCode::Unknown);
    }

    #[test]
    fn a_rejection_is_final_while_nothing_can_have_been_applied() {
        let partition = PartitionId { group: "data".into(), index: 1 };
        let mut history = AttemptHistory::default();
        let elsewhere = AttemptResult::<u32>::NotLeader(Some(MemberName("b".to_owned())));
        assert_eq!(history.decide(elsewhere), RetryDecision::Retry(Some(MemberName("b".to_owned()))));
        let rejection = Rejection::new(ErrorCode::StorageFull, "the volume is full");
        assert_eq!(
            history.decide(AttemptResult::<u32>::Rejected(rejection.clone())),
            RetryDecision::Finish(Err(rejection))
        );
        assert_eq!(
            history.decide(AttemptResult::<u32>::Unavailable("one is too few".to_owned())),
            RetryDecision::Retry(None)
        );
        let given_up = history.into_timeout_error(&partition);
        assert_eq!(given_up.code, ErrorCode::NoQuorum);
        assert!(given_up.message.contains("one is too few"), "{}", given_up.message);
    }
}
