"""Converts Pydantic's models and dataclasses. Pydantic is optional, so only one of its classes leads to its import."""

from __future__ import annotations

import inspect
import json
from collections.abc import Iterator
from decimal import Decimal
from functools import lru_cache
from typing import Any, get_origin

_SECRET_MASK = "**********"
CACHED_CLASSES_MAX = 1_024
"""An application may create classes without end."""


def is_model(kind: Any) -> bool:
    return hasattr(get_origin(kind) or kind, "__pydantic_validator__")


def is_field_type(kind: Any) -> bool:
    """Recognizes types such as `HttpUrl`, which also occur outside a model, as in the result of `model_dump`."""
    return hasattr(kind, "__get_pydantic_core_schema__")


class ModelAdapter:
    """Picks the options with which Pydantic reads what it has written."""

    def __init__(self, kind: Any) -> None:
        from pydantic import TypeAdapter  # noqa: PLC0415

        self._adapter: TypeAdapter[Any] = TypeAdapter(kind)
        nodes = list(_nodes(dict(self._adapter.core_schema)))
        self.has_decimals = any(node.get("type") == "decimal" for node in nodes)
        self._by_alias = all(map(_reads_its_alias, nodes))

        # Pydantic has this option from 2.11 on.
        has_by_name = "by_name" in inspect.signature(self._adapter.validate_json).parameters
        self._read_options: dict[str, Any] = {"by_name": True} if has_by_name else {}

    def write(self, model: Any) -> Any:
        form = self._adapter.dump_python(model, mode="json", by_alias=self._by_alias, round_trip=True)
        if _SECRET_MASK in repr(form):
            _reject_masked(self._adapter.dump_python(model, by_alias=self._by_alias, round_trip=True), form, "value")
        return form

    def read(self, form: Any, path: str) -> Any:
        # A strict model takes text for a date only from JSON, and not from a `dict`.
        try:
            return self._adapter.validate_json(json.dumps(form, default=self._number), **self._read_options)
        except ValueError as error:
            raise ValueError(f"{path}: {error}") from error

    def _number(self, number: Decimal) -> float | str:
        """Pydantic reads a JSON number through a float, so a longer decimal reaches it as text."""
        rounded = float(number)
        return str(number) if self.has_decimals and Decimal(repr(rounded)) != number else rounded


model_adapter = lru_cache(CACHED_CLASSES_MAX)(ModelAdapter)


def _nodes(schema: Any) -> Iterator[dict[str, Any]]:
    if isinstance(schema, dict):
        yield schema
        schema = list(schema.values())
    if isinstance(schema, list | tuple):
        for part in schema:
            yield from _nodes(part)


def _reads_its_alias(field: dict[str, Any]) -> bool:
    written, read = field.get("serialization_alias"), field.get("validation_alias")
    return written in (None, read) or (isinstance(read, list) and [written] in read)


def _reject_masked(value: Any, form: Any, path: str) -> None:
    if form == _SECRET_MASK and hasattr(value, "get_secret_value"):
        raise TypeError(
            f"{path}: a secret would be stored as asterisks; reveal it in a field_serializer, or exclude it"
        )
    if isinstance(form, dict) and isinstance(value, dict):
        for item, key in zip(value.values(), form, strict=False):
            _reject_masked(item, form[key], f"{path}.{key}")
    elif isinstance(form, list) and isinstance(value, list | tuple | set | frozenset):
        for index, (item, written) in enumerate(zip(value, form, strict=False)):
            _reject_masked(item, written, f"{path}[{index}]")
