"""Copies a model's core schema, with the codec's rules for bytes, numbers, keys and unions."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from typing import Any

from coterie._json_bytes import LIST_SCHEMAS, BytesField, list_to_bytes
from coterie._json_floats import check_float_as_integer, integer_to_float
from coterie._json_round_trip import InexactError
from coterie._json_subclasses import MAPPINGS, Schema, schema_nodes

_CLASSES = ("model", "dataclass", "typed-dict")
_PART_LISTS = ("fields", "choices", "steps", "definitions")
_WRAPPED_PARTS = ("schema", "choices", "json_schema", "lax_schema")


@dataclass(frozen=True)
class SchemaRewriter:
    """An instance knows the surroundings of one node, and makes another for the node's parts."""

    config: Schema
    definitions: dict[str, Schema]
    checks_numbers: bool = False
    is_probe: bool = False
    """A probe shows what Pydantic hides. It skips a model's `__init__`, and takes the last of two equal classes."""
    has_own_form: bool = False
    is_input_of_application: bool = False
    union_schemas: frozenset[str] = frozenset()

    def rewrite(self, schema: Any) -> Any:
        if isinstance(schema, list | tuple):
            return type(schema)(map(self.rewrite, schema))
        if not isinstance(schema, dict):
            return schema
        if not isinstance(schema.get("type"), str):  # These are fields by name, or the choices of a union by tag.
            return {name: self.rewrite(part) for name, part in schema.items()}
        return self._enter(schema)._rewrite_node(schema)

    def _enter(self, node: Schema) -> SchemaRewriter:
        config = node.get("config", self.config) if node["type"] in _CLASSES else self.config
        has_own_form = self.has_own_form or _chooses_its_form(node)

        # Any node may refer to a definition.
        readers = filter(_has_reference, schema_nodes(node)) if node["type"] == "definitions" else [node]
        is_input = self.is_input_of_application or any(map(passes_input_to_application, readers))

        union_schemas = self.union_schemas
        if node["type"] == "union":
            union_schemas |= {part["type"] for part in self._outer_nodes(node)}
        elif not node["type"].startswith(("bytes", "function-", "definition-ref")):
            union_schemas = frozenset()
        return replace(
            self,
            config=config,
            has_own_form=has_own_form,
            is_input_of_application=is_input,
            union_schemas=union_schemas,
        )

    def _rewrite_node(self, node: Schema) -> Any:
        if node["type"] == "bytes" and not self.has_own_form and "serialization" not in node:
            return self._bytes(node)
        if node["type"] in _NUMBER_CHECKS and self.checks_numbers:
            return _with_validator(node, _NUMBER_CHECKS[node["type"]])

        # A type alias follows the config of each model that uses it, so each gets a copy.
        if node["type"] == "definition-ref" and (target := self.definitions.get(node["schema_ref"])):
            is_alias = all("cls" not in part and "schema_ref" not in part for part in schema_nodes(target))
            if is_alias:
                return self.rewrite(_without(target, "ref") | _without(node, "type", "schema_ref"))

        parts = {key: self.rewrite(part) for key, part in node.items() if _holds_values(key)}
        if node.get("serialization", {}).get("type") == "function-wrap":  # A `Sequence` writes its items with one.
            parts["serialization"] = self.rewrite(node["serialization"])
        return self._with_rules(node, node | parts)

    def _with_rules(self, original: Schema, node: Schema) -> Schema:
        if node.get("custom_init"):
            return node | {"custom_init": not self.is_probe}
        if node["type"] == "union" and node.get("mode") != "left_to_right":
            return node | {"choices": self._smallest_class_first(node["choices"])}

        if may_merge_keys(node):
            # Only a function that runs after a validator leaves it in JSON mode, so the keys stay apart until then.
            keys = _with_validator(node["keys_schema"], _DistinctKey, "after")
            return _with_validator(node | {"keys_schema": keys}, _unwrap_keys, "after")

        if passes_input_to_application(node) and not self.has_own_form:
            outer = self.union_schemas | {part["type"] for part in self._outer_nodes(original)}
            if "bytes" in outer and outer.isdisjoint(LIST_SCHEMAS):
                return _with_validator(node, list_to_bytes)
        return node

    def _smallest_class_first(self, choices: list[Any]) -> list[Any]:
        """Of the classes that know the most keys, Pydantic takes the first. It would read an `Animal` as a `Dog`."""
        sizes = {index: size for index, choice in enumerate(choices) if (size := self.class_size(choice)) is not None}
        order = sorted(reversed(sizes) if self.is_probe else sizes, key=sizes.__getitem__)
        moved = dict(zip(sizes, order, strict=True))
        return [choices[moved.get(index, index)] for index in range(len(choices))]

    def class_size(self, choice: Any) -> int | None:
        """Counts the fields of the class that a choice of a union is, or is a collection of."""
        for node in self._outer_nodes(choice):
            if "fields" in node:
                return len(node["fields"])
            items = node.get("items_schema", node.get("values_schema"))
            if any("fields" in part for part in self._outer_nodes(items)):
                return self.class_size(items)
        return None

    def has_union_keys(self, node: Schema) -> bool:
        """A key is always written as text, so even JSON's own scalars compete for it."""
        keys = node.get("keys_schema") if node.get("type") in MAPPINGS else None
        return any(part["type"] in ("union", "nullable") for part in self._outer_nodes(keys))

    def _outer_nodes(self, schema: Any) -> Iterator[Schema]:
        """Yields the nodes that get the whole form, and none that gets one of its items or fields."""
        if isinstance(schema, list | tuple):
            for part in schema:
                yield from self._outer_nodes(part)
        elif isinstance(schema, dict) and "type" in schema:
            yield schema
            yield from self._outer_nodes([schema.get(key) for key in _WRAPPED_PARTS])
            yield from self._outer_nodes(self.definitions.get(schema.get("schema_ref", "")))

    def _bytes(self, node: Schema) -> Schema:
        encodings = self.config.get("val_json_bytes"), self.config.get("ser_json_bytes")
        field = BytesField(*encodings, self.union_schemas, self.is_input_of_application)
        if field.ser_json_bytes is None:
            node = node | {"serialization": {"type": "function-plain", "function": field.write, "when_used": "json"}}

        # After a function, strict mode does not know that text has come from JSON.
        return _with_validator(node | {"strict": False}, field.read)


def passes_input_to_application(node: Schema) -> bool:
    if node.get("type") not in ("function-before", "function-wrap") or not isinstance(node["function"], dict):
        return node.get("custom_init") is True

    function = node["function"]["function"]
    module = getattr(getattr(function, "func", function), "__module__", None) or ""
    return not module.startswith("pydantic.")


def may_merge_keys(node: Schema) -> bool:
    """A validator of the application may merge keys on purpose."""
    keys = node.get("keys_schema", {}).get("type", "any") if node.get("type") in MAPPINGS else "any"
    return keys not in ("str", "any") and not keys.startswith("function-")


@dataclass(eq=False)
class _DistinctKey:
    key: Any


def _unwrap_keys(mapping: Any) -> Any:
    items = {distinct.key: item for distinct, item in mapping.items()}
    if len(items) < len(mapping):
        raise InexactError("two keys are read as the same key; write distinct keys, or declare them as str")
    return type(mapping)(items)


def _has_reference(node: Schema) -> bool:
    return passes_input_to_application(node) and any("schema_ref" in part for part in schema_nodes(node))


def _chooses_its_form(node: Schema) -> bool:
    if node["type"] == "function-plain":
        return True

    # The serializer that masks a secret is not the application's choice.
    serializer: Schema = node.get("serialization", {})
    is_mask = getattr(serializer.get("function"), "__name__", "").startswith("_serialize_secret")
    return serializer.get("type") == "function-plain" and not is_mask


def _holds_values(key: str) -> bool:
    """A key of a `dict` is always text."""
    return key in _PART_LISTS or (key.endswith("schema") and not key.endswith("keys_schema"))


def _without(node: Schema, *keys: str) -> Schema:
    return {key: part for key, part in node.items() if key not in keys}


def _with_validator(node: Schema, validator: Callable[[Any], Any], mode: str = "before") -> Schema:
    function = {"type": "no-info", "function": validator}
    wrapper = {"type": f"function-{mode}", "function": function, "schema": _without(node, "ref")}
    return wrapper | {"ref": node["ref"]} if "ref" in node else wrapper


def _check_float_field(form: Any) -> Any:
    """Leaves the conversion to Pydantic, so that a union still prefers `int`. Pydantic also converts text."""
    if type(form) is int or (type(form) is str and form.removeprefix("-").isdecimal()):
        integer_to_float(int(form))
    return form


def _check_integer_field(form: Any) -> Any:
    if type(form) is float:
        check_float_as_integer(form)
    return form


_NUMBER_CHECKS = {"float": _check_float_field, "int": _check_integer_field}
