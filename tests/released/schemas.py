"""Compares a released JSON schema with the present one. OpenAPI documents, CRDs and chart values all have them."""

from collections.abc import Iterator
from typing import Any, Literal

Schema = dict[str, Any]
Direction = Literal["input", "output"]

UPPER_BOUNDS = ("maximum", "maxLength", "maxItems", "maxProperties")
LOWER_BOUNDS = ("minimum", "minLength", "minItems", "minProperties")


def differences(released: Schema, present: Schema, path: str, direction: Direction) -> Iterator[str]:
    """Yields each change that can break a user who writes (`input`) or reads (`output`) such values."""
    types = present.get("type")
    is_widened = direction == "input" and isinstance(types, list) and released.get("type") in types
    if "type" in released and types != released["type"] and not is_widened:
        yield f"{path}: type changed"
    if "enum" in present:
        yield from (f"{path}: value {v} is gone" for v in released.get("enum", []) if v not in present["enum"])
    if direction == "input":
        yield from narrowed(released, present, path)
    else:
        optional = set(released.get("required", [])) - set(present.get("required", []))
        yield from (f"{path}.{name}: may be absent" for name in sorted(optional))

    for name, field in released.get("properties", {}).items():
        if name in present.get("properties", {}):
            yield from differences(field, present["properties"][name], f"{path}.{name}", direction)
        else:
            yield f"{path}.{name}: is gone"
    for key in ("items", "additionalProperties"):
        if isinstance(released.get(key), dict):
            yield from differences(released[key], present.get(key) or {}, f"{path}[]", direction)


def narrowed(released: Schema, present: Schema, path: str) -> Iterator[str]:
    """Yields each way in which `present` rejects a value that `released` accepts, or gives it another meaning."""
    required = set(present.get("required", [])) - set(released.get("required", []))
    yield from (f"{path}.{name}: is required" for name in sorted(required))
    if "default" in released and present.get("default") != released["default"]:
        yield f"{path}: default changed"
    if "enum" in present and "enum" not in released:
        yield f"{path}: enum added"
    if "pattern" in present and present["pattern"] != released.get("pattern"):
        yield f"{path}: pattern changed"
    if present.get("additionalProperties") is False and released.get("additionalProperties") is not False:
        yield f"{path}: other fields are rejected"
    known = {validation["rule"] for validation in released.get("x-kubernetes-validations", [])}
    for validation in present.get("x-kubernetes-validations", []):
        if validation["rule"] not in known:
            yield f"{path}: new rule {validation['rule']}"
    for bounds, sign in ((UPPER_BOUNDS, 1), (LOWER_BOUNDS, -1)):
        for bound in bounds:
            if bound in present and (bound not in released or sign * present[bound] < sign * released[bound]):
                yield f"{path}: {bound} narrowed"
