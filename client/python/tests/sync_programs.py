"""Programs that fork, are interrupted, or exit while they use the synchronous client. Run by `test_sync_process.py`."""

import atexit
import os
import signal
import sys
import threading
import warnings
from collections.abc import Callable, Iterator

from coterie import sync

PROGRAM, ENDPOINT, NAME = sys.argv[1:]
client = sync.Client(ENDPOINT)
counter, lock, group = client.map(NAME).counter("count"), client.lock(NAME), client.group(NAME)
warnings.filterwarnings("ignore", "This process .* is multi-threaded")


def in_child(work: Callable[[], object]) -> None:
    """Prints the result of a child that ends as a gunicorn worker does: through all blocks and exit handlers."""
    if (child := os.fork()) == 0:
        try:
            print(work(), flush=True)
        except sync.Error as error:
            print(error.code, flush=True)
        sys.exit()
    assert os.waitpid(child, 0)[1] == 0


def prefork() -> None:
    in_child(counter.add)
    counter.add()
    with lock.acquire(ttl=30) as held:
        in_child(counter.add)
        in_child(held.is_held)
        in_child(held.release)
        assert lock.get().token == held.token
    with group.join() as member:
        member.elected()
        in_child(counter.add)
        assert group.get().leader == member.id
    in_child(counter.add)


def fork_beside_threads() -> None:
    done, added = threading.Event(), []

    def add() -> None:
        while not done.is_set():
            added.append(counter.add())

    threads = [threading.Thread(target=add) for _ in range(3)]
    for thread in threads:
        thread.start()
    for _ in range(5):
        counter.get()
        in_child(lambda: counter.add() > 0)
    done.set()
    for thread in threads:
        thread.join()
    assert counter.get() == len(added) + 5


def interrupted() -> None:
    signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        with lock:
            pass
    except KeyboardInterrupt:
        print("interrupted", counter.add(), flush=True)
        sys.stdin.read()


def terminated() -> None:
    def handle(job: sync.Job[int]) -> int:
        os.kill(os.getpid(), signal.SIGTERM)
        stopping.wait()
        return job.value

    def stop(*_: object) -> None:
        worker.stop()
        stopping.set()

    worker, stopping = group.worker(), threading.Event()
    group.create()
    submitted = group.queue("mail").typed().submit(7)
    worker.handle("mail", handle)
    signal.signal(signal.SIGTERM, stop)
    worker.run()
    print(submitted.end())


def sharded() -> None:
    def work(shard: sync.Shard) -> None:
        try:
            signal.pthread_kill(main_thread, signal.SIGTERM)
            sync.sleep(60)
        finally:
            with sync.shield():
                sync.sleep(1.2)  # longer than other interrupted calls wait for their cleanup
                print(client.map(NAME).fenced(shard.fence()).counter("count").add())

    main_thread = threading.get_ident()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    group.own_shards(1, work)


kept: list[object] = []


def untidy() -> None:
    def hold() -> Iterator[None]:
        with lock, group.join(), group.watch() as watch:
            next(watch)
            yield

    kept.append(held := hold())
    next(held)
    started = threading.Barrier(2)
    worker = group.worker()
    worker.handle("mail", lambda _: (started.wait(), threading.Event().wait()))
    group.queue("mail").typed().submit(None)
    group.on_leader(lambda *_: threading.Event().wait())
    threading.Thread(target=worker.run, daemon=True).start()
    started.wait()
    atexit.register(lambda: print(counter.add()))


globals()[PROGRAM]()
