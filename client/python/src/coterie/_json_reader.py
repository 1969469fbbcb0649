"""Reads JSON as a given type. The type is analysed once, into one function for each of its parts."""

import dataclasses
import json
from collections import Counter, OrderedDict, abc, deque
from collections.abc import Callable
from contextlib import suppress
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from types import NoneType
from typing import (
    Annotated,
    Any,
    Final,
    Generic,
    Literal,
    NewType,
    NotRequired,
    TypeAliasType,
    TypeVar,
    Union,
    get_args,
    get_origin,
    get_type_hints,
)

from coterie._json_bytes import read_octets
from coterie._json_floats import integer_to_float, to_float
from coterie._json_parser import DECIMALS, FLOATS, parse
from coterie._json_pydantic import is_field_type, is_model, model_adapter
from coterie._json_round_trip import InexactError, check_round_trip, tie_error, unions_in
from coterie._json_times import parse_datetime, parse_duration
from coterie._json_writer import SCALAR_TYPES, TEXT_TYPES, to_json

Reader = Callable[[Any, str], Any]
"""Converts parsed JSON. The second argument is its path, for errors."""

_TIMES: dict[type, Callable[[str], Any]] = {
    datetime: parse_datetime,
    date: date.fromisoformat,
    time: time.fromisoformat,
    timedelta: parse_duration,
}
_COLLECTIONS: dict[Any, type] = {
    **{kind: kind for kind in (list, tuple, set, frozenset, deque)},
    **dict.fromkeys([abc.Sequence, abc.MutableSequence, abc.Collection], list),
    **dict.fromkeys([abc.Set, abc.MutableSet], set),
}
_MAPPINGS: dict[Any, type] = {
    **{kind: kind for kind in (dict, frozendict, OrderedDict, Counter)},
    **dict.fromkeys([abc.Mapping, abc.MutableMapping], dict),
}


class TypedJson:
    """Raises `TypeError` at once for a type that it cannot read."""

    def __init__(self, kind: Any) -> None:
        self._named: dict[Any, Reader] = {}
        """The readers of classes and aliases, which may contain themselves."""
        self._has_decimals = False
        """If so, all fractions are parsed as `Decimal`, because a float would lose digits."""
        self._has_unions = False
        """If so, a value is read back when it is written. Unions of JSON's own scalars count only as keys."""
        self._read = self._reader(kind)
        self._unions = unions_in(kind)

    def encode(self, value: Any) -> str:
        text = to_json(value)
        if self._has_unions:
            check_round_trip(value, self._unions, lambda: self.decode(text))
        return text

    def decode(self, encoded: bytes | str) -> Any:
        return self._read(parse(encoded, DECIMALS if self._has_decimals else FLOATS), "value")

    def _reader(self, kind: Any) -> Reader:  # noqa: PLR0911 (one for each family of types)
        origin, parts = get_origin(kind) or kind, get_args(kind)
        if kind in (Any, object) or isinstance(kind, TypeVar):
            return self._untyped
        if origin in (Annotated, Final) and parts:
            return self._reader(parts[0])
        if isinstance(kind, NewType):
            return self._reader(kind.__supertype__)
        if origin is Union:
            return self._union(kind)

        if is_model(kind):
            adapter = model_adapter(kind)
            self._has_decimals |= adapter.has_decimals
            self._has_unions |= adapter.has_unions
            return adapter.read
        if isinstance(origin, TypeAliasType) or _field_names(origin) is not None:
            return self._recursive(kind)

        if origin is tuple and parts and parts[-1] is not ...:
            return self._tuple(kind, parts, tuple)
        if origin in _COLLECTIONS:
            return self._collection(kind, parts[0] if parts else Any, _COLLECTIONS[origin])
        if origin in _MAPPINGS:
            key, item, *_ = *parts, Any, Any
            return self._mapping(kind, key, item, _MAPPINGS[origin])
        if kind is float:
            return _read_float
        return self._scalar(NoneType if kind is None else kind)

    def _untyped(self, form: Any, _path: str = "") -> Any:
        return json.loads(json.dumps(form, default=to_float)) if self._has_decimals else form

    def _scalar(self, kind: Any) -> Reader:
        convert: Callable[[Any], Any] = kind
        forms: tuple[type, ...] = (str,)
        if get_origin(kind) is Literal:
            convert, forms = self._choice(get_args(kind), None), SCALAR_TYPES
        elif kind in SCALAR_TYPES:
            forms = ()
        elif kind is Decimal:
            self._has_decimals, forms = True, (str, int)
        elif kind in _TIMES:
            convert = _TIMES[kind]
        elif kind in (bytes, bytearray) and self._named:
            # Bytes outside a class are the job of `RAW`.
            convert, forms = lambda form: kind(read_octets(form)), (str, list)
        elif isinstance(kind, type) and issubclass(kind, Enum):
            convert, forms = self._choice(tuple(kind), kind), (*SCALAR_TYPES, Decimal, list, dict)
        elif not (isinstance(kind, type) and issubclass(kind, TEXT_TYPES)):
            if is_field_type(kind):
                return model_adapter(kind).read
            raise TypeError(f"json_codec cannot read {kind!r}; pass your own Codec(encode, decode)")

        def read(form: Any, path: str) -> Any:
            if type(form) is kind:
                return form
            if type(form) not in forms:
                raise _mismatch(form, kind, path)
            try:
                return convert(form)
            except (ArithmeticError, LookupError, TypeError, ValueError) as error:
                raise ValueError(f"{path}: must be {_name(kind)}, not {form!r:.60}") from error

        return read

    def _choice(self, choices: tuple[Any, ...], enum: type[Enum] | None) -> Callable[[Any], Any]:
        forms = [json.loads(to_json(choice)) for choice in choices]

        def convert(form: Any) -> Any:
            form = self._untyped(form)
            # The class also knows combinations of flags, and its own `_missing_`.
            return enum(form) if enum is not None and form not in forms else choices[forms.index(form)]

        return convert

    def _union(self, kind: Any) -> Reader:
        parts = _union_parts(kind)
        options = [self._reader(part) for part in parts]
        rank_options = _ranking(parts, options)
        exact = [part for part in parts if part in (int, NoneType)]
        self._has_unions |= len(parts) - (NoneType in parts) > 1 and any(part not in SCALAR_TYPES for part in parts)
        prefers_bytes = str in parts and any(part in (bytes, bytearray) for part in parts[: parts.index(str)])

        def read(form: Any, path: str) -> Any:
            if type(form) in exact:
                return form
            if type(form) is Decimal and float in parts:
                return to_float(form)

            causes: list[Exception] = []
            for rank in rank_options(form):
                values = []
                for option in rank:
                    try:
                        values.append(option(form, path))
                    except (TypeError, ValueError) as error:
                        causes.append(error)

                if rivals := [value for value in values[1:] if (type(value), value) != (type(values[0]), values[0])]:
                    raise tie_error(values[0], rivals[0], path)
                if values and prefers_bytes and type(form) is str and isinstance(values[0], bytes | bytearray):
                    raise InexactError(f"{path}: {form!r:.60} may be base64 or text; declare str | bytes, or bytes")
                if values:
                    return values[0]

            failure = InexactError if any(isinstance(cause, InexactError) for cause in causes) else ValueError
            raise failure(f"{_mismatch(form, kind, path)} ({'; '.join(map(str, causes))})")

        return read

    def _collection(self, kind: Any, item_kind: Any, build: type) -> Reader:
        read_item = self._reader(item_kind)

        def read(form: Any, path: str) -> Any:
            if type(form) is not list:
                raise _mismatch(form, kind, path)
            return build([read_item(item, f"{path}[{index}]") for index, item in enumerate(form)])

        return read

    def _tuple(self, kind: Any, parts: abc.Iterable[Any], build: Callable[[Any], Any]) -> Reader:
        readers = [self._reader(part) for part in parts]

        def read(form: Any, path: str) -> Any:
            if type(form) is not list:
                raise _mismatch(form, kind, path)
            if len(form) != len(readers):
                raise ValueError(f"{path}: must have {len(readers)} items, not {len(form)}")
            return build(readers[index](item, f"{path}[{index}]") for index, item in enumerate(form))

        return read

    def _mapping(self, kind: Any, key_kind: Any, item_kind: Any, build: type) -> Reader:
        read_text, read_item = self._reader(key_kind), self._reader(item_kind)
        self._has_unions |= bool(unions_in(key_kind))

        def read_key(key: str, path: str) -> Any:
            try:
                return read_text(key, path)
            except ValueError:
                # JSON puts a key in quotes even if it is a number.
                with suppress(ValueError):
                    return read_text(FLOATS.decode(key), path)
                raise

        def read(form: Any, path: str) -> Any:
            if type(form) is not dict:
                raise _mismatch(form, kind, path)

            items = {read_key(key, at := f"{path}.{key}"): read_item(item, at) for key, item in form.items()}
            if len(items) < len(form):
                raise ValueError(f"{path}: two keys are the same {_name(key_kind)}")
            return build(items)

        return read

    def _recursive(self, kind: Any) -> Reader:
        if kind not in self._named:
            self._named[kind] = lambda form, path: self._named[kind](form, path)  # noqa: PLW0108 (looks it up late)
            is_alias = isinstance(get_origin(kind) or kind, TypeAliasType)
            self._named[kind] = self._reader(_bind(kind.__value__, _arguments(kind))) if is_alias else self._class(kind)
        return self._named[kind]

    def _class(self, kind: Any) -> Reader:
        """Reads a dataclass, a `TypedDict` or a `NamedTuple`."""
        origin = get_origin(kind) or kind
        hints, arguments = get_type_hints(origin), _arguments(kind)
        fields = {name: _bind(hints.get(name, Any), arguments) for name in _field_names(origin) or ()}
        if issubclass(origin, tuple):
            return self._tuple(kind, fields.values(), origin._make)
        readers = [(name, self._reader(part)) for name, part in fields.items()]
        late_readers = self._late_readers(origin, hints)
        required = _required_keys(origin)

        def read(form: Any, path: str) -> Any:
            if type(form) is not dict:
                raise _mismatch(form, kind, path)
            if required and (missing := required - form.keys()):
                raise ValueError(f"{path}.{min(missing)}: is missing")

            value = origin(**{name: field(form[name], f"{path}.{name}") for name, field in readers if name in form})
            for name, field in late_readers:
                with suppress(KeyError, TypeError, ValueError):
                    object.__setattr__(value, name, field(form[name], path))
            return value

        return read

    def _late_readers(self, kind: Any, hints: dict[str, Any]) -> list[tuple[str, Reader]]:
        """Reads the fields with `init=False`. One that cannot be read keeps the value that its class gives it."""
        readers = []
        for field in dataclasses.fields(kind) if dataclasses.is_dataclass(kind) else ():
            if not field.init:
                named = dict(self._named)
                try:
                    readers.append((field.name, self._reader(hints[field.name])))
                except NameError, TypeError:
                    self._named = named
        return readers


def _union_parts(kind: Any) -> list[Any]:
    """Looks through aliases and annotations, so that all classes of a union compete."""
    if get_origin(kind) is Union:
        return [inner for part in get_args(kind) for inner in _union_parts(part)]
    if get_origin(kind) is Annotated:
        return _union_parts(get_args(kind)[0])
    return _union_parts(kind.__value__) if isinstance(kind, TypeAliasType) else [kind]


def _ranking(parts: list[Any], options: list[Reader]) -> Callable[[Any], list[list[Reader]]]:
    """Returns a function that orders the choices of a union for a form, and groups those that fit it equally.

    A class ignores unknown keys and has defaults, so the first one that fits could drop or add some fields.
    """
    of_objects = [_keys(part) for part in parts]
    of_items = [_keys(get_args(part)[0]) if _is_collection(part) else None for part in parts]
    has_classes, has_lists = (sum(keys is not None for keys in known) > 1 for known in (of_objects, of_items))

    def grouped(ranks: list[Any]) -> list[list[Reader]]:
        pairs = list(zip(ranks, options, strict=True))
        return [[option for own, option in pairs if own == rank] for rank in sorted(set(ranks))]

    def by_keys(known: list[set[str] | None], given: set[str]) -> list[list[Reader]]:
        ranks = [
            (len(given), 1, index)
            if keys is None or (given and not given & keys)
            else (len(given - keys), 0, len(keys))
            for index, keys in enumerate(known)
        ]
        return grouped(ranks)

    named_tuples = [index for index, part in enumerate(parts) if hasattr(part, "_make")]
    declared = grouped([named_tuples[0] if index in named_tuples else index for index in range(len(parts))])

    def rank(form: Any) -> list[list[Reader]]:
        if has_classes and type(form) is dict:
            return by_keys(of_objects, set(form))
        if has_lists and type(form) is list and form and all(type(item) is dict for item in form):
            return by_keys(of_items, set().union(*form))
        return declared

    return rank


def _is_collection(kind: Any) -> bool:
    return get_origin(kind) in _COLLECTIONS and bool(get_args(kind))


def _keys(kind: Any) -> set[str] | None:
    origin = get_origin(kind) or kind
    if dataclasses.is_dataclass(origin):
        return {field.name for field in dataclasses.fields(origin)}
    return None if (names := _field_names(origin)) is None else set(names)


def _field_names(kind: Any) -> list[str] | None:
    if not isinstance(kind, type) or issubclass(kind, Enum):
        return None
    if dataclasses.is_dataclass(kind):
        return [field.name for field in dataclasses.fields(kind) if field.init]
    if is_model(kind):
        return [field.alias or name for name, field in getattr(kind, "model_fields", {}).items()]
    if hasattr(kind, "__required_keys__"):
        return list(kind.__annotations__)
    return getattr(kind, "_fields", None) if issubclass(kind, tuple) else None


def _required_keys(kind: Any) -> set[str]:
    """A `TypedDict` overlooks `NotRequired` in postponed annotations."""
    hints = get_type_hints(kind, include_extras=True)
    return {key for key in getattr(kind, "__required_keys__", ()) if get_origin(hints[key]) is not NotRequired}


def _arguments(kind: Any) -> dict[Any, Any]:
    """Returns the types that a generic class and its bases have for their type variables."""
    origin = get_origin(kind) or kind
    arguments = dict(zip(getattr(origin, "__parameters__", ()), get_args(kind), strict=False))
    for base in getattr(origin, "__orig_bases__", ()):
        if get_origin(base) is not Generic:
            arguments = _arguments(_bind(base, arguments)) | arguments
    return arguments


def _bind(kind: Any, arguments: dict[Any, Any]) -> Any:
    if isinstance(kind, TypeVar):
        return arguments.get(kind, Any)
    variables = getattr(kind, "__parameters__", ()) if arguments and get_origin(kind) else ()
    return kind[tuple(arguments.get(variable, Any) for variable in variables)] if variables else kind


def _read_float(form: Any, path: str) -> float:
    if type(form) is float:
        return form
    if type(form) not in (int, Decimal):
        raise _mismatch(form, float, path)
    try:
        return integer_to_float(form) if type(form) is int else to_float(form)
    except ValueError as error:
        raise ValueError(f"{path}: {error}") from error


def _name(kind: Any) -> str:
    return kind.__name__ if isinstance(kind, type) else str(kind)


def _mismatch(form: Any, kind: Any, path: str) -> ValueError:
    return ValueError(f"{path}: must be {_name(kind)}, not {type(form).__name__}")
