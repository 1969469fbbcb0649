//! A running call: its output, its callbacks, and the objects that calls share by handle.

use std::any::Any;
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use coterie_client::{Client, Error, Group, Refusal, Retry, Run};
use serde_json::{Value, json};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio_util::sync::CancellationToken;

use crate::request::{Request, duration};

pub(crate) type Outcome = Result<Value, Error>;
/// Ends a callback with the arguments of `callback.return`.
pub(crate) type Callback = oneshot::Sender<Request>;
type Object = Arc<dyn Any + Send + Sync>;

#[derive(Default)]
pub(crate) struct Objects {
    last_handle: AtomicU64,
    by_handle: Mutex<HashMap<u64, Object>>,
}

pub(crate) struct Call {
    pub(crate) request: Request,
    pub(crate) cancelled: CancellationToken,
    pub(crate) objects: Arc<Objects>,
}

impl Call {
    pub(crate) fn send(&self, field: &str, content: Value) {
        println!("{}", json!({"id": self.request.id, field: content}));
    }

    /// Stores an object, and returns its handle.
    pub(crate) fn keep(&self, object: impl Any + Send + Sync) -> u64 {
        let handle = self.objects.last_handle.fetch_add(1, Ordering::Relaxed) + 1;
        self.objects().insert(handle, Arc::new(object));
        handle
    }

    pub(crate) fn find<T: Any + Send + Sync>(&self, handle: u64) -> Result<Arc<T>, Error> {
        let object = self.objects().get(&handle).cloned();
        object.and_then(|object| object.downcast().ok()).ok_or_else(|| rejection("handle_unknown"))
    }

    pub(crate) fn client(&self) -> Result<Arc<Client>, Error> {
        self.find(self.request.client)
    }

    pub(crate) fn group(&self) -> Result<Group, Error> {
        Ok(self.client()?.group(&self.request.group).with_confirm_timeout(duration(self.request.confirm_timeout_ms)))
    }

    pub(crate) fn object<T: Any + Send + Sync>(&self) -> Result<Arc<T>, Error> {
        self.find(self.request.handle)
    }

    pub(crate) fn forget(&self) {
        self.objects().remove(&self.request.handle);
    }

    /// Removes the call's object, for a method that consumes it.
    pub(crate) fn take<T: Any + Send + Sync>(&self) -> Result<T, Error> {
        let object = self.object()?;
        self.forget();
        Arc::into_inner(object).ok_or_else(|| rejection("handle_in_use"))
    }

    /// Reports that the SDK has called the application, and waits until the scenario says how that call ends.
    pub(crate) async fn call_back(&self, event: Value) -> Request {
        self.call_back_past(event, std::future::pending()).await
    }

    /// Like [`Call::call_back`], as the work of a leader, a shard or a task, which may block or linger.
    pub(crate) async fn work(&self, event: Value) -> Request {
        // plays work that loads its state
        std::thread::sleep(Duration::from_millis(self.request.blocks_ms));
        if !self.request.lingers {
            return self.call_back(event).await;
        }

        // Only work that blocks its thread can outlast its cancellation.
        let run = Run::current();
        tokio::task::block_in_place(|| Handle::current().block_on(self.call_back_past(event, run.cancelled())))
    }

    /// Like [`Call::call_back`]. When `cancelled` completes, it reports that and goes on waiting.
    async fn call_back_past(&self, mut event: Value, cancelled: impl Future<Output = ()>) -> Request {
        let (callback, mut answer): (Callback, _) = oneshot::channel();
        let handle = self.keep(callback);
        event["callback"] = handle.into();
        self.send("event", event);

        let mut report = ReportCancellation { call: self, callback: Some(handle) };
        tokio::select! {
            answer = &mut answer => {
                report.callback = None;
                return answer.unwrap_or_default();
            }
            () = cancelled => drop(report),
        }
        answer.await.unwrap_or_default()
    }

    fn objects(&self) -> MutexGuard<'_, HashMap<u64, Object>> {
        self.objects.by_handle.lock().expect("nothing panics under this lock")
    }
}

/// The SDK cancels a callback by dropping it.
struct ReportCancellation<'a> {
    call: &'a Call,
    callback: Option<u64>,
}

impl Drop for ReportCancellation<'_> {
    fn drop(&mut self) {
        if let Some(callback) = self.callback {
            self.call.send("cancelled", callback.into());
        }
    }
}

/// Returns an error of the driver, or the protocol's code for a `None` of the SDK.
pub(crate) fn rejection(code: &str) -> Error {
    Error::Refused(Refusal { code: code.to_owned(), message: String::new(), retry: Retry::Never })
}

pub(crate) fn failure(error: &Error) -> Value {
    let message = match error {
        Error::Refused(refusal) => refusal.message.clone(),
        Error::TaskFailed { reason } => reason.clone(),
        other => other.to_string(),
    };
    json!({"code": error.code(), "message": message, "advice": lowercase(error.retry())})
}

/// Returns the name of a variant as the protocol writes it.
pub(crate) fn lowercase(variant: impl std::fmt::Debug) -> String {
    format!("{variant:?}").to_lowercase()
}

pub(crate) fn text(bytes: impl AsRef<[u8]>) -> Value {
    String::from_utf8_lossy(bytes.as_ref()).into()
}

pub(crate) fn unix_ms(time: Option<SystemTime>) -> u128 {
    time.and_then(|time| time.duration_since(UNIX_EPOCH).ok()).unwrap_or_default().as_millis()
}
