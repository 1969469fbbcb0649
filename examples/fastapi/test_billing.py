"""Tests the service against a real sidecar. Run `pytest` with `coterie-sidecar` in PATH."""

import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import AsyncMock

import pytest
from billing import ORDER, Order, Report
from fastapi.testclient import TestClient
from main import app

from coterie import sync
from coterie.testing import Sidecar


@pytest.fixture
def http(coterie_sidecar: Sidecar) -> Iterator[TestClient]:
    with TestClient(app) as client:  # the block runs the lifespan
        yield client


def test_only_the_leader_books_invoices(http: TestClient, coterie_sidecar: Sidecar) -> None:
    coterie_sidecar.take_lead("billing")
    place_order(http, "o-1")
    until(lambda: report(http).invoices == 1)
    assert report(http).debit == 0

    coterie_sidecar.return_lead("billing")
    until(lambda: report(http).debit == 5)


def test_concurrent_and_repeated_orders_count_once_each(http: TestClient) -> None:
    with ThreadPoolExecutor(8) as threads:
        orders = list(threads.map(lambda number: place_order(http, f"o-{number % 10}"), range(20)))
    assert orders[:10] == orders[10:]

    until(lambda: report(http).debit >= 50)
    assert report(http) == Report(totals={"ada": 50}, invoices=10, debit=50, credit=50)


def test_a_task_that_arrives_again_writes_no_second_invoice(http: TestClient) -> None:
    order = place_order(http, "o-1")
    until(lambda: report(http).invoices == 1)

    sync.Client.from_env().group("billing").queue("invoices").typed(ORDER).call(order)
    assert report(http).invoices == 1


def test_a_service_whose_leader_has_crashed_is_not_healthy(http: TestClient, monkeypatch: pytest.MonkeyPatch) -> None:
    assert http.get("/healthz").status_code == 200
    monkeypatch.setattr("billing.book_invoices", AsyncMock(side_effect=ValueError))
    until(lambda: http.get("/healthz").status_code == 503)


def test_without_a_sidecar_the_service_is_unavailable(http: TestClient, coterie_sidecar: Sidecar) -> None:
    coterie_sidecar.stop()
    assert http.get("/report").status_code == 503


def place_order(http: TestClient, order_id: str) -> Order:
    response = http.post("/accounts/ada/orders", json={"id": order_id, "cents": 5})
    return Order.model_validate_json(response.raise_for_status().content)


def report(http: TestClient) -> Report:
    return Report.model_validate_json(http.get("/report").raise_for_status().content)


def until(condition: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 30
    while not condition():
        assert time.monotonic() < deadline, "the condition did not come true"
        time.sleep(0.02)
