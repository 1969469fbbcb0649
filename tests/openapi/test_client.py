"""Calls real sidecars through the client that openapi-python-client generates. See run.sh."""

import asyncio
import base64
import json
import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
from io import BytesIO
from pathlib import Path
from uuid import uuid4, uuid7

import pytest
from coterie_http import AuthenticatedClient, Client, models
from coterie_http.api.default import (
    ack_task,
    acquire_lock,
    add_to_entry_by_query,
    configure_group,
    create_group,
    create_map,
    delete_entry_by_query,
    get_entry_by_query,
    get_group,
    get_lock,
    get_queue,
    get_self,
    get_status,
    heartbeat,
    join_group,
    list_dead,
    list_entries,
    list_waiting,
    put_entry_by_query,
    release_lock,
    renew_member,
    requeue_task,
    set_schedule,
    start_task,
    submit_task,
    take_permits,
    transact,
    wait_for_members,
    wait_for_number,
    wait_task,
)
from coterie_http.types import UNSET, File

DOCUMENT = json.loads(Path("openapi.json").read_text())
EVERY_BYTE = bytes(range(256))


@pytest.fixture(scope="module")
def client() -> Iterator[AuthenticatedClient]:
    """A client of the server that the document names."""
    with AuthenticatedClient(DOCUMENT["servers"][0]["url"], token=os.environ["COTERIE_TOKEN"]) as client:
        yield client


def ok[T](result: T | models.Problem | None) -> T:
    """Returns the result of a call, which must succeed."""
    assert result is not None
    assert not isinstance(result, models.Problem), result.detail
    return result


@contextmanager
def delivery(client: AuthenticatedClient, queue: str, tag: str) -> Iterator[models.Task]:
    """Submits a task to a queue of the group `py-tasks`, and holds it as a consumer."""
    ok(create_group.sync("py-tasks", client=client))
    ok(submit_task.sync("py-tasks", queue, client=client, body=File(BytesIO(EVERY_BYTE)), detached=True))

    path = f"/v1/groups/py-tasks/queues/{queue}/tasks"
    with client.get_httpx_client().stream("GET", path, params={"tag": tag}, timeout=30) as response:
        events = (line.removeprefix("data:") for line in response.iter_lines() if line.startswith("data:"))
        yield models.Task.from_dict(json.loads(next(events)))


def test_every_operation_has_a_module() -> None:
    ids = [operation["operationId"] for path in DOCUMENT["paths"].values() for operation in path.values()]
    expected = {re.sub("([A-Z])", r"_\1", name).lower() for name in ids}
    assert {module.stem for module in Path("coterie_http/api/default").glob("[a-z]*.py")} == expected


def test_the_document_describes_an_optional_bearer_token() -> None:
    scheme = DOCUMENT["components"]["securitySchemes"]["bearer"]
    assert (scheme["type"], scheme["scheme"]) == ("http", "bearer")
    assert DOCUMENT["security"] == [{}, {"bearer": []}]


def test_only_a_sidecar_that_has_a_token_asks_for_it() -> None:
    with Client(os.environ["URL_WITHOUT_TOKEN"]) as client:
        assert ok(get_status.sync(client=client)).state == models.StatusState.RUNNING

    with Client(os.environ["URL_WITH_TOKEN"]) as client:
        problem = get_status.sync(client=client)
    assert isinstance(problem, models.Problem)
    assert problem.code == models.ProblemCode.FORBIDDEN


def test_an_error_is_a_typed_problem(client: AuthenticatedClient) -> None:
    problem = get_group.sync("missing", client=client)
    assert isinstance(problem, models.Problem)
    assert (problem.code, problem.status) == (models.ProblemCode.GROUP_UNKNOWN, 404)
    assert problem.retry == models.ProblemRetry.NEVER


def test_a_write_that_is_repeated_with_its_request_id_is_applied_once(client: AuthenticatedClient) -> None:
    client_id, first, second = str(uuid4()), str(uuid7()), str(uuid7())
    sums = [
        add_to_entry_by_query.sync(
            "py-ids", client=client, key="count", coterie_client_id=client_id, coterie_request_id=request_id
        )
        for request_id in (first, first, second)
    ]
    assert [ok(result).value for result in sums] == ["1", "1", "2"]


@pytest.mark.parametrize("key", ["..", ".", "a/../b", "a+b &=%2F?#ü"])
def test_the_query_carries_any_key_and_the_body_any_bytes(client: AuthenticatedClient, key: str) -> None:
    def keys() -> list[str]:
        return [entry.key for entry in ok(list_entries.sync("py-keys", client=client)).entries]

    ok(put_entry_by_query.sync("py-keys", client=client, key="other"))

    ok(put_entry_by_query.sync("py-keys", client=client, key=key, body=File(BytesIO(EVERY_BYTE))))
    assert ok(get_entry_by_query.sync("py-keys", client=client, key=key)).payload.read() == EVERY_BYTE
    assert keys() == [key, "other"]

    ok(delete_entry_by_query.sync("py-keys", client=client, key=key))
    assert keys() == ["other"]


def test_an_asynchronous_call_takes_a_raw_body_as_bytes() -> None:
    async def round_trip() -> bytes:
        async with Client(os.environ["URL_WITHOUT_TOKEN"]) as client:
            body = File(EVERY_BYTE)  # type: ignore[arg-type]  # An asynchronous httpx client rejects a `BytesIO`.
            ok(await put_entry_by_query.asyncio("py-async", client=client, key="k", body=body))
            return ok(await get_entry_by_query.asyncio("py-async", client=client, key="k")).payload.read()

    assert asyncio.run(round_trip()) == EVERY_BYTE


def test_a_group_works_with_optional_fields_left_out(client: AuthenticatedClient) -> None:
    assert ok(create_group.sync("py-group", client=client)).leader == "0"
    change = models.ConfigureGroup(config=models.GroupConfigChange(max_members=3))
    assert ok(configure_group.sync("py-group", client=client, body=change)).config.release_timeout_ms == "5000"

    joined = join_group.sync("py-group", client=client, body=models.Join(ttl_ms="60000"), brief=True)
    assert isinstance(joined, models.Joined)
    assert joined.member.candidate
    assert ok(renew_member.sync("py-group", joined.member.id, client=client)).ttl_ms == "60000"
    assert [state.member for state in ok(get_self.sync("py-group", client=client)).members] == [joined.member.id]
    ok(wait_for_members.sync("py-group", client=client, members=1))


def test_a_lock_works_with_optional_fields_left_out(client: AuthenticatedClient) -> None:
    token = ok(acquire_lock.sync("py-lock", client=client, body=models.Acquire(ttl_ms="60000"))).token
    assert ok(get_lock.sync("py-lock", client=client)).token == token
    ok(release_lock.sync("py-lock", client=client, body=models.WithToken(token=token)))
    assert ok(get_lock.sync("py-lock", client=client)).token == "0"


def test_a_map_works_with_optional_fields_left_out(client: AuthenticatedClient) -> None:
    assert ok(create_map.sync("py-map", client=client)).partition_group == "data"
    transaction = models.Transaction(changes=[models.EntryChange(key="latch", add="-2")])
    assert ok(transact.sync("py-map", client=client, body=transaction)).results[0].sum_ == "-2"
    assert ok(wait_for_number.sync("py-map", client=client, key="latch", max_=-1)).value == "-2"

    ok(take_permits.sync("py-map", client=client, key="rate", limit=5, period_ms=60_000))
    assert ok(get_entry_by_query.sync("py-map", client=client, key="rate")).payload.read() == b"1"


@pytest.mark.parametrize("reply", [EVERY_BYTE, None], ids=["with", "without"])
def test_an_ack_may_have_a_reply(client: AuthenticatedClient, reply: bytes | None) -> None:
    queue = "replied" if reply else "silent"
    with delivery(client, queue, str(uuid4())) as task:
        assert base64.b64decode(task.value) == EVERY_BYTE
        body = File(BytesIO(reply)) if reply else UNSET
        ok(ack_task.sync("py-tasks", queue, task.task, client=client, attempt=task.attempt, body=body))

    state = ok(wait_task.sync("py-tasks", queue, task.task, client=client))
    assert state.status == models.TaskStatus.DONE
    assert state.reply == (base64.b64encode(reply).decode() if reply else None)


def test_a_consumer_starts_a_task_and_gives_it_up(client: AuthenticatedClient) -> None:
    tag = str(uuid4())
    with delivery(client, "failing", tag) as task:
        ok(start_task.sync("py-tasks", "failing", task.task, client=client, attempt=task.attempt))
        assert ok(heartbeat.sync(tag, client=client)).consumers == 1
        body = models.RequeueTask(reason="no disk", retry=models.RetryPolicy(max_attempts=1))
        ok(requeue_task.sync("py-tasks", "failing", task.task, client=client, attempt=task.attempt, body=body))

    assert [letter.reason for letter in ok(list_dead.sync("py-tasks", "failing", client=client)).letters] == ["no disk"]
    assert ok(get_queue.sync("py-tasks", "failing", client=client)).dead == "1"


def test_tasks_and_schedules_may_have_no_value(client: AuthenticatedClient) -> None:
    ok(create_group.sync("py-empty", client=client))
    ok(submit_task.sync("py-empty", "jobs", client=client, detached=True))
    assert [task.value for task in ok(list_waiting.sync("py-empty", "jobs", client=client)).tasks] == [""]

    schedule = ok(set_schedule.sync("py-empty", "jobs", "yearly", client=client, cron="0 0 1 1 *"))
    assert (schedule.value, schedule.missed) == ("", models.Missed.ONE)
