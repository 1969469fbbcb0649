"""The retry of an application's blocking operations."""

from collections.abc import Callable

import coterie as aio
from coterie._retry import DEFAULT_POLICY
from coterie.sync._call import check_plain, in_caller, run


def retry[T](operation: Callable[[], T], policy: aio.RetryPolicy = DEFAULT_POLICY) -> T:
    """Calls `operation` in this thread until it succeeds, and returns its result; see `coterie.retry`."""
    check_plain("operation", operation)
    return run(lambda: aio.retry(lambda: in_caller(operation), policy))
