"""Callers that send orders to the ready pods, as through a Service, and never retry."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from http.client import HTTPException
from threading import Event, Lock, Semaphore
from typing import Any

from pod import Pod, wait_until

CALLERS = 6
ACCOUNTS = 2
"""Fewer than the pods, so that pods compete for each lock."""
ORDERS_MAX = 3_000
IDLE_PAUSE = 1
"""The seconds between a caller's orders outside a burst, which leave the CPU to a starting pod."""


class Load:
    def __init__(self) -> None:
        self.orders = 0
        self.totals: Counter[str] = Counter()
        self.failures: list[Exception] = []
        self.answered: Counter[Pod] = Counter()
        self._sent: Counter[Pod] = Counter()
        self._ready: list[Pod] = []
        self._lock = Lock()
        self._burst = Semaphore(0)
        self._stopped = Event()

    def add(self, pod: Pod) -> None:
        with self._lock:
            self._ready.append(pod)

    def remove(self, pod: Pod) -> None:
        """Takes a pod out of the Service, and waits for its requests as a preStop sleep would."""
        with self._lock:
            self._ready.remove(pod)
        wait_until(lambda: self.answered[pod] == self._sent[pod], "the pod has answered")

    def burst(self, orders: int) -> None:
        """Lets the callers send so many orders without a pause, and returns after a third of them."""
        target = self.answered.total() + orders // 3
        self._burst.release(orders)
        wait_until(lambda: self.answered.total() >= target, "the burst is under way")

    def next_order(self) -> tuple[str, dict[str, object]]:
        """Returns the path and the body of a request."""
        with self._lock:
            self.orders += 1
            account, cents = f"account-{self.orders % ACCOUNTS}", self.orders
            self.totals[account] += cents
            return f"/accounts/{account}/orders", {"id": f"order-{self.orders}", "cents": cents}

    def check_books(self, pod: Pod) -> dict[str, Any]:
        """Waits until each order is booked exactly once, and returns the pod's report."""
        cents = self.totals.total()
        report: dict[str, Any] = {}

        def is_booked() -> bool:
            report.update(json.loads(pod.call("GET", "/report")))
            return bool(max(report["debit"], report["credit"]) >= cents)

        try:
            wait_until(is_booked, "all invoices are booked")
        finally:
            expected = {"totals": self.totals, "invoices": self.orders, "debit": cents, "credit": cents}
            assert report == expected, f"{report} is not {expected}"
        return report

    @contextmanager
    def running(self) -> Iterator[None]:
        with ThreadPoolExecutor(CALLERS) as pool:
            callers = [pool.submit(self._call_until_stopped) for _ in range(CALLERS)]
            try:
                yield
            finally:
                self._stopped.set()
        for caller in callers:
            caller.result()

    def _call_until_stopped(self) -> None:
        while not self._stopped.is_set() and self.orders < ORDERS_MAX:
            with self._lock:
                pod = self._ready[self._sent.total() % len(self._ready)]
                self._sent[pod] += 1

            try:
                pod.call("POST", *self.next_order())
            except (OSError, HTTPException) as failure:
                self.failures.append(failure)

            with self._lock:
                self.answered[pod] += 1
            self._burst.acquire(timeout=IDLE_PAUSE)
