//! Charges the bytes of a response to a budget until the connection has written them.
//!
//! The server drops a frame once it is in the socket, so the frame itself owns its charge. A reader that has stopped keeps
//! its frames. If others need that room, [`evicting`] ends its response.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use coterie_env::budget::SMALL_BYTES;
use coterie_env::{Budget, Budgets, Charge};
use futures_util::task::AtomicWaker;
use http_body::{Body, Frame, SizeHint};
use tokio::time::Sleep;

use super::limits::STALLED_READER_MS;

tokio::task_local! {
    /// The frames of the evictable responses that the current task sends.
    static PROGRESS: OnceCell<Arc<Progress>>;
}

/// What may happen to a response whose reader has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnStall {
    /// It stays, because its end would end a claim whose time has not passed.
    Keep,
    /// It stays for the same reason, and counts as a delivery. Its reader may be waiting for an answer.
    KeepDelivering,
    /// It ends if its memory is needed. The caller can ask again, or resume.
    Evict,
}

/// Charges frames to one budget. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct Meter {
    budget: Budget,
    /// The large frames under way, by their addresses. One that several responses share counts once.
    large: Arc<Mutex<BTreeMap<usize, Weak<ChargedBytes>>>>,
}

#[derive(Debug)]
struct ChargedBytes {
    bytes: Bytes,
    _charge: Charge,
}

/// Counts frames, so that a stalled response can be told from a slow one.
#[derive(Debug, Default)]
struct Progress {
    begun: AtomicUsize,
    written: AtomicUsize,
    on_written: AtomicWaker,
}

struct MeteredFrame {
    charged: Arc<ChargedBytes>,
    progress: Option<Arc<Progress>>,
}

impl AsRef<[u8]> for MeteredFrame {
    fn as_ref(&self) -> &[u8] {
        &self.charged.bytes
    }
}

impl Drop for MeteredFrame {
    fn drop(&mut self) {
        if let Some(progress) = &self.progress {
            progress.written.fetch_add(1, Ordering::SeqCst);
            progress.on_written.wake();
        }
    }
}

impl Progress {
    /// Returns the number of written frames, if another is under way.
    fn unfinished(&self) -> Option<usize> {
        let written = self.written.load(Ordering::SeqCst);
        (self.begun.load(Ordering::SeqCst) > written).then_some(written)
    }
}

/// Returns the same bytes, which count against a budget for as long as any part of them exists.
pub fn charged(bytes: Bytes, budget: &Budget) -> Bytes {
    let charged = Arc::new(ChargedBytes { _charge: budget.charge(bytes.len()), bytes });
    Bytes::from_owner(MeteredFrame { charged, progress: None })
}

/// Charges the reply to a message, which arrives whether or not there is room. Returns `None` for a large one in a flood.
pub(crate) fn admit_reply(reply: Bytes, budget: &Budget) -> Option<Bytes> {
    if reply.len() <= SMALL_BYTES { Some(reply) } else { (!budget.is_flooded()).then(|| charged(reply, budget)) }
}

impl Meter {
    /// Creates a meter.
    pub fn new(budget: Budget) -> Self {
        Self { budget, large: Arc::default() }
    }

    /// Wraps the body of a response.
    pub fn body<B>(&self, inner: B, on_stall: OnStall) -> MeteredBody<B> {
        MeteredBody { inner, meter: self.clone(), on_stall, progress: None, end: None }
    }

    /// Returns the same bytes, charged to another budget. If they are large, a body that sends them charges nothing.
    pub(crate) fn charge_elsewhere(&self, bytes: Bytes, budget: &Budget) -> Bytes {
        Bytes::from_owner(MeteredFrame { charged: self.charge(bytes, budget), progress: None })
    }

    fn charge(&self, bytes: Bytes, budget: &Budget) -> Arc<ChargedBytes> {
        let charge = |bytes: Bytes| Arc::new(ChargedBytes { _charge: budget.charge(bytes.len()), bytes });
        if bytes.len() <= SMALL_BYTES {
            return charge(bytes);
        }

        let (address, mut large) = (bytes.as_ptr().addr(), self.large.lock().expect("no panic while the lock is held"));
        if let Some(shared) = large.get(&address).and_then(Weak::upgrade).filter(|it| it.bytes.len() == bytes.len()) {
            return shared;
        }
        if large.len().is_power_of_two() {
            large.retain(|_, frame| frame.strong_count() > 0);
        }
        let charged = charge(bytes);
        large.insert(address, Arc::downgrade(&charged));
        charged
    }
}

/// See [`Meter::body`].
pub struct MeteredBody<B> {
    inner: B,
    meter: Meter,
    on_stall: OnStall,
    progress: Option<Arc<Progress>>,
    /// The trailers or the end, which wait for the frames before them. A response that has ended cannot be evicted.
    end: Option<Option<Frame<Bytes>>>,
}

impl<B: Body<Data = Bytes> + Unpin> Body for MeteredBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let this = self.get_mut();
        if this.end.is_none() {
            let frame = ready!(Pin::new(&mut this.inner).poll_frame(context)).transpose()?;
            match frame.map(Frame::into_data) {
                Some(Ok(bytes)) => return Poll::Ready(Some(Ok(Frame::data(this.begin(bytes))))),
                end => this.end = Some(end.and_then(Result::err)),
            }
        }

        if let Some(progress) = &this.progress {
            progress.on_written.register(context.waker());
            if progress.unfinished().is_some() {
                return Poll::Pending;
            }
        }
        Poll::Ready(this.end.as_mut().and_then(Option::take).map(Ok))
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

impl<B> MeteredBody<B> {
    fn begin(&mut self, bytes: Bytes) -> Bytes {
        if self.on_stall == OnStall::Evict && self.progress.is_none() {
            self.progress = PROGRESS.try_with(|progress| Arc::clone(progress.get_or_init(Arc::default))).ok();
        }
        if let Some(progress) = &self.progress {
            progress.begun.fetch_add(1, Ordering::SeqCst);
        }
        Bytes::from_owner(MeteredFrame {
            charged: self.meter.charge(bytes, &self.meter.budget),
            progress: self.progress.clone(),
        })
    }
}

/// Runs the task of an HTTP/1 connection or of an HTTP/2 stream. Drops it, which closes or resets that, if it has written no
/// frame of an [evictable](OnStall::Evict) response for a while, and the applications' budgets are used up.
pub async fn evicting<F: Future>(budgets: Arc<Budgets>, task: F) -> Option<F::Output> {
    let mut task = pin!(task);
    // The timer, and the frames that were written when it started.
    let mut watched: Option<(Pin<Box<Sleep>>, usize)> = None;
    let run = poll_fn(|context| {
        if let Poll::Ready(output) = task.as_mut().poll(context) {
            return Poll::Ready(Some(output));
        }

        let unfinished = PROGRESS.with(|progress| progress.get().and_then(|progress| progress.unfinished()));
        loop {
            if let Some((timer, written)) = &mut watched {
                ready!(timer.as_mut().poll(context));
                if unfinished == Some(*written) && budgets.answers.free().min(budgets.views.free()) == 0 {
                    tracing::warn!("response ended: its application has stopped reading, and others need the memory");
                    return Poll::Ready(None);
                }
            }
            let stalled = Duration::from_millis(STALLED_READER_MS);
            watched = unfinished.map(|written| (Box::pin(tokio::time::sleep(stalled)), written));
            if watched.is_none() {
                return Poll::Pending;
            }
        }
    });
    PROGRESS.scope(OnceCell::new(), run).await
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a failed unwrap fails the test")]
mod tests {
    use http_body_util::{BodyExt as _, Full};

    use super::*;

    const LARGE: usize = 4 * SMALL_BYTES;

    async fn first_frame(meter: &Meter, bytes: &Bytes, on_stall: OnStall) -> Frame<Bytes> {
        meter.body(Full::new(bytes.clone()), on_stall).frame().await.unwrap().unwrap()
    }

    #[tokio::test]
    async fn bytes_that_responses_share_count_once_until_the_last_is_written() {
        let (meter, shared) = (Meter::default(), Bytes::from(vec![0; LARGE]));
        let first = first_frame(&meter, &shared, OnStall::Keep).await;
        let second = first_frame(&meter, &shared, OnStall::Keep).await;
        drop(first);
        assert_eq!(meter.budget.used(), LARGE);
        drop(second);
        assert_eq!(meter.budget.used(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_response_ends_only_if_it_is_evictable_and_the_budget_is_used_up() {
        for (on_stall, size, is_evicted) in
            [(OnStall::Evict, LARGE, true), (OnStall::Evict, 2 * LARGE, false), (OnStall::Keep, LARGE, false)]
        {
            let budgets = Arc::new(Budgets { answers: Budget::new(size), ..Budgets::default() });
            let meter = Meter::new(budgets.answers.clone());
            let stalled = async {
                let _unwritten = first_frame(&meter, &vec![0; LARGE].into(), on_stall).await;
                tokio::time::sleep(Duration::from_millis(10 * STALLED_READER_MS)).await;
            };
            assert_eq!(evicting(budgets, stalled).await.is_none(), is_evicted, "{on_stall:?} in {size} bytes");
        }
    }
}
