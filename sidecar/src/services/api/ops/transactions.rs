//! Transactions on a map, and the operations that run as one: a put with a lifetime, a touch and an addition.

use std::fmt::Display;
use std::sync::Arc;

use coterie_core::command::{
    ChangeResult, Condition, EntryChange, Expectation, MapOp, Reply, Transaction, TransactionResult,
};
use coterie_core::limits::{ENTRY_TTL_MS_MAX, ENTRY_TTL_MS_MIN};
use coterie_core::{ErrorCode, PrimitiveKind, Revision, validate, version};
use coterie_proto::v1;

use super::entries::condition;
use super::fences::{check_fence, is_recorded_by_map, map_command};
use super::{Caller, OperationClass, Ops, Result, unexpected_reply};
use crate::base::rejections::invalid;
use crate::services::api::call::ParsedMetadata;

/// Returns whether a put asks for an entry that ends.
pub(in crate::services::api) fn has_lifetime(request: &v1::PutRequest) -> bool {
    request.ttl_ms.is_some() || request.ephemeral
}

/// The map of a transaction, as a request names it.
struct Target {
    map: String,
    partition_group: String,
    fence: Option<v1::Fence>,
    /// The owner of its ephemeral entries. Without one, they end only with this sidecar's session.
    owner: Option<String>,
}

impl Ops {
    /// Puts one key.
    pub async fn put_entry(&self, call: ParsedMetadata, request: v1::PutRequest) -> Result<v1::PutResponse> {
        if !has_lifetime(&request) {
            return self.write_entry(call, request).await;
        }
        // Boxed, so that the future of a plain put does not grow.
        Box::pin(self.run("put_entry", call, OperationClass::Ordinary, async |caller| {
            let v1::PutRequest { map, partition_group, key, value, if_revision, if_absent, fence, ttl_ms, ephemeral } =
                request;
            let change = EntryChange::Put { value, ttl_ms: ttl("ttl_ms", ttl_ms)?, is_ephemeral: ephemeral };
            let transaction = Transaction::single(key.into(), condition(if_revision, if_absent)?, change);
            let target = Target { map, partition_group, fence, owner: None };
            let applied = self.apply(&caller, target, transaction).await?;
            Ok(v1::PutResponse { revision: applied.revision.0, previous_revision: only(&applied)?.previous.0 })
        }))
        .await
    }

    /// Restarts the time to live of an entry.
    pub async fn touch(&self, call: ParsedMetadata, request: v1::TouchRequest) -> Result<v1::TouchResponse> {
        self.run("touch_entry", call, OperationClass::Upkeep, async |caller| {
            let v1::TouchRequest { map, partition_group, key, ttl_ms, if_revision, fence } = request;
            if if_revision == Some(0) {
                return Err(invalid(
                    "if_revision",
                    "is 0, which no entry has; give that of the entry, or leave it out",
                ));
            }
            let change = EntryChange::Touch { ttl_ms: ttl("ttl_ms", ttl_ms)? };
            let transaction = Transaction::single(key.into(), condition(if_revision, false)?, change);
            let target = Target { map, partition_group, fence, owner: None };
            let applied = self.apply(&caller, target, transaction).await?;
            let ChangeResult { previous, sum: _, ttl_ms } = only(&applied)?;
            Ok(v1::TouchResponse { revision: previous.0, ttl_ms })
        })
        .await
    }

    /// Adds to the number in an entry.
    pub async fn add(&self, call: ParsedMetadata, request: v1::AddRequest) -> Result<v1::AddResponse> {
        self.run("add_to_entry", call, OperationClass::Ordinary, async |caller| {
            let v1::AddRequest { map, partition_group, key, by, min, max, ttl_ms, fence } = request;
            let change = addition(by.unwrap_or(1), min, max, ttl("ttl_ms", ttl_ms)?);
            let transaction = Transaction::single(key.into(), Condition::Always, change);
            let target = Target { map, partition_group, fence, owner: None };
            let applied = self.apply(&caller, target, transaction).await?;
            let ChangeResult { previous: _, sum, ttl_ms } = only(&applied)?;
            Ok(v1::AddResponse { value: sum, revision: applied.revision.0, ttl_ms })
        })
        .await
    }

    /// Changes several entries together.
    pub async fn transact(&self, call: ParsedMetadata, request: v1::TransactRequest) -> Result<v1::TransactResponse> {
        self.run("transact", call, OperationClass::Ordinary, async |caller| {
            let v1::TransactRequest { map, partition_group, conditions, changes, fence, owner } = request;
            let conditions = conditions.into_iter().enumerate().map(expectation).collect::<Result<_>>()?;
            let changes = changes.into_iter().enumerate().map(change).collect::<Result<_>>()?;
            let transaction = Transaction { conditions, changes, session: None, is_single: false };
            let owner = (!owner.is_empty() && transaction.needs_session()).then_some(owner);
            let target = Target { map, partition_group, fence, owner };
            let applied = self.apply(&caller, target, transaction).await?;
            let result = |it: &ChangeResult| v1::ChangeResult { previous_revision: it.previous.0, sum: it.sum };
            Ok(v1::TransactResponse {
                revision: applied.revision.0,
                results: applied.changes.iter().map(result).collect(),
            })
        })
        .await
    }

    /// Validates and writes a transaction.
    async fn apply(
        &self,
        caller: &Caller,
        Target { map, partition_group, mut fence, owner }: Target,
        mut transaction: Transaction,
    ) -> Result<TransactionResult> {
        let (backend, deadline) = (self.backend(), caller.deadline);
        let location = self.locate(PrimitiveKind::Map, &map, &partition_group)?;
        validate::transaction(&transaction)?;
        self.require_version("touch_ttl_ms: an entry with a part of its time to live", transaction.version())?;
        let owner = owner.filter(|_| backend.router.machine_version() >= version::SUBSESSIONS);
        let owner = owner.map(|name| self.inner.entry_owners.enter(&name)).transpose()?;
        self.resolve_fence(&mut fence, deadline).await?;
        let location = match transaction.writes() || is_recorded_by_map(fence.as_ref()) {
            true if transaction.writes() => backend.router.record(location, deadline).await?,
            true => backend.router.record_for_fence(location, deadline).await?,
            false => backend.router.confirm_location(location, deadline).await?,
        };
        loop {
            let session = match transaction.needs_session() {
                true => Some(backend.sessions.get_or_open(&location.partition, deadline).await?),
                false => None,
            };
            let written = async {
                transaction.session = match (&session, &owner) {
                    (Some(session), Some(owner)) => {
                        // Boxed, so that the future of an addition does not grow.
                        let owners = &self.inner.entry_owners;
                        Some(Box::pin(owners.subsession(owner, &location.partition, session, deadline)).await?)
                    }
                    (session, _) => session.as_ref().map(|session| session.id()),
                };
                let op = MapOp::Transact(Box::new(transaction.clone()));
                let command = check_fence(&location, map_command(&location, fence.clone(), op))?;
                backend.router.write(caller.request, &location.partition, command, deadline).await
            };
            let written = written.await;
            match (written, session) {
                (Ok((_, Reply::Transacted(applied))), _) => return Ok(*applied),
                (Ok(_), _) => return Err(unexpected_reply()),
                // The partition does not store this rejection, so the same request ID works with the next session.
                (Err(rejection), Some(session)) if rejection.code == ErrorCode::SessionUnknown => {
                    if !session.lost_within(deadline.remaining(&backend.env)).await {
                        return Err(rejection);
                    }
                }
                (Err(rejection), _) => return Err(rejection),
            }
        }
    }
}

fn only(applied: &TransactionResult) -> Result<ChangeResult> {
    applied.changes.first().copied().ok_or_else(unexpected_reply)
}

/// Returns a time to live as a command has it, where 0 is none. A caller's 0 is what is left of a deadline that has passed.
fn ttl(field: impl Display, ttl_ms: Option<u64>) -> Result<u64> {
    if ttl_ms == Some(0) {
        let problem =
            format_args!("is 0; choose {ENTRY_TTL_MS_MIN} to {ENTRY_TTL_MS_MAX} milliseconds, or leave it out");
        return Err(invalid(&field.to_string(), problem));
    }
    Ok(ttl_ms.unwrap_or(0))
}

fn addition(by: i64, min: Option<i64>, max: Option<i64>, ttl_ms: u64) -> EntryChange {
    EntryChange::Add { by, min: min.unwrap_or(i64::MIN), max: max.unwrap_or(i64::MAX), ttl_ms }
}

/// Returns the only item that is set.
fn exactly_one<T>(items: impl IntoIterator<Item = Option<T>>) -> Option<T> {
    let mut set = items.into_iter().flatten();
    set.next().filter(|_| set.next().is_none())
}

fn expectation((index, condition): (usize, v1::EntryCondition)) -> Result<(Arc<str>, Expectation)> {
    let v1::EntryCondition { key, if_revision, if_absent, if_present, if_value, if_text } = condition;
    let expectation = exactly_one([
        (if_revision != 0).then_some(Expectation::Revision(Condition::At(Revision(if_revision)))),
        if_absent.then_some(Expectation::Revision(Condition::Absent)),
        if_present.then_some(Expectation::Present),
        if_value.map(Expectation::Value),
        if_text.map(|text| Expectation::Value(text.into())),
    ]);
    let problem = "set exactly one of if_revision (above 0), if_absent, if_present, if_value and if_text";
    Ok((key.into(), expectation.ok_or_else(|| invalid(&format!("conditions[{index}]"), problem))?))
}

fn change((index, change): (usize, v1::EntryChange)) -> Result<(Arc<str>, EntryChange)> {
    let v1::EntryChange { key, value, text, add, delete, min, max, ttl_ms, ephemeral, touch_ttl_ms } = change;
    let ttl_ms = ttl(format_args!("changes[{index}].ttl_ms"), ttl_ms)?;
    let put = |value| match touch_ttl_ms {
        Some(whole_ms) => EntryChange::Resume { value, left_ms: ttl_ms, ttl_ms: whole_ms },
        None => EntryChange::Put { value, ttl_ms, is_ephemeral: ephemeral },
    };
    let change = exactly_one([
        value.map(put),
        text.map(|text| put(text.into())),
        add.map(|by| addition(by, min, max, ttl_ms)),
        delete.then_some(EntryChange::Delete),
    ]);
    let problem = match change {
        None => "set exactly one of value, text, add and delete",
        Some(_) if add.is_none() && (min.is_some() || max.is_some()) => "min and max apply only to add; leave them out",
        Some(_) if ephemeral && (add.is_some() || delete) => "ephemeral applies only to value and text; leave it out",
        Some(_) if delete && ttl_ms != 0 => "ttl_ms does not apply to delete; leave it out",
        Some(_) if touch_ttl_ms.is_some() && (ttl_ms == 0 || ephemeral || add.is_some()) => {
            "touch_ttl_ms applies only to value and text with ttl_ms, and excludes ephemeral; leave it out"
        }
        Some(change) => return Ok((key.into(), change)),
    };
    Err(invalid(&format!("changes[{index}]"), problem))
}
