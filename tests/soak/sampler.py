"""Records what each process uses, and PostgreSQL's inserts. It reads /proc, which also answers for a paused process."""

from __future__ import annotations

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import asdict
from threading import Event

import psutil

from testbed import Testbed

INTERVAL_SECONDS = 5
MIB = 1 << 20


def sample(bed: Testbed) -> None:
    record = bed.site.journal.record
    pids = {sidecar.name: sidecar.daemon.process.pid for sidecar in bed.sidecars}
    for name, pid in (pids | {pod.name: pod.worker.driver.pid for pod in bed.pods}).items():
        with suppress(psutil.Error):
            process = psutil.Process(pid)
            memory = process.memory_info()
            record("memory", name=name, pid=pid, value=(memory.rss - memory.shared) / MIB)
            record("files", name=name, pid=pid, value=process.num_fds())

    for member in bed.members:
        # Compaction may delete a file after it was listed.
        with suppress(FileNotFoundError):
            used = sum(file.stat().st_blocks * 512 for file in member.data.rglob("*"))
            record("disk", name=member.name, pid=pids[member.name], value=used / MIB)
            snapshots = {file.name.split("-")[0]: file.stat().st_mtime for file in member.data.glob("snap/*.snap")}
            oldest = min((file.name for file in member.data.glob("wal/*.seg")), default="")
            record("storage", name=member.name, versions={"log": oldest, **snapshots})


@contextmanager
def sampling(bed: Testbed) -> Iterator[None]:
    stop = Event()

    def run() -> None:
        recorded, is_last = 0, False
        while not is_last:
            is_last = stop.wait(INTERVAL_SECONDS)
            if inserts := bed.inserter.inserts[recorded:]:
                recorded += len(inserts)
                bed.site.journal.record("inserts", inserts=list(map(asdict, inserts)))
            sample(bed)

    with ThreadPoolExecutor() as threads:
        running = threads.submit(run)
        try:
            yield
        finally:
            stop.set()
        running.result()
