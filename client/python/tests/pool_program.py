"""A worker that stops on SIGTERM, with a handler that uses and ends a pool of processes. Run by `test_runtimes.py`."""

import asyncio
import multiprocessing
import signal
import sys
import time
from concurrent.futures import ProcessPoolExecutor

import coterie
from coterie import sync

STYLE, METHOD, ENDPOINT, NAME = sys.argv[1:]
client = sync.Client(ENDPOINT)


def count_and_hang() -> None:
    client.map(NAME).counter("count").add()
    time.sleep(3_600)


def read_count() -> int:
    return client.map(NAME).counter("count").get()


def convert(job: sync.Job[int]) -> int:
    context = multiprocessing.get_context(METHOD)
    with context.Pool(1) as pool:
        pool.apply_async(count_and_hang)
        client.map(NAME).latch("count", job.value).wait()
    with ProcessPoolExecutor(1, context) as executor:
        # The child starts in this block, and must not inherit its end.
        with sync.timeout(0):
            count = executor.submit(read_count)
        return count.result()


async def run_async() -> None:
    worker = coterie.Client(ENDPOINT).group(NAME).worker()
    worker.handle("files", lambda job: asyncio.to_thread(convert, job))
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, worker.stop)
    await worker.run()


def run_blocking() -> None:
    worker = client.group(NAME).worker()
    worker.handle("files", convert)
    signal.signal(signal.SIGTERM, lambda *_: worker.stop())
    worker.run()


if __name__ == "__main__":
    asyncio.run(run_async()) if STYLE == "asyncio" else run_blocking()
