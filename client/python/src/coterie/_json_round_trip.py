"""Reads a value back before it is sent, if its type has a form that a reader could take for something else."""

import dataclasses
from collections import deque
from collections.abc import Callable, Iterator, Mapping
from functools import lru_cache
from typing import Annotated, Any, NewType, TypeAliasType, TypeVar, Union, get_args, get_origin, get_type_hints

CACHED_CLASSES_MAX = 1_024
"""An application may create classes without end."""
BYTES_FIX = 'set ser_json_bytes="base64" and val_json_bytes="base64" in the config of the model'

Unions = list[set[Any]]
"""The classes of each union in a type."""


class InexactError(ValueError):
    """The codec cannot tell which value a form stands for. Other errors say that a form does not fit a type."""


def tie_error(first: Any, second: Any, path: str) -> InexactError:
    return InexactError(
        f"{path}: fits both {type(first).__name__} and {type(second).__name__}; "
        'give each class a tag, such as kind: Literal["a"], or declare only one of these types'
    )


def check_round_trip(value: Any, unions: Unions, read_back: Callable[[], Any]) -> None:
    try:
        copy = read_back()
    except InexactError:
        raise
    except Exception:
        return  # A class may be made only for writing, or have a validator that needs the reader's surroundings.
    for original, copied, path in _differences(value, copy, unions, "value"):
        if type(original) is type(copied):
            raise InexactError(f"{path}: these bytes would be read as others; {BYTES_FIX}")
        raise tie_error(original, copied, path)


def check_same_choices(first: Any, second: Any, unions: Unions, path: str) -> None:
    for one, other, at in _differences(first, second, unions, path):
        if type(one) is not type(other):
            raise tie_error(one, other, at)


def _differences(value: Any, copy: Any, unions: Unions, path: str) -> Iterator[tuple[Any, Any, str]]:
    """Finds other bytes, and another choice of a union. All else, such as a field with `Any`, may differ."""
    if _is_changed(value, copy, unions):
        yield value, copy, path
    elif isinstance(value, Mapping) and isinstance(copy, Mapping):
        for (key, item), copied_key in zip(value.items(), copy, strict=False):
            if key not in copy:
                # `unions` leave out `None`, which only as a key can be taken for text.
                if key is None and isinstance(copied_key, str) and any(str in union for union in unions):
                    yield key, copied_key, path
                yield from _differences(key, copied_key, unions, path)
            yield from _differences(item, copy.get(key, copy[copied_key]), unions, f"{path}.{key}")
    elif isinstance(value, set | frozenset) and isinstance(copy, set | frozenset):
        for item, copied in zip(sorted(value - copy, key=str), sorted(copy - value, key=str), strict=False):
            yield from _differences(item, copied, unions, path)
    elif isinstance(value, list | tuple | deque) and isinstance(copy, list | tuple | deque):
        for index, (item, copied) in enumerate(zip(value, copy, strict=False)):
            yield from _differences(item, copied, unions, f"{path}[{index}]")
    elif isinstance(value, type(copy)):
        for name, own in _field_unions(copy.__class__).items():
            fields = getattr(value, name, None), getattr(copy, name, None)
            yield from _differences(*fields, own or unions, f"{path}.{name}")


def _is_changed(value: Any, copy: Any, unions: Unions) -> bool:
    if type(value) is type(copy):
        return isinstance(value, bytes) and value != copy

    for union in unions:
        choices = {next((base for base in type(one).__mro__ if base in union), None) for one in (value, copy)}
        if len(choices - {None}) > 1:
            return bool(value != copy)
    return False


def unions_in(kind: Any) -> Unions:
    """Stops at dataclasses and models, whose fields have their own."""
    unions = [part for part in _parts(kind, []) if get_origin(part) is Union]
    # The classes inside the choices also compete, as in `list[Cat] | list[Dog]`.
    inner = [{part for part in _parts(union, []) if _is_record(part)} for union in unions]
    return [set(_choices(union)) for union in unions] + inner


def _is_record(kind: Any) -> bool:
    return isinstance(kind, type) and (dataclasses.is_dataclass(kind) or hasattr(kind, "__pydantic_fields__"))


@lru_cache(CACHED_CLASSES_MAX)
def _field_unions(kind: Any) -> dict[str, Unions]:
    """A field with a type variable has none, and takes those of its class's arguments."""
    if fields := getattr(kind, "__pydantic_fields__", None):
        hints = {name: field.annotation for name, field in fields.items() if not field.exclude}
    else:
        hints = _hints(kind) if dataclasses.is_dataclass(kind) else {}

    def of_field(hint: Any) -> Unions:
        is_generic = any(isinstance(part, TypeVar) for part in _parts(hint, []))
        return unions_in(hint) or ([] if is_generic else [set()])

    return {name: of_field(hint) for name, hint in hints.items()}


def _hints(kind: Any) -> dict[str, Any]:
    try:
        return get_type_hints(kind)
    except NameError:  # Pydantic also resolves the local names of a function.
        return {}


def _parts(kind: Any, seen: list[Any]) -> list[Any]:
    if kind not in seen:
        seen.append(kind)
        origin = get_origin(kind) or kind
        inner = [origin.__value__] if isinstance(origin, TypeAliasType) else []
        if isinstance(origin, type) and issubclass(origin, dict | tuple):  # `TypedDict` and `NamedTuple`
            inner += _hints(origin).values()
        for part in (*inner, *get_args(kind)[: 1 if origin is Annotated else None]):
            _parts(part, seen)
    return seen


def _choices(kind: Any) -> Iterator[Any]:
    origin = get_origin(kind) or kind
    if origin in (Union, Annotated):
        for part in get_args(kind)[: 1 if origin is Annotated else None]:
            yield from _choices(part)
    elif isinstance(origin, TypeAliasType | NewType):
        yield from _choices(origin.__supertype__ if isinstance(origin, NewType) else origin.__value__)
    elif origin is not type(None):
        yield dict if hasattr(origin, "__required_keys__") else origin
