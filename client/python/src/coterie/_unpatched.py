"""The standard library as it is without the patches of gevent and eventlet.

A server may patch after it has imported the application, so nothing here is decided on import.
"""

import sys
from collections.abc import Callable
from importlib import import_module
from typing import Any


def has_eventlet_patches() -> bool:
    return bool(getattr(sys.modules.get("eventlet.patcher"), "already_patched", None))


def has_gevent_patches() -> bool:
    return bool(getattr(sys.modules.get("gevent.monkey"), "saved", None))


def original(module: str, name: str) -> Any:
    """Returns an attribute of a module of the standard library."""
    if has_gevent_patches():
        return sys.modules["gevent.monkey"].get_original(module, name)
    if has_eventlet_patches():
        return getattr(sys.modules["eventlet.patcher"].original(module), name)
    return getattr(import_module(module), name)


def start_thread(run: Callable[[], object]) -> None:
    """Starts a thread of the operating system, for which the exit of the process does not wait."""
    original("_thread", "start_new_thread")(run, ())
