"""Derives the methods of the synchronous classes from the asyncio ones, with their signatures and documentation."""

import functools
import inspect
import os
import sys
import threading
import warnings
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Iterator
from contextlib import AbstractAsyncContextManager, AbstractContextManager, ContextDecorator, contextmanager, suppress
from types import TracebackType
from typing import Any, Concatenate, Never, NoReturn, Self, cast, overload

from coterie._block import not_entered
from coterie._closing import for_thread
from coterie._error import Error, inherited
from coterie._handle import Handle as AsyncHandle
from coterie._lease import Lease
from coterie._request_id import RequestId
from coterie._resume import ReconnectingIterator
from coterie.sync import _loop
from coterie.sync._call import Cancelled, Scope, is_cancelled, run, run_cleanup


class Wrapper[A]:
    """The synchronous form of an asyncio object."""

    def __init__(self, inner: A) -> None:
        self._inner = inner

    def _unwrap(self) -> A:
        return self._inner

    def __repr__(self) -> str:
        return f"sync.{self._inner!r}"

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Wrapper) and bool(self._inner == other._inner)

    def __hash__(self) -> int:
        return hash(self._inner)


class Owned[A](Wrapper[A]):
    """A wrapper of something that one process holds, such as a lease or a stream. A forked child cannot use it."""

    def __init__(self, inner: A) -> None:
        super().__init__(inner)
        self._process = os.getpid()

    def _is_own(self) -> bool:
        return self._process == os.getpid()

    def _unwrap(self) -> A:
        if not self._is_own():
            raise inherited(type(self).__name__)
        return self._inner


class Field[T]:
    """A read-only attribute of the wrapped object."""

    def __set_name__(self, owner: type, name: str) -> None:
        self._name = name

    @overload
    def __get__(self, wrapper: None, owner: type) -> Self: ...
    @overload
    def __get__(self, wrapper: Wrapper[Any], owner: type) -> T: ...
    def __get__(self, wrapper: Wrapper[Any] | None, owner: type) -> Self | T:
        return self if wrapper is None else cast(T, getattr(wrapper._inner, self._name))

    def __set__(self, wrapper: Wrapper[Any], value: Never) -> None:
        raise AttributeError(f"{self._name} is read-only")


def _derive(method: Callable[..., Any], call: Callable[[Callable[[], Any]], Any]) -> Any:
    """Returns a method that passes `call` the asyncio method with its arguments."""

    def derived(self: Wrapper[Any], /, *args: Any, **kwargs: Any) -> Any:
        return call(functools.partial(method, self._unwrap(), *args, **kwargs))

    # With `functools.wraps`, tools would take the result for a coroutine function.
    derived.__name__, derived.__qualname__, derived.__doc__ = method.__name__, method.__qualname__, method.__doc__
    signature = inspect.signature(method).replace(return_annotation=inspect.Signature.empty)
    derived.__dict__["__signature__"] = signature
    return derived


def direct[A, **P, T](method: Callable[Concatenate[A, P], T]) -> Callable[Concatenate[Wrapper[A], P], T]:
    """For a method that only reads, and needs no loop."""
    return _derive(method, lambda bound: bound())  # type: ignore[no-any-return]


def handle[A, **P, T, W](
    method: Callable[Concatenate[A, P], T], wrap: Callable[[T], W]
) -> Callable[Concatenate[Wrapper[A], P], W]:
    """For a method that returns a handle, and needs no loop."""
    return _derive(method, lambda bound: wrap(bound()))  # type: ignore[no-any-return]


def blocking[A, **P, T](method: Callable[Concatenate[A, P], Awaitable[T]]) -> Callable[Concatenate[Wrapper[A], P], T]:
    """For a coroutine."""
    return _derive(method, run)  # type: ignore[no-any-return]


def blocking_handle[A, **P, T, W](
    method: Callable[Concatenate[A, P], Awaitable[T]], wrap: Callable[[T], W]
) -> Callable[Concatenate[Wrapper[A], P], W]:
    """For a coroutine that returns a handle."""
    return _derive(method, lambda bound: wrap(run(bound)))  # type: ignore[no-any-return]


def cleanup[A, **P, T](method: Callable[Concatenate[A, P], Awaitable[T]]) -> Callable[Concatenate[Wrapper[A], P], T]:
    """For a coroutine that releases something. It also runs after the caller's timeout or cancellation."""
    return _derive(method, run_cleanup)  # type: ignore[no-any-return]


def listing[A, **P, T](
    method: Callable[Concatenate[A, P], AsyncIterator[T]],
) -> Callable[Concatenate[Wrapper[A], P], Iterator[T]]:
    """For a `paged` method. A change of threads costs more than ten items, so there is only one for each page."""
    return _derive(inspect.unwrap(method), lambda bound: _iterate(bound()))  # type: ignore[no-any-return]


def block[A, **P, T, W](
    method: Callable[Concatenate[A, P], AbstractAsyncContextManager[T]], wrap: Callable[[T], W]
) -> Callable[Concatenate[Wrapper[A], P], AbstractContextManager[W, None]]:
    """For a method that holds something for the duration of a block."""
    name = method.__qualname__
    return _derive(method, lambda bound: _Block(name, lambda: _hold(bound, wrap)))  # type: ignore[no-any-return]


def _iterate[T](pages: AsyncIterator[Iterable[T]]) -> Iterator[T]:
    while (page := run(lambda: anext(pages, None))) is not None:
        for item in page:
            if is_cancelled():
                raise Cancelled
            yield item


class _Block[T](AbstractContextManager[T, None], ContextDecorator):
    """Does nothing until it is entered, unlike `threading.Lock.acquire`. So any other use fails or warns."""

    def __init__(self, name: str, create: Callable[[], AbstractContextManager[T]]) -> None:
        self._name = name
        self._create = create
        self._context = create()
        self._is_used = False

    def __enter__(self) -> T:
        self._is_used = True
        return self._context.__enter__()

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._context.__exit__(kind, error, trace)

    def __call__[F: Callable[..., Any]](self, function: F) -> F:
        self._is_used = True
        return super().__call__(function)

    def _recreate_cm(self) -> _Block[T]:
        """As a decorator, gives each call a block of its own."""
        return _Block(self._name, self._create)

    def __bool__(self) -> NoReturn:
        self._is_used = True
        raise TypeError(not_entered(self._name, "with"))

    def __del__(self) -> None:
        if not self._is_used:
            warnings.warn(not_entered(self._name, "with"), RuntimeWarning, stacklevel=2)


@contextmanager
def _hold[T, W](create: Callable[[], AbstractAsyncContextManager[T]], wrap: Callable[[T], W]) -> Iterator[W]:
    context, process, thread, scope = create(), os.getpid(), threading.get_ident(), Scope()

    async def enter() -> T:
        held = await for_thread(thread, context.__aenter__)
        if isinstance(held, Lease):
            held._on_loss(scope.cancel)
        return held

    held = run(enter, undo=lambda _: context.__aexit__(None, None, None))
    try:
        with scope.entered():
            yield wrap(held)
    except BaseException as error:
        # The block's exception stays in this thread, and outranks a failed release.
        if process == os.getpid():
            with suppress(Error, TimeoutError):
                run_cleanup(lambda: context.__aexit__(None, None, None))
        # The cancellation of the work around the block outranks the loss.
        if isinstance(error, Cancelled) and isinstance(held, Lease) and scope.is_cancelled and not is_cancelled():
            raise held._loss_error() from error
        raise
    # A forked child that leaves the block must not release what its parent holds.
    if process == os.getpid():
        run_cleanup(lambda: context.__aexit__(None, None, None))


class Handle[H: AsyncHandle](Wrapper[H]):
    """Names a primitive in the cluster. Creating a handle sends no request and holds nothing."""

    name = Field[str]()
    partition_group = Field[str]()
    request = Field[RequestId | None]()

    def in_partition_group(self, partition_group: str) -> Self:
        """Returns a handle with the same name in another partition group."""
        return type(self)(self._inner.in_partition_group(partition_group))

    def with_request(self, request: RequestId) -> Self:
        """Returns a handle for retrying the one write that failed with the code `unknown`.

        Pass `Error.request`, and the cluster applies the write once. Do not use the handle for other writes.
        """
        return type(self)(self._inner.with_request(request))


class StreamIterator[S: ReconnectingIterator[Any, Any], T](Owned[S]):
    """An iterator over a stream. It opens the stream on first use, and reopens it after it breaks.

    An interrupted wait loses nothing. `close`, or the end of `with`, closes the stream, and ends the waits of other
    threads. Otherwise the stream closes when this object is garbage collected.
    """

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> T:
        inner = self._unwrap()
        item = run(lambda: anext(inner, None), undo=lambda unread: self._put_back(() if unread is None else (unread,)))
        if item is None:
            raise StopIteration
        return self._wrap(item)

    def _wrap(self, item: Any) -> T:
        return cast(T, item)

    async def _put_back(self, items: tuple[Any, ...]) -> None:
        self._inner._ready.extendleft(reversed(items))

    def close(self) -> None:
        """Closes the stream and ends the iteration."""
        if self._is_own() and _loop.is_usable():
            run_cleanup(self._inner.aclose)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def __del__(self) -> None:
        if not sys.is_finalizing() and self._is_own():
            _loop.post(self._inner._close)
