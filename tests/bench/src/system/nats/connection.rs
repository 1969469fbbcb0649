//! One connection to a NATS server.
//!
//! | workload | in NATS |
//! |---|---|
//! | write | a put into the key-value bucket |
//! | leased read | a read from the leader of the bucket's stream, which asks no quorum |
//! | task | a message in a work queue; its consumer waits until its ack is confirmed, then notifies the producer |
//! | message | a request to a subscriber on the next server, without JetStream |

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use async_nats::Subscriber;
use async_nats::jetstream::stream::{LastRawMessageErrorKind, Stream};
use async_nats::jetstream::{self, consumer, kv};
use async_trait::async_trait;
use bytes::Bytes;
use tokio::task::JoinSet;
use tokio_stream::StreamExt as _;

use crate::fanout::Fanout;
use crate::load::{KEYS, LoadShare, MEMBERS, Rng, Samples, Slot, TIMEOUT, Values, Workload};
use crate::system::Connection;

/// The key-value bucket, and the stream that stores it.
pub(super) const BUCKET: &str = "bench";
pub(super) const BUCKET_STREAM: &str = "KV_bench";
/// The work queue. A task's subject is [`TASKS_SUBJECT`], followed by the inbox of its producer.
pub(super) const TASKS: &str = "TASKS";
pub(super) const TASKS_SUBJECT: &str = "tasks";
/// The maximum number of tasks that a consumer fetches at once.
const CREDIT: usize = 256;

#[derive(Clone)]
struct Handles {
    core: async_nats::Client,
    jetstream: jetstream::Context,
    bucket: kv::Store,
    bucket_stream: Stream<()>,
}

pub(super) struct Client {
    handles: Handles,
    workers: Mutex<JoinSet<()>>,
}

impl Client {
    pub(super) async fn open(core: async_nats::Client) -> Result<Self> {
        let mut jetstream = jetstream::new(core.clone());
        jetstream.set_timeout(TIMEOUT);
        let bucket = jetstream.get_key_value(BUCKET).await.context("open the bucket")?;
        let bucket_stream = jetstream.get_stream_no_info(BUCKET_STREAM).await?;
        Ok(Self { handles: Handles { core, jetstream, bucket, bucket_stream }, workers: Mutex::default() })
    }

    fn spawn_worker(&self, work: impl Future<Output = Result<()>> + Send + 'static) {
        self.workers.lock().unwrap_or_else(PoisonError::into_inner).spawn(async {
            if let Err(error) = work.await {
                eprintln!("a worker of the benchmark ended: {error:#}");
            }
        });
    }

    async fn consume(&self) -> Result<()> {
        let config = consumer::pull::Config { durable_name: Some("workers".to_owned()), ..Default::default() };
        let consumer = self.handles.jetstream.create_consumer_on_stream(config, TASKS).await?;
        let mut tasks = consumer.stream().max_messages_per_batch(CREDIT).messages().await?;
        let core = self.handles.core.clone();
        self.spawn_worker(async move {
            while let Some(task) = tasks.next().await {
                let (task, core) = (task?, core.clone());
                // A failure shows as a timeout of the producer.
                tokio::spawn(async move {
                    task.double_ack().await.ok()?;
                    let (_, inbox) = task.subject.split_once('.')?;
                    core.publish(inbox.to_owned(), "".into()).await.ok()
                });
            }
            Ok(())
        });
        Ok(())
    }

    async fn receive(&self, index: usize) -> Result<()> {
        let core = self.handles.core.clone();
        let mut requests = core.subscribe(receiver(index)).await?;
        core.flush().await?;
        self.spawn_worker(async move {
            while let Some(request) = requests.next().await {
                core.publish(request.reply.context("a request has no inbox")?, request.payload).await?;
            }
            Ok(())
        });
        Ok(())
    }
}

fn key(number: u64) -> String {
    format!("key.{number:05}")
}

/// Returns the subject of the receiver on a server.
fn receiver(index: usize) -> String {
    format!("receiver.{index}")
}

#[async_trait]
impl Connection for Client {
    async fn drive(&self, part: LoadShare) -> Result<Samples> {
        let mut slots = Vec::new();
        for _ in part.slots.clone() {
            let (handles, inbox) = (self.handles.clone(), self.handles.core.new_inbox());
            let completions = handles.core.subscribe(inbox.clone()).await?;
            slots.push(NatsSlot { handles, index: part.index, inbox, completions });
        }
        part.run(slots).await
    }

    async fn write_key(&self, number: u64, value: Bytes) -> Result<()> {
        self.handles.bucket.put(key(number), value).await?;
        Ok(())
    }

    async fn write_probe(&self, shard: usize, timeout: Duration) -> Result<(), String> {
        let put = self.handles.bucket.put(format!("probe.{shard}"), Fanout::value(shard, 0));
        let done = tokio::time::timeout(timeout, put).await.map_err(|_| "the request timed out")?;
        done.map(drop).map_err(|error| error.to_string())
    }

    async fn write_watched(&self, _: &Fanout, _: usize, _: u64) -> Result<(), String> {
        Err("watches are not measured on NATS".to_owned())
    }

    async fn watch(&self, _: usize, _: Arc<Fanout>) -> Result<()> {
        bail!("watches are not measured on NATS")
    }

    async fn work(&self, work: Workload, index: usize) -> Result<()> {
        if work == Workload::Task { self.consume().await } else { self.receive(index).await }
    }
}

struct NatsSlot {
    handles: Handles,
    /// The server that the slot is connected to.
    index: usize,
    inbox: String,
    completions: Subscriber,
}

impl Slot for NatsSlot {
    async fn operate(&mut self, work: Workload, values: &Values, rng: &mut Rng) -> Result<()> {
        let Handles { core, jetstream, bucket, bucket_stream } = &self.handles;
        let key = key(rng.below(KEYS));
        match work {
            Workload::Write => _ = bucket.put(key, values.choose(rng)).await?,
            Workload::LeasedRead => {
                match bucket_stream.get_last_raw_message_by_subject(&format!("$KV.{BUCKET}.{key}")).await {
                    Err(error) if error.kind() != LastRawMessageErrorKind::NoMessageFound => return Err(error.into()),
                    Ok(_) | Err(_) => {}
                }
            }
            Workload::Task => {
                jetstream.publish(format!("{TASKS_SUBJECT}.{}", self.inbox), values.choose(rng)).await?.await?;
                tokio::time::timeout(TIMEOUT, self.completions.next()).await?.context("the connection ended")?;
            }
            Workload::Message => _ = core.request(receiver((self.index + 1) % MEMBERS), values.choose(rng)).await?,
            Workload::Read | Workload::Lock => bail!("NATS has no such operation"),
        }
        Ok(())
    }
}
