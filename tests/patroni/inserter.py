"""Inserts rows on every node at once, whatever Patroni says about its role, so that a second primary would be seen."""

from __future__ import annotations

import itertools
import time
from contextlib import suppress
from threading import Event, Thread
from typing import Self

import psycopg

from history import Insert
from nodes import PatroniCluster
from pod import PATIENCE, wait_until

INSERT = "INSERT INTO inserts VALUES (%s) RETURNING left(pg_walfile_name(pg_current_wal_lsn()), 8)"
INSERT_SECONDS, RECONNECT_SECONDS = 0.05, 0.25
"""The pauses of each node's client."""


def connect(dsn: str) -> psycopg.Connection:
    # No statement timeout: PostgreSQL reports success for a commit whose wait for the standby is cancelled.
    # A standby would log every insert that it rejects.
    return psycopg.connect(dsn, autocommit=True, connect_timeout=10, options="-c log_min_messages=fatal")


class Inserter:
    """Runs during its `with` block, with a client for each node."""

    def __init__(self, cluster: PatroniCluster) -> None:
        self._cluster = cluster
        self.inserts: list[Insert] = []
        self._rows = itertools.count()
        self._stop = Event()
        self._clients = [Thread(target=self._run, args=(node.name, node.dsn), daemon=True) for node in cluster.nodes]

    def __enter__(self) -> Self:
        with connect(self._cluster.wait_healthy().primary.dsn) as connection:
            connection.execute("CREATE TABLE inserts (id bigint PRIMARY KEY)")

        for client in self._clients:
            client.start()
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        were_alive = all(client.is_alive() for client in self._clients)
        self._stop.set()
        if failure is None:
            assert were_alive, "a client has crashed"
            for client in self._clients:
                client.join(PATIENCE)
                assert not client.is_alive(), "an insert hangs"

    def wait_for_insert(self) -> None:
        since = time.monotonic()
        wait_until(lambda: self.inserts and self.inserts[-1].sent > since, "an insert is acknowledged")

    def stored_rows(self) -> set[int]:
        with connect(self._cluster.wait_healthy().primary.dsn) as connection:
            return {row for (row,) in connection.execute("SELECT id FROM inserts")}

    def _run(self, node: str, dsn: str) -> None:
        while not self._stop.wait(RECONNECT_SECONDS):
            with suppress(psycopg.OperationalError), connect(dsn) as connection:
                while not self._stop.wait(INSERT_SECONDS):
                    row, sent = next(self._rows), time.monotonic()
                    # A standby may not have replayed the table's creation yet.
                    with suppress(psycopg.errors.ReadOnlySqlTransaction, psycopg.errors.UndefinedTable):
                        [(timeline,)] = connection.execute(INSERT, [row])
                        self.inserts.append(Insert(row, node, int(timeline, 16), sent, time.monotonic()))
