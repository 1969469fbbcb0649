"""The result of a method that holds something only inside an `async with` block."""

import functools
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, AsyncContextDecorator, asynccontextmanager
from types import TracebackType
from typing import NoReturn


class Block[T](AbstractAsyncContextManager[T, None], AsyncContextDecorator):
    """Does nothing until it is entered. So it has no truth value, which a program would take for success."""

    def __init__(self, name: str, create: Callable[[], AbstractAsyncContextManager[T]]) -> None:
        self._name = name
        self._create = create
        self._context = create()

    async def __aenter__(self) -> T:
        return await self._context.__aenter__()

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self._context.__aexit__(kind, error, trace)

    def _recreate_cm(self) -> Block[T]:
        """As a decorator, gives each call a block of its own."""
        return Block(self._name, self._create)

    def __bool__(self) -> NoReturn:
        raise TypeError(not_entered(self._name, "async with"))


def not_entered(name: str, statement: str) -> str:
    return f"{name}() does nothing by itself: enter it with `{statement}`, which raises an Error if it fails"


def block[**P, T](method: Callable[P, AsyncIterator[T]]) -> Callable[P, Block[T]]:
    """Works like `asynccontextmanager`."""
    create = asynccontextmanager(method)

    @functools.wraps(method)
    def create_block(*args: P.args, **kwargs: P.kwargs) -> Block[T]:
        return Block(method.__qualname__, functools.partial(create, *args, **kwargs))

    return create_block
