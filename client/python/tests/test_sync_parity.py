"""`coterie.sync` has everything that `coterie` has, with the same parameters."""

from __future__ import annotations

import inspect
import re
from typing import TYPE_CHECKING, Any, assert_type

import pytest

import coterie
from coterie import sync

RENAMED = {"aclose": "close", "__aenter__": "__enter__", "__aexit__": "__exit__"}
RENAMED |= {"__aiter__": "__iter__", "__anext__": "__next__"}
INTERNAL = {"connection", "ends", "join"}
"""Names without an underscore that are not for applications. `Submitted.ends` and `Group.join` are."""


def members(kind: type) -> set[str]:
    """The public methods, fields and attributes of a class."""
    found = set(dir(kind))
    for base in kind.__mro__:
        found |= set(inspect.get_annotations(base))
        if base.__module__.startswith("coterie."):
            found |= set(re.findall(r"^        self\.(\w+)(?::| =)", inspect.getsource(base), re.MULTILINE))
    internal = set() if kind in (coterie.Submitted, coterie.Group) else INTERNAL
    return {name for name in found - internal - {"connection"} if not name.startswith("_") or name in RENAMED}


def is_asynchronous(item: Any) -> bool:
    if inspect.isclass(item):
        return any(is_asynchronous(getattr(item, name, None)) for name in members(item))
    return inspect.iscoroutinefunction(item) or inspect.isasyncgenfunction(inspect.unwrap(item))


def parameters(function: Any) -> list[tuple[str, object, object]]:
    return [(each.name, each.kind, each.default) for each in inspect.signature(function).parameters.values()]


@pytest.mark.parametrize("name", coterie.__all__)
def test_the_sync_api_lacks_nothing(name: str) -> None:
    assert name in sync.__all__
    theirs, ours = getattr(coterie, name), getattr(sync, name)
    assert not is_asynchronous(ours)
    if ours is theirs:
        return
    if not inspect.isclass(theirs):
        assert parameters(ours) == parameters(theirs)
        return
    for member in members(theirs):
        assert hasattr(ours, RENAMED.get(member, member)), f"add {name}.{member} in src/coterie/sync"
        counterpart = getattr(ours, RENAMED.get(member, member))
        if callable(original := getattr(theirs, member, None)):
            assert parameters(counterpart) == parameters(original), member


def test_the_clients_take_the_same_parameters() -> None:
    assert parameters(sync.Client) == parameters(coterie.Client)


if TYPE_CHECKING:
    # The test that runs mypy checks these. It also fails for an `ignore` that hides no error.
    client = sync.Client()
    assert_type(client.map("m").in_partition_group("p").get("key"), coterie.Entry | None)
    assert_type(next(client.map("m").list()), coterie.Entry)
    assert_type(next(client.group("g").queue("q").consume()).value, bytes)
    assert_type(client.group("g").queue("q").typed(sync.JSON, sync.json_codec(int)).call("x"), int)
    client.map("m").put("key", 1)  # type: ignore[arg-type]
    with client.group("g").join() as joined, client.semaphore("s", 2) as share, client.lock("l").acquire() as held:
        assert_type(joined.lead(str), str)
        assert_type(held.token, coterie.Token)
        share.fence()  # type: ignore[attr-defined]
