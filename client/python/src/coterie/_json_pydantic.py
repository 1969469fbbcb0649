"""Converts Pydantic's models and dataclasses. Pydantic is optional, so only one of its classes leads to its import."""

import json
from collections.abc import Callable, Collection
from dataclasses import replace
from decimal import Decimal
from functools import cache, lru_cache
from typing import Any, get_origin

from coterie._json_floats import may_have_long_integer, to_float
from coterie._json_round_trip import (
    BYTES_FIX,
    CACHED_CLASSES_MAX,
    InexactError,
    check_round_trip,
    check_same_choices,
    unions_in,
)
from coterie._json_schema import SchemaRewriter, may_merge_keys, passes_input_to_application
from coterie._json_subclasses import DeclaredClasses, schema_nodes

_SECRET_MASK = "**********"
_SCALAR_SCHEMAS = ("str", "int", "float", "bool", "none", "literal")


def is_model(kind: Any) -> bool:
    return hasattr(get_origin(kind) or kind, "__pydantic_validator__")


def is_field_type(kind: Any) -> bool:
    """Recognizes types such as `HttpUrl`, which also occur outside a model, as in the result of `model_dump`."""
    return hasattr(kind, "__get_pydantic_core_schema__")


class ModelAdapter:
    """Picks the options with which Pydantic reads what it has written."""

    def __init__(self, kind: Any) -> None:
        from pydantic import TypeAdapter  # noqa: PLC0415
        from pydantic_core import SchemaSerializer, SchemaValidator  # noqa: PLC0415

        adapter: TypeAdapter[Any] = TypeAdapter(kind)
        schema: Any = dict(adapter.core_schema)
        nodes = list(schema_nodes(schema))
        self.has_decimals = any(node.get("type") == "decimal" for node in nodes)
        self._by_alias = all(map(_reads_its_alias, nodes))
        self.declared = DeclaredClasses(nodes, lambda other: model_adapter(other).declared)
        self._may_hold_secrets = any(map(_may_hold_secret, nodes))
        self._dump = json.JSONEncoder(default=self._number).encode

        # In a field without a type, Pydantic's default turns NaN into null. A NaN that stays is refused by the encoder.
        own_configs = (node.get("config", {}) for node in nodes if node.get("cls") is (get_origin(kind) or kind))
        config: Any = {"ser_json_inf_nan": "constants", **next(own_configs, {})}

        rewriter = SchemaRewriter(config, {node["ref"]: node for node in schema.get("definitions", ())})
        types = {node["type"] for node in nodes if isinstance(node.get("type"), str)}
        unions = [node["choices"] for node in nodes if node.get("type") == "union"]
        self._unions = unions_in(kind)
        self._has_floats, self._has_integers = "float" in types, "int" in types
        self.has_unions = not all(_is_scalar(choice) for choices in unions for choice in choices)
        self.has_unions |= any(map(rewriter.has_union_keys, nodes))

        sizes = [[size for size in map(rewriter.class_size, choices) if size is not None] for choices in unions]
        self._may_tie = any(len(set(of_union)) < len(of_union) for of_union in sizes)
        self._has_init = any(node.get("custom_init") is True for node in nodes)
        self._needs_rules = "bytes" in types or any(map(may_merge_keys, nodes)) or any(len(one) > 1 for one in sizes)
        self._may_write_unsafe_text = "bytes" in types and any(map(_may_force_text, nodes))

        # By default, Pydantic ignores the schema of a class, and takes what it has built for the class before.
        @cache
        def validator(checks_numbers: bool, is_probe: bool) -> Callable[..., Any]:
            if not (self._needs_rules or checks_numbers):
                return adapter.validate_json
            rewritten = replace(rewriter, checks_numbers=checks_numbers, is_probe=is_probe).rewrite(schema)
            return SchemaValidator(rewritten, config, _use_prebuilt=False).validate_json

        self._validator = validator
        if "bytes" in types:
            self._serializer = SchemaSerializer(rewriter.rewrite(schema), config, _use_prebuilt=False)
        else:
            self._serializer = SchemaSerializer(schema, config)

    def write(self, model: Any) -> Any:
        try:
            form = self._serializer.to_python(model, mode="json", by_alias=self._by_alias, round_trip=True)
        except ValueError as error:
            if "'utf-8' codec can't decode" in str(error):
                raise ValueError(f"value: these bytes are not UTF-8; {BYTES_FIX}") from error
            raise

        if _SECRET_MASK in repr(form) or (self._may_hold_secrets and _has_own_secret_classes()):
            _reject_masked(self._serializer.to_python(model, by_alias=self._by_alias, round_trip=True), form, "value")
        self.declared.check(model, "value")
        if self._may_write_unsafe_text:
            check_round_trip(model, self._unions, lambda: self.read(form, "value"))
        return form

    def read(self, form: Any, path: str) -> Any:
        # A strict model takes text for a date only from JSON, and not from a `dict`.
        try:
            text = self._dump(form)
        except ValueError as error:
            raise _read_error(error, path) from error
        checks_numbers = self._may_round(text)

        def validate(*, is_probe: bool) -> Any:
            try:
                return self._validator(checks_numbers, is_probe)(text, by_name=True, by_alias=True)
            except ValueError as error:
                raise _read_error(error, path) from error

        value = validate(is_probe=False)
        if self._may_tie or (self._has_init and (self._needs_rules or checks_numbers)):
            try:
                probed = validate(is_probe=True)
            except InexactError:
                raise
            except Exception:
                return value  # The model needs its `__init__`.
            check_same_choices(value, probed, self._unions, path)
        return value

    def _may_round(self, text: str) -> bool:
        """The check calls a Python function for each number, so only JSON with a long number gets it."""
        if self._has_integers and "e+" in text:
            return True
        return (self._has_floats or (self._has_integers and ".0" in text)) and may_have_long_integer(text)

    def _number(self, number: Decimal) -> float | str:
        """Pydantic reads a JSON number through a float, so a longer decimal reaches it as text."""
        rounded = to_float(number)
        return str(number) if self.has_decimals and Decimal(repr(rounded)) != number else rounded


model_adapter = lru_cache(CACHED_CLASSES_MAX)(ModelAdapter)


def _read_error(error: Any, path: str) -> ValueError:
    causes = error.errors() if hasattr(error, "errors") else []
    if any(cause["type"] == "bytes_invalid_encoding" for cause in causes):
        return InexactError(f"{path}: {error}\nIf the model has written this text, {BYTES_FIX}")

    is_inexact = any(isinstance(cause.get("ctx", {}).get("error"), InexactError) for cause in causes)
    return (InexactError if is_inexact else ValueError)(f"{path}: {error}")


def _is_scalar(choice: Any) -> bool:
    return isinstance(choice, dict) and choice["type"] in _SCALAR_SCHEMAS


def _may_force_text(node: dict[str, Any]) -> bool:
    """Below such a node, bytes may be written as text although a reader could take it for base64."""
    has_serializer = "serialization" in node or "polymorphic_serialization" in node
    return has_serializer or node.get("type") == "union" or passes_input_to_application(node)


def _reads_its_alias(field: dict[str, Any]) -> bool:
    written, read = field.get("serialization_alias"), field.get("validation_alias")
    return written in (None, read) or (isinstance(read, list) and [written] in read)


def _may_hold_secret(node: dict[str, Any]) -> bool:
    """A secret has a serializer. It also fits into a field without a type, and among a model's extra fields."""
    return "serialization" in node or node.get("type") == "any" or node.get("extra_fields_behavior") == "allow"


def _has_own_secret_classes() -> bool:
    """A subclass of `Secret` may be written as any text."""
    import pydantic  # noqa: PLC0415

    return bool(pydantic.Secret.__subclasses__())


def _is_masked(value: Any, form: Any) -> bool:
    return (
        hasattr(value, "get_secret_value") and form in (_SECRET_MASK, str(value)) and form != value.get_secret_value()
    )


def _reject_masked(value: Any, form: Any, path: str) -> None:
    if _is_masked(value, form):
        raise TypeError(
            f"{path}: a secret would be stored as asterisks; reveal it in a field_serializer, or exclude it"
        )
    if isinstance(form, dict) and isinstance(value, dict | frozendict):
        for (key, item), written in zip(value.items(), form, strict=False):
            _reject_masked(key, written, path)
            _reject_masked(item, form[written], f"{path}.{written}")
    elif isinstance(form, list) and isinstance(value, Collection):
        for index, (item, written) in enumerate(zip(value, form, strict=False)):
            _reject_masked(item, written, f"{path}[{index}]")
