"""Maps, their watches, and the handles that count in an entry."""

from collections.abc import Iterable
from functools import partial

import coterie as aio
from coterie.map_event import Event
from coterie.sync._call import run
from coterie.sync._wrap import Field, Handle, StreamIterator, Wrapper, blocking, handle, listing


class MapWatch(StreamIterator[aio.MapWatch, Event]):
    """An iterator over a map's events; see `coterie.MapWatch`."""

    def next_batch(self) -> tuple[Event, ...]:
        """Waits for the next event, and returns it with the rest of its transaction. Empty: the watch has ended."""
        return run(self._unwrap().next_batch, undo=self._put_back)


class Counter(Wrapper[aio.Counter]):
    """A handle to a counter; see `coterie.Counter`."""

    key = Field[str]()
    add = blocking(aio.Counter.add)
    get = blocking(aio.Counter.get)
    reserve = blocking(aio.Counter.reserve)
    reset = blocking(aio.Counter.reset)


class RateLimiter(Wrapper[aio.RateLimiter]):
    """A handle that grants permits per period; see `coterie.RateLimiter`."""

    key = Field[str]()
    limit = Field[int]()
    period = Field[float]()
    try_acquire = blocking(aio.RateLimiter.try_acquire)
    acquire = blocking(aio.RateLimiter.acquire)


class Latch(Wrapper[aio.Latch]):
    """A handle to a latch; see `coterie.Latch`."""

    key = Field[str]()
    count = Field[int]()
    count_down = blocking(aio.Latch.count_down)
    remaining = blocking(aio.Latch.remaining)
    wait = blocking(aio.Latch.wait)


class Map(Handle[aio.Map]):
    """A handle to a replicated map; see `coterie.Map`."""

    fence = Field[aio.Fence | None]()
    create = blocking(aio.Map.create)
    get = blocking(aio.Map.get)
    get_fenced = blocking(aio.Map.get_fenced)
    get_with_expiry = blocking(aio.Map.get_with_expiry)
    put = blocking(aio.Map.put)
    put_if = blocking(aio.Map.put_if)
    put_if_absent = blocking(aio.Map.put_if_absent)
    touch = blocking(aio.Map.touch)
    add = blocking(aio.Map.add)
    delete = blocking(aio.Map.delete)
    delete_if = blocking(aio.Map.delete_if)
    list = listing(aio.Map.list)
    watch = handle(aio.Map.watch, MapWatch)
    drop = blocking(aio.Map.drop)
    counter = handle(aio.Map.counter, Counter)
    rate_limiter = handle(aio.Map.rate_limiter, RateLimiter)
    latch = handle(aio.Map.latch, Latch)

    def fenced(self, fence: aio.Fence) -> Map:
        """Returns a handle whose reads and writes carry a fence; see `coterie.Map.fenced`."""
        return Map(self._inner.fenced(fence))

    def transact(self, conditions: Iterable[aio.Condition], changes: Iterable[aio.Change]) -> aio.TransactionResult:
        """Applies all changes at one revision if all conditions hold; see `coterie.Map.transact`."""
        # A generator of the application may block, so it must not run on the loop.
        return run(partial(self._inner.transact, tuple(conditions), tuple(changes)))
