//! The state that a load needs, and the neighbour's own writers, consumers and receivers. They share a stream of
//! operations that is always read.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use coterie_proto::v1::Failure;
use futures_util::{StreamExt as _, stream};
use prost_reflect::DynamicMessage;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::bursts::Load;
use crate::calls::{Call, Step};
use crate::connection::{GrpcConnection, OperationResult, OperationSender};
use crate::request::{Api, ITEM_OVERHEAD_BYTES, Numbers, Variables, Wire, encode, record};

/// The members, tasks, locks or schedules of one step.
const ITEMS_MAX: usize = 1_000;
/// The bytes and the calls that a step has in flight. The steps are not the load.
const STEP_BYTES: usize = 2 << 20;
const STEP_CALLS: usize = 64;
const WRITER_INTERVAL: Duration = Duration::from_millis(100);
const LATER: Duration = Duration::from_secs(2);
/// A stream has delivered what it will once it is silent for so long.
const SILENCE: Duration = Duration::from_millis(300);
/// How long a step waits for a sidecar that still works off the previous burst.
const PATIENCE: Duration = Duration::from_secs(30);
/// The calls that free a load's share of the quota. The rest of its state expires.
const CLEAN_UP: [&str; 4] = ["drop_map", "purge_waiting", "purge", "delete_group"];

type Results = mpsc::UnboundedReceiver<OperationResult>;

/// The state of one load. Dropping it ends the helpers.
pub(crate) struct Scene {
    pub(crate) variables: Variables,
    count: usize,
    control: Rc<Control>,
    helpers: JoinSet<()>,
}

impl Scene {
    /// Opens a scene without any state.
    pub(crate) async fn open(port: u16, variables: Variables, count: usize) -> Result<Self> {
        let connection = GrpcConnection::open(port).await?;
        let (sender, mut reader) = connection.open_operations().await?;
        let control =
            Rc::new(Control { _connection: connection, sender, last_id: Cell::new(0), open: RefCell::default() });

        let mut helpers = JoinSet::new();
        let routes = control.clone();
        helpers.spawn_local(async move {
            while let Ok((id, result)) = reader.next().await {
                let mut open = routes.open.borrow_mut();
                if open.get(&id).is_some_and(|caller| caller.send(result).is_err()) {
                    open.remove(&id);
                }
            }
            routes.open.borrow_mut().clear();
        });
        Ok(Self { variables, count, control, helpers })
    }

    pub(crate) async fn set_up(port: u16, name: String, load: &Load) -> Result<Self> {
        let mut scene = Self::open(port, Variables::new(name, load.sizes), load.count).await?;
        scene.run(load.call.steps).await.with_context(|| format!("set up the state for {}", load.call.name))?;
        Ok(scene)
    }

    /// Waits until the quota admits a write. It counts the state of the previous burst for up to two seconds more.
    pub(crate) async fn wait_for_room(port: u16, name: String, load: &Load) -> Result<()> {
        let (scene, start) = (Self::open(port, Variables::new(name, load.sizes), 0).await?, Instant::now());
        while let Err(refusal) = scene.control.call(Call::named("put"), &scene.variables, 0).await? {
            ensure!(start.elapsed() < PATIENCE, "the previous burst has left no room: {}", refusal.message);
            sleep(WRITER_INTERVAL).await;
        }
        scene.clean_up(port).await
    }

    /// Ends the helpers, and deletes the state.
    pub(crate) async fn clean_up(self, port: u16) -> Result<()> {
        let variables = self.variables.clone();
        drop(self);

        let scene = Self::open(port, variables, 0).await?;
        for name in CLEAN_UP {
            if let Err(Failure { code, message, .. }) =
                scene.control.call(Call::named(name), &scene.variables, 0).await?
            {
                // A load has only some of these primitives.
                ensure!(code.ends_with("_unknown"), "{name} is refused with {code}: {message}");
            }
        }
        Ok(())
    }

    async fn run(&mut self, steps: &[Step]) -> Result<()> {
        for step in steps {
            match *step {
                Step::Fill => self.call_many(Call::named("transact"), self.variables.transactions_to_fill()).await?,
                Step::Once(name) => self.call_many(Call::named(name), 1).await?,
                Step::Each(name) => self.call_many(Call::named(name), self.items(Call::named(name))?).await?,
                Step::Leave(name) => {
                    for index in 0..self.items(Call::named(name))? {
                        self.control.start(Call::named(name), &self.variables, index)?;
                    }
                }
                Step::Collect(name, steps) => self.collect(Call::named(name), steps).await?,
                Step::Answer(name, answer) => self.answer(Call::named(name), Call::named(answer)).await?,
                Step::Repeat(name) => self.repeat(Call::named(name), Duration::ZERO),
                Step::Later(name) => self.repeat(Call::named(name), LATER),
            }
        }
        Ok(())
    }

    /// Returns how many of these calls fit the load's state.
    fn items(&self, call: &Call) -> Result<usize> {
        let fitting = self.variables.sizes.state_bytes / self.item_bytes(call)?;
        Ok(fitting.clamp(1, ITEMS_MAX).min(self.count.max(self.variables.sizes.page)))
    }

    fn item_bytes(&self, call: &Call) -> Result<usize> {
        Ok(encode(call, Wire::Stream, self.variables.request(call, 0)?)?.body_bytes() + ITEM_OVERHEAD_BYTES)
    }

    /// Makes the calls, and records their responses. The quota may refuse some of them.
    async fn call_many(&mut self, call: &Call, count: usize) -> Result<()> {
        let in_flight = (STEP_BYTES / self.item_bytes(call)?).clamp(1, STEP_CALLS);
        let calls = stream::iter(0..count).map(|index| self.control.call(call, &self.variables, index));
        let outcomes: Vec<_> = calls.buffered(in_flight).collect().await;

        let (mut numbers, mut refusals) = (Numbers::new(), Vec::new());
        for outcome in outcomes {
            match outcome? {
                Ok(response) => record(&response, &mut numbers),
                Err(refusal) => refusals.push(refusal),
            }
        }
        ensure!(refusals.len() < count, "every {} is refused: {}", call.name, refusals[0].message);
        self.variables = self.variables.with(numbers);
        Ok(())
    }

    async fn collect(&mut self, call: &Call, steps: &[Step]) -> Result<()> {
        let mut events = self.control.subscribe(call, &self.variables).await?;
        Box::pin(self.run(steps)).await?;

        let (mut numbers, mut wait) = (Numbers::new(), PATIENCE);
        while let Ok(Some(OperationResult::Response(event))) = timeout(wait, events.recv()).await {
            record(&DynamicMessage::decode(Api::get().method(call).output(), event)?, &mut numbers);
            wait = if numbers.is_empty() { PATIENCE } else { SILENCE };
        }
        self.variables = self.variables.with(numbers);
        Ok(())
    }

    async fn answer(&mut self, call: &'static Call, answer: &'static Call) -> Result<()> {
        let mut events = self.control.subscribe(call, &self.variables).await?;
        let (control, variables) = (self.control.clone(), self.variables.clone());
        self.helpers.spawn_local(async move {
            while let Some(OperationResult::Response(event)) = events.recv().await {
                let mut numbers = Numbers::new();
                if let Ok(event) = DynamicMessage::decode(Api::get().method(call).output(), event) {
                    record(&event, &mut numbers);
                }
                // An event about the session has no numbers, and gets no answer.
                if !numbers.is_empty() {
                    let _ = control.start(answer, &variables.with(numbers), 0);
                }
            }
        });
        Ok(())
    }

    fn repeat(&mut self, call: &'static Call, pause: Duration) {
        let (control, variables) = (self.control.clone(), self.variables.clone());
        self.helpers.spawn_local(async move {
            sleep(pause).await;
            for index in 0.. {
                sleep(WRITER_INTERVAL).await;
                let Ok(mut results) = control.start(call, &variables, index) else { return };
                // A message to a receiver that never replies must not end the writing.
                let _ = timeout(WRITER_INTERVAL * 10, results.recv()).await;
            }
        });
    }
}

struct Control {
    _connection: GrpcConnection,
    sender: OperationSender,
    last_id: Cell<u64>,
    open: RefCell<HashMap<u64, mpsc::UnboundedSender<OperationResult>>>,
}

impl Control {
    fn start(&self, call: &Call, variables: &Variables, index: usize) -> Result<Results> {
        let request = encode(call, Wire::Stream, variables.request(call, index)?)?;
        let (caller, results) = mpsc::unbounded_channel();
        self.last_id.update(|id| id + 1);
        self.open.borrow_mut().insert(self.last_id.get(), caller);

        self.sender.send(self.last_id.get(), Api::get().operation(call).context("the call is no operation")?, &request);
        Ok(results)
    }

    /// Returns the first result and the following ones. Repeats the call while the sidecar is overloaded.
    async fn begin(&self, call: &Call, variables: &Variables, index: usize) -> Result<(OperationResult, Results)> {
        let start = Instant::now();
        loop {
            let mut results = self.start(call, variables, index)?;
            let first = timeout(PATIENCE, results.recv()).await;
            match first.ok().flatten().with_context(|| format!("{} got no answer", call.name))? {
                OperationResult::Failure(failure) if failure.code == "overloaded" && start.elapsed() < PATIENCE => {
                    sleep(WRITER_INTERVAL).await;
                }
                first => return Ok((first, results)),
            }
        }
    }

    /// Returns the response, or the refusal.
    async fn call(&self, call: &Call, variables: &Variables, index: usize) -> Result<Result<DynamicMessage, Failure>> {
        match self.begin(call, variables, index).await?.0 {
            OperationResult::Response(bytes) => {
                Ok(Ok(DynamicMessage::decode(Api::get().method(call).output(), bytes)?))
            }
            OperationResult::Failure(failure) => Ok(Err(failure)),
            OperationResult::Begun | OperationResult::Ended => bail!("{} is a stream", call.name),
        }
    }

    async fn subscribe(&self, call: &Call, variables: &Variables) -> Result<Results> {
        match self.begin(call, variables, 0).await? {
            (OperationResult::Begun, events) => Ok(events),
            (OperationResult::Failure(failure), _) => bail!("{} is refused: {}", call.name, failure.message),
            (OperationResult::Response(_) | OperationResult::Ended, _) => bail!("{} is no stream", call.name),
        }
    }
}
