//! The backup service, which `coterie backup` and `coterie restore` call. Encoding and decoding have threads of their
//! own, so that requests do not wait for them.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use coterie_core::machine::Machine;
use coterie_core::machine::snapshot::{MachineImage, Restorer};
use coterie_core::{ErrorCode, PartitionId, Rejection, command};
use coterie_env::thread::run_on_thread;
use coterie_proto::admin::backups_server::Backups;
use coterie_proto::admin::{self, ExportPartitionResponse};
use futures_util::future::{TryFutureExt as _, try_join};
use futures_util::stream::{self, BoxStream, Stream, StreamExt as _, TryStreamExt as _};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::admin::{audited_from_operator, from_backup_role, from_operator};
use crate::base::grpc_status::{RpcResult, to_status};
use crate::base::limits;
use crate::cluster::declared_rules::Declarations;
use crate::cluster::parts::{LocalSidecar, PeerNetwork, ReplicaHost};
use crate::cluster::restore;
use crate::cluster::staging::Staging;
use crate::routing::router::Router;
use crate::services::rights::Authorizer;

const SILENCE: Duration = Duration::from_millis(limits::BACKUP_SILENCE_MS);

type Export = BoxStream<'static, Result<ExportPartitionResponse, Status>>;

/// Implements `coterie.admin.v1.Backups`.
pub(crate) struct Service {
    pub(crate) sidecar: Arc<LocalSidecar>,
    pub(crate) host: Arc<ReplicaHost>,
    pub(crate) network: Arc<PeerNetwork>,
    pub(crate) router: Router,
    pub(crate) declarations: Arc<Declarations>,
    pub(crate) authorizer: Arc<Authorizer>,
    pub(crate) staging: Arc<Staging>,
    /// Bounds the exports that run at once.
    pub(crate) exports: Arc<Semaphore>,
}

impl Service {
    /// Streams the chunks of an image. A caller that stops reading loses the image.
    fn encode(&self, image: MachineImage, permit: OwnedSemaphorePermit) -> Export {
        let (encoder, mut encoded) = mpsc::channel(1);
        let encode = async move {
            let chunks =
                image.chunks().map(|chunk| ExportPartitionResponse { chunk: chunk.into(), ..Default::default() });
            for chunk in chunks.chain([ExportPartitionResponse { complete: true, ..Default::default() }]) {
                if encoder.send(chunk).await.is_err() {
                    break;
                }
            }
            drop(permit);
        };
        self.sidecar.env.spawn.dedicated("export", Box::pin(encode));
        // A dedicated thread has no timers, so a task watches the progress.
        let (sender, receiver) = mpsc::channel(limits::BACKUP_CHUNKS_IN_FLIGHT);
        self.sidecar.spawn("export", async move {
            while let Some(chunk) = encoded.recv().await {
                if sender.send_timeout(chunk, SILENCE).await.is_err() {
                    break;
                }
            }
        });
        ReceiverStream::new(receiver).map(Ok).boxed()
    }

    /// Builds a machine from its chunks. `finish` runs on the same thread.
    async fn decode<T: Send + 'static>(
        &self,
        mut chunks: impl Stream<Item = Result<Bytes, Status>> + Unpin,
        finish: impl FnOnce(Machine) -> Result<T, Rejection> + Send + 'static,
    ) -> Result<T, Status> {
        let version = self.sidecar.versions.machine;
        let (sender, mut receiver) = mpsc::channel::<Bytes>(limits::BACKUP_CHUNKS_IN_FLIGHT);
        let decode = async move {
            let mut restorer = Restorer::with_supported_version(version);
            while let Some(chunk) = receiver.recv().await {
                restorer.push_chunk(&chunk).map_err(undecodable)?;
            }
            finish(restorer.finish().map_err(undecodable)?)
        };
        let feed = async move {
            while let Some(chunk) = next(&mut chunks).await? {
                if sender.send(chunk).await.is_err() {
                    break;
                }
            }
            Ok(())
        };
        let decoded = run_on_thread(&self.sidecar.env, "import", decode);
        let ((), machine) = try_join(feed, decoded.map_err(|error| Status::internal(error.to_string()))).await?;
        machine.map_err(to_status)
    }
}

async fn next<T>(messages: &mut (impl Stream<Item = Result<T, Status>> + Unpin)) -> Result<Option<T>, Status> {
    timeout(SILENCE, messages.try_next()).await.map_err(|_| stalled())?
}

fn stalled() -> Status {
    Status::deadline_exceeded(format!("the transfer made no progress for {} s", SILENCE.as_secs()))
}

fn undecodable(error: command::Error) -> Rejection {
    match error.is_unknown_version() {
        true => Rejection::new(ErrorCode::NotInThisVersion, format!("the backup {error}: upgrade the members")),
        false => Rejection::new(ErrorCode::InvalidArgument, format!("the backup is malformed: {error}")),
    }
}

#[tonic::async_trait]
impl Backups for Service {
    type ExportPartitionStream = Export;

    async fn export_partition(&self, request: Request<admin::ExportPartitionRequest>) -> RpcResult<Export> {
        let admin::ExportPartitionRequest { partition_group, partition: index } =
            from_backup_role(&self.authorizer, request)?;
        let (id, own) = (PartitionId { group: partition_group.as_str().into(), index }, self.sidecar.name());
        let permit = self.exports.clone().try_acquire_owned();
        let permit =
            permit.map_err(|_| Status::unavailable(format!("{own} already serves {} backups", limits::EXPORTS_MAX)))?;
        let not_leader = || Status::unavailable(format!("{own} does not lead {id} with a quorum"));
        let local = self.host.partitions.get(&id).ok_or_else(not_leader)?;
        local.confirm_leadership(Duration::from_millis(limits::STALL_MS)).await.map_err(|_| not_leader())?;
        let (state, image) = local.with_machine(|machine| {
            let state = admin::ExportedState {
                generation: local.generation(),
                revision: machine.revision().0,
                machine_version: machine.version(),
                memory_bytes: machine.footprint().memory_bytes,
            };
            (state, machine.image())
        });
        // An in-memory replica that is deposed may discard its state at any time.
        local.confirm_leadership(Duration::from_millis(limits::STALL_MS)).await.map_err(|_| not_leader())?;
        tracing::info!(partition = %id, revision = state.revision, "backup of partition began");
        let first = ExportPartitionResponse { state: Some(state), ..Default::default() };
        Ok(Response::new(stream::iter([Ok(first)]).chain(self.encode(image, permit)).boxed()))
    }

    async fn begin_restore(
        &self,
        request: Request<Streaming<admin::BeginRestoreRequest>>,
    ) -> RpcResult<admin::BeginRestoreResponse> {
        let mut messages = from_operator(&self.authorizer, request)?;
        let settings = next(&mut messages).await?.unwrap_or_default();
        let backup = self.decode(messages.map_ok(|message| message.chunk), |machine| Ok(Box::new(machine))).await?;
        restore::begin(&self.sidecar, &self.network, &self.router, &self.declarations, &backup, settings)
            .await
            .map(Response::new)
            .map_err(to_status)
    }

    async fn import_partition(
        &self,
        request: Request<Streaming<admin::ImportPartitionRequest>>,
    ) -> RpcResult<admin::ImportPartitionResponse> {
        let mut messages = from_operator(&self.authorizer, request)?;
        let admin::ImportPartitionRequest { partition, generation, memory_bytes, now_ms, drop_overdue, chunk: _ } =
            next(&mut messages).await?.unwrap_or_default();
        let planned = partition.ok_or_else(|| Status::invalid_argument("partition: the first message must name it"))?;
        restore::reserve(&self.sidecar, &self.host, &self.staging, &planned, generation, memory_bytes)
            .map_err(to_status)?;
        let finish = move |mut machine: Machine| {
            let overdue_entries = machine.age_entries(now_ms, drop_overdue);
            Ok((Box::new(machine.into_restored(generation, now_ms)?), overdue_entries))
        };
        let (machine, overdue_entries) = self.decode(messages.map_ok(|message| message.chunk), finish).await?;
        restore::stage(&self.sidecar, &self.staging, planned, generation, *machine).await.map_err(to_status)?;
        Ok(Response::new(admin::ImportPartitionResponse { overdue_entries }))
    }

    async fn finish_restore(
        &self,
        request: Request<admin::FinishRestoreRequest>,
    ) -> RpcResult<admin::FinishRestoreResponse> {
        restore::finish(&self.router, &audited_from_operator(&self.authorizer, request)?.plan)
            .await
            .map_err(to_status)?;
        Ok(Response::new(admin::FinishRestoreResponse {}))
    }
}
