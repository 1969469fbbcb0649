"""Refuses an object inside a model whose own fields Pydantic would drop, because it writes the declared class.

The same walk refuses a `dict` whose keys Pydantic would merge.
"""

import dataclasses
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from typing import Any

Schema = dict[str, Any]

_CLASSES = ("model", "dataclass")
_FIELDS = ("model-fields", "dataclass-args")
MAPPINGS = ("dict", "frozendict", "ordered-dict", "counter")


class DeclaredClasses:
    """The classes that the fields in one core schema declare. `object` stands for a place without a type."""

    def __init__(self, nodes: list[Schema], of_model: Callable[[Any], DeclaredClasses]) -> None:
        """`nodes` are all parts of the schema, and begin with its root."""
        self._of_model = of_model
        self._definitions = {node["ref"]: node for node in nodes if isinstance(node.get("ref"), str)}
        self._root = self._classes(nodes[0], set())

        classes = [node for node in nodes if node.get("type") in _CLASSES and "cls" in node]
        self._polymorphic = {node["cls"] for node in classes if node.get("config", {}).get("polymorphic_serialization")}
        self._fields: dict[type, dict[str, set[type]]] = {node["cls"]: {} for node in classes}
        for node in classes:  # A generic dataclass has a node for each of its arguments.
            for name, declared in self._fields_of(node):
                self._fields[node["cls"]].setdefault(name, set()).update(declared)

    def check(self, model: Any, path: str) -> None:
        if self._root - {object}:
            self._check(model, self._root, path)

    def _check(self, value: Any, declared: set[type], path: str) -> None:
        if isinstance(value, (dict, frozendict)):
            has_only_text_keys = True
            for key, item in value.items():
                has_only_text_keys &= type(key) is str
                self._check(item, declared, f"{path}.{key}")
            if not has_only_text_keys:
                _reject_merged_keys(value, path)
        elif isinstance(value, (list, tuple, set, frozenset, deque)):
            for index, item in enumerate(value):
                self._check(item, declared, f"{path}[{index}]")
        elif hasattr(type(value), "__pydantic_fields_set__") or hasattr(type(value), "__dataclass_fields__"):
            self._check_object(value, declared, path)

    def _check_object(self, value: Any, declared: set[type], path: str) -> None:
        kind = next((base for base in type(value).__mro__ if base in declared), None)
        is_written_as_itself = kind is object or (kind in self._polymorphic and kind is not type(value))
        if is_written_as_itself and "__pydantic_validator__" in vars(type(value)):
            self._of_model(type(value)).check(value, path)
        elif kind is object:
            self._check({name: getattr(value, name) for name in _field_names(type(value))}, declared, path)
        elif kind is not None:
            if kind is not type(value):
                _reject_dropped_fields(value, kind, path)
            for name, classes in self._fields[kind].items():
                self._check(getattr(value, name, None), classes, f"{path}.{name}")
            if extra := getattr(value, "__pydantic_extra__", None):
                self._check(extra, {object}, path)

    def _fields_of(self, node: Schema) -> Iterator[tuple[str, set[type]]]:
        """Yields the fields that are written and can hold an object, or keys of several types."""
        inner = node["schema"]
        while inner["type"] not in _FIELDS and "schema" in inner:  # Validators wrap the fields.
            inner = inner["schema"]

        fields = {"root": node} if node.get("root_model") else inner.get("fields", {})
        named = fields.items() if isinstance(fields, dict) else ((field["name"], field) for field in fields)
        for name, field in named:
            if not field.get("serialization_exclude") and (classes := self._classes(field["schema"], set())):
                yield name, classes

    def _classes(self, schema: Any, seen: set[str]) -> set[type]:  # noqa: PLR0911 (one for each kind of node)
        if isinstance(schema, list | tuple):
            return {kind for part in schema for kind in self._classes(part, seen)}
        if not isinstance(schema, dict):
            return set()
        if not isinstance(schema.get("type"), str):  # These are the fields of a `TypedDict`, or the choices of a union.
            return self._classes(list(schema.values()), seen)

        if _has_own_serializer(schema):
            return set()
        if schema["type"] == "any":
            return {object}
        if schema["type"] in _CLASSES:
            return {schema["cls"]}
        if schema["type"] == "definition-ref":
            name = schema["schema_ref"]
            return set() if name in seen else self._classes(self._definitions[name], seen | {name})

        classes = self._classes([schema[key] for key in schema.keys() - {"metadata", "default", "definitions"}], seen)
        return classes | {dict} if _may_mix_keys(schema) else classes


def schema_nodes(schema: Any) -> Iterator[Schema]:
    if isinstance(schema, dict):
        yield schema
        is_default = schema.get("type") == "default"  # Its value is the application's, and may look like a node.
        schema = [schema["schema"], schema.get("serialization")] if is_default else list(schema.values())
    if isinstance(schema, list | tuple):
        for part in schema:
            yield from schema_nodes(part)


def _may_mix_keys(schema: Schema) -> bool:
    keys = schema.get("keys_schema", {})
    has_one_key_type = keys.get("type") in ("str", "int", "uuid")
    return schema["type"] in MAPPINGS and not has_one_key_type and not _has_own_serializer(keys)


def _reject_merged_keys(value: Mapping[Any, Any], path: str) -> None:
    from pydantic_core import to_jsonable_python  # noqa: PLC0415

    if len(set(map(type, value))) > 1:
        written = to_jsonable_python(dict.fromkeys(value), serialize_unknown=True)
        if len(written) < len(value):
            raise ValueError(f"{path}: two keys have the same text in JSON; use keys of one type")


def _has_own_serializer(schema: Schema) -> bool:
    """The application has decided what is written, with a function of its own or with `SerializeAsAny`."""
    serializer = schema.get("serialization", {})
    return serializer.get("type") in ("function-plain", "any") or serializer.get("schema", {}).get("type") == "any"


def _field_names(kind: Any) -> set[str]:
    if dataclasses.is_dataclass(kind):
        return {field.name for field in dataclasses.fields(kind)}
    return {name for name, field in kind.model_fields.items() if not field.exclude}


def _reject_dropped_fields(value: Any, declared: Any, path: str) -> None:
    dropped = _field_names(type(value)) - _field_names(declared)
    if getattr(value, "__pydantic_extra__", None) and declared.model_config.get("extra") != "allow":
        dropped |= value.__pydantic_extra__.keys()

    if dropped:
        actual, base = type(value).__name__, declared.__name__
        raise TypeError(
            f"{path}: this {actual} would be stored as {base}, without {', '.join(sorted(dropped))}; "
            f"declare the field as {actual} | {base}, or convert the value to {base}"
        )
