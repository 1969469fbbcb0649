"""A worker whose handlers are plain functions."""

from collections.abc import Callable
from contextlib import ExitStack, closing

import coterie as aio
from coterie.sync import _loop
from coterie.sync._call import ThreadPool, check_plain, run
from coterie.sync._wrap import Wrapper


class Worker(Wrapper[aio.Worker]):
    """Runs handlers in threads for the queues of one group; see `coterie.Worker`."""

    def __init__(self, inner: aio.Worker) -> None:
        super().__init__(inner)
        self._pools: dict[str, ThreadPool] = {}

    def run(self) -> None:
        """Runs the handlers until `stop`; see `coterie.Worker.run`. Ctrl-C cancels them without a grace time."""
        with ExitStack() as open_pools:
            pools = {
                queue: open_pools.enter_context(closing(ThreadPool(f"coterie-{queue}", handler.concurrency)))
                for queue, handler in self._inner._handlers.items()
            }

            async def run_in_pools() -> None:
                # A second call fails, and leaves the first its threads.
                if not self._inner._is_running:
                    self._pools = pools
                await self._inner.run()

            run(run_in_pools)

    def handle[T, R](  # noqa: PLR0913
        self,
        queue: str,
        handler: Callable[[aio.Job[T]], R],
        *,
        concurrency: int = 1,
        codec: aio.Codec[T] = aio.JSON,
        reply_codec: aio.Codec[R] = aio.JSON,
        retry: aio.RetryPolicy | None = None,
    ) -> None:
        """Sets the handler of a queue, which runs in up to `concurrency` threads; see `coterie.Worker.handle`.

        In a cancelled handler, blocking calls raise `Cancelled`, and `is_cancelled` returns true. A handler that
        notices neither runs on after its task has gone to another consumer, and its result is discarded.
        """
        check_plain("handler", handler)

        async def in_thread(job: aio.Job[T]) -> R:
            return await self._pools[queue].run(lambda: handler(job))

        self._inner.handle(queue, in_thread, concurrency=concurrency, codec=codec, reply_codec=reply_codec, retry=retry)

    def stop(self) -> None:
        """Starts a graceful stop; see `coterie.Worker.stop`. Any thread or a signal handler may call it."""
        _loop.post(self._inner.stop)
