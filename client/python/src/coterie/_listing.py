"""Listings, which a sidecar returns in pages."""

import functools
from collections.abc import AsyncIterator, Callable, Iterable


def paged[**P, T](method: Callable[P, AsyncIterator[Iterable[T]]]) -> Callable[P, AsyncIterator[T]]:
    """Turns a method that yields pages into one that yields their items. `coterie.sync` reads the pages themselves."""

    @functools.wraps(method)
    def list_items(*args: P.args, **kwargs: P.kwargs) -> AsyncIterator[T]:
        return _items(method(*args, **kwargs))

    return list_items


async def _items[T](pages: AsyncIterator[Iterable[T]]) -> AsyncIterator[T]:
    async for page in pages:
        for item in page:
            yield item
