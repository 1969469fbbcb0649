"""The synchronous client within one process: threads, timeouts and cancellation."""

from __future__ import annotations

import itertools
import queue
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any

import pytest

from coterie import sync
from coterie.sync import Client, Error, Job, Term


@pytest.fixture
def client(endpoints: list[str]) -> Iterator[Client]:
    with Client(endpoints[0]) as client:
        yield client


@pytest.fixture
def group(client: Client, name: str) -> sync.Group:
    client.group(name).create()
    return client.group(name)


@pytest.fixture
def threads() -> Iterator[ThreadPoolExecutor]:
    pool = ThreadPoolExecutor(8)
    yield pool
    pool.shutdown(wait=False)


def until(check: Callable[[], object]) -> None:
    while not check():
        time.sleep(0.01)


def test_threads_share_a_client_and_a_lock(client: Client, name: str, threads: ThreadPoolExecutor) -> None:
    entries, lock = client.map(name), client.lock(name)

    def count(_: int) -> int:
        with lock as held:
            entries.fenced(held.fence()).put("guarded", str(entries.counter("guarded").get() + 1))
        return entries.counter("atomic").add()

    assert sorted(threads.map(count, range(24))) == list(range(1, 25))
    assert [entry.value for entry in entries.list()] == [b"24", b"24"]


def test_a_listing_has_the_entries_of_all_its_pages(client: Client, name: str) -> None:
    keys = [f"{number:04}" for number in range(1_100)]
    for some in itertools.batched(keys, 100, strict=True):
        client.map(name).transact([], (sync.Change.put(key, "x") for key in some))
    assert [entry.key for entry in client.map(name).list()] == keys


def test_cancelled_work_gets_no_further_entry_of_a_page(client: Client, group: sync.Group, name: str) -> None:
    client.map(name).transact([], (sync.Change.put(key, "x") for key in "ab"))
    listed: list[str] = []

    def work(_: Term) -> None:
        if listed:
            return
        for entry in client.map(name).list():
            listed.append(entry.key)
            with sync.shield():
                group.step_down()
            until(sync.is_cancelled)

    with group.join() as member:
        member.lead(work)
    assert listed == ["a"]


def test_leases_are_renewed_while_the_thread_blocks(client: Client, name: str) -> None:
    with client.lock(name).acquire(ttl=2) as held, client.semaphore(f"{name}-2", 2).acquire(ttl=2) as share:
        time.sleep(2.5)
        assert held.is_held() and share.is_held()
    assert client.lock(name).get().token is None


def test_a_timeout_cancels_a_wait_and_spares_the_release(client: Client, name: str) -> None:
    lock = client.read_write_lock(name)
    with pytest.raises(TimeoutError), lock.read(), sync.timeout(0.2), lock.write():
        pass
    with pytest.raises(TimeoutError), sync.timeout(1), lock.write(ttl=3_600):
        sync.sleep(60)
    until(lambda: lock.get() == sync.LockInfo(None, "", 0))


def test_a_wait_that_times_out_loses_no_task(group: sync.Group) -> None:
    mail = group.queue("mail")
    with mail.consume() as tasks:
        with pytest.raises(TimeoutError), sync.timeout(0.05):
            next(tasks)
        submitted = mail.submit("letter")
        task = next(tasks)
        task.reply(task.value)
    assert (task.attempt, submitted.end()) == (1, b"letter")


def test_a_consumer_that_is_dropped_returns_its_tasks(group: sync.Group) -> None:
    mail = group.queue("mail")
    mail.submit("letter")
    for _ in mail.consume():
        break
    until(lambda: mail.get().consumers == 0)


def test_a_watch_yields_transactions_and_another_thread_can_end_it(
    client: Client, name: str, threads: ThreadPoolExecutor
) -> None:
    watch = client.map(name).watch()
    next(watch)
    client.map(name).transact([], (sync.Change.put(key, "x") for key in "ab"))
    assert len(watch.next_batch()) == 2
    reading = threads.submit(list, watch)
    watch.close()
    reading.result()


def test_a_close_ends_the_calls_of_other_threads(
    client: Client, group: sync.Group, threads: ThreadPoolExecutor
) -> None:
    waits: list[Future[Any]] = [
        threads.submit(group.queue("mail").submit("letter").end),
        threads.submit(group.barrier(1).wait),
    ]
    group.get()
    client.close()
    for waiting in waits:
        with pytest.raises(Error, match="closed"):
            waiting.result()


def test_members_pass_a_barrier_and_exchange_messages(group: sync.Group, threads: ThreadPoolExecutor) -> None:
    def answer() -> None:
        with group.barrier(2).enter() as member, group.messages("chat").receive(member.id) as messages:
            next(messages).reply("here")

    answering = threads.submit(answer)
    with group.barrier(2).enter() as member:
        (other,) = (each.id for each in group.members() if each.id != member.id)
        assert sync.retry(lambda: group.messages("chat").send(other, "where?")) == b"here"
    answering.result()


def test_the_work_of_a_deposed_leader_is_cancelled_and_restarts_in_the_callers_thread(group: sync.Group) -> None:
    runs: list[tuple[Term, threading.Thread]] = []

    def work(term: Term) -> str:
        runs.append((term, threading.current_thread()))
        if len(runs) == 1:
            with pytest.raises(sync.Cancelled):
                group.step_down()
                sync.sleep(60)
            assert sync.is_cancelled()
            group.delete()
        return "done"

    with group.join() as member:
        assert member.lead(work) == "done"
        with pytest.raises(ZeroDivisionError):
            member.lead(lambda _: 1 / 0)
        with pytest.raises(SystemExit):
            member.lead(sys.exit)
        with pytest.raises(TimeoutError), sync.timeout(0.2):
            member.lead(lambda _: sync.sleep(60))
        assert member.lead(lambda _: "again") == "again"
    assert runs[0][0] < runs[1][0]
    assert {thread for _, thread in runs} == {threading.current_thread()}


def test_a_leader_callback_may_call_the_sdk_and_stop_itself(group: sync.Group) -> None:
    calls: queue.SimpleQueue[object] = queue.SimpleQueue()

    def record(leader: sync.MemberId | None, _: Term) -> None:
        if leader is not None:
            confirmed = group.get().leader
            subscription.stop()
            calls.put((leader, confirmed))

    with group.on_leader(record) as subscription, group.join() as member:
        assert calls.get() == (member.id, member.id)


def test_handlers_run_in_threads_and_survive_an_exit(group: sync.Group, threads: ThreadPoolExecutor) -> None:
    together = threading.Barrier(3)

    def double(job: Job[int]) -> int:
        if job.attempt == 1 and job.value == 0:
            sys.exit()
        together.wait()
        return job.value * 2

    worker = group.worker()
    worker.handle("doubles", double, concurrency=3)
    running = threads.submit(worker.run)
    assert list(threads.map(group.queue("doubles").typed().call, range(3))) == [0, 2, 4]
    worker.stop()
    running.result()


def test_a_stop_cancels_handlers_and_does_not_wait_for_a_stuck_one(
    group: sync.Group, threads: ThreadPoolExecutor
) -> None:
    started, cancelled, stuck = threading.Barrier(3), threading.Event(), threading.Event()

    def handle(job: Job[bool]) -> None:
        started.wait()
        if job.value:
            stuck.wait()
        try:
            sync.sleep(60)
        finally:
            cancelled.set()

    worker, mail = group.worker(grace=0), group.queue("mail")
    worker.handle("mail", handle, concurrency=2)
    submitted = {mail.typed().submit(is_stuck).id for is_stuck in (False, True)}
    running = threads.submit(worker.run)
    started.wait()
    worker.stop()
    running.result()
    cancelled.wait()
    with mail.consume(2) as tasks:
        assert {next(tasks).id, next(tasks).id} == submitted
    stuck.set()


def test_what_could_never_run_or_return_is_rejected(group: sync.Group) -> None:
    async def handle(_: Job[None]) -> None: ...

    def encode(_: Any) -> str:
        return str(group.get())

    with pytest.raises(TypeError, match="plain function"):
        group.worker().handle("mail", handle)
    with pytest.raises(RuntimeError, match="would never return"):
        group.queue("mail").typed(sync.Codec(encode, bytes)).submit(b"")


def test_a_timeout_holds_while_a_codec_blocks_the_loop_and_its_exit_ends_only_its_call(group: sync.Group) -> None:
    may_exit = threading.Event()

    def encode(_: Any) -> str:
        may_exit.wait()
        sys.exit()

    mail = group.queue("mail").typed(sync.Codec(encode, bytes))
    try:
        with pytest.raises(TimeoutError), sync.timeout(0):
            mail.submit(b"")
    finally:
        may_exit.set()
    with pytest.raises(SystemExit):
        mail.submit(b"")
    assert group.queue("mail").get().ready == 0
