"""Typed values as JSON."""

from __future__ import annotations

import base64
import subprocess
import sys
from collections import Counter, OrderedDict, deque
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from enum import Enum, Flag, IntEnum
from ipaddress import IPv4Address
from pathlib import Path
from typing import Annotated, Any, Generic, Literal, NamedTuple, NewType, NotRequired, TypedDict, TypeVar
from uuid import UUID, uuid4
from zoneinfo import ZoneInfo

import pydantic
import pytest
from pydantic import BaseModel, BeforeValidator, Field, PlainSerializer, RootModel, Secret, SecretStr
from test_handlers import running

from coterie import JSON, Client, Job, json_codec
from coterie._codec import encode_reply
from coterie._value import to_bytes


@dataclass
class Order:
    item: str
    price: float = 0.0
    state: Literal["new", "paid"] = "new"
    parts: list[Order] = field(default_factory=list)
    counts: dict[str, int] | None = None


def test_a_dataclass_comes_back_as_it_was_sent() -> None:
    order, codec = Order("desk", 1.5, "paid", [Order("leg")], {"legs": 4}), json_codec(Order)
    assert codec.decode(to_bytes(codec.encode(order))) == order
    assert codec.decode(b'{"item": "desk", "price": 2, "added": true}') == Order("desk", 2.0)
    assert JSON.decode(b"") is None
    assert codec.decode(codec.encode(order)) == order  # type: ignore[arg-type]


@pytest.mark.parametrize(
    ("encoded", "reason"),
    [
        (b"{}", "item"),
        (b"[]", "value: must be Order, not list"),
        (b'{"item": "a", "parts": [{"item": 1}]}', r"value.parts\[0\].item: must be str, not int"),
        (b'{"item": "a", "price": true}', "value.price"),
        (b'{"item": "a", "state": "lost"}', "value.state"),
        (b'{"item": "a", "counts": {"legs": "4"}}', "value.counts"),
    ],
)
def test_a_value_of_another_type_is_rejected_with_its_path(encoded: bytes, reason: str) -> None:
    with pytest.raises((TypeError, ValueError), match=reason):
        json_codec(Order).decode(encoded)


def test_a_type_without_a_json_form_is_rejected_at_once() -> None:
    with pytest.raises(TypeError, match="cannot read"):
        json_codec(list[bytes])
    with pytest.raises(TypeError, match="RAW"):
        JSON.encode(b"bytes")


ID = UUID(int=7)
NOON = datetime(2026, 5, 1, 12, 0, 0, 123_456, UTC)
LONG_DECIMAL = Decimal("12345678901234567890.12")


class Plan(Enum):
    FREE = "free"
    RANGE = (1, 2)
    RATE = Decimal("0.5")


class Level(IntEnum):
    HIGH = 2


class Access(Flag):
    READ = 1
    WRITE = 2


class Point(NamedTuple):
    day: date
    height: float


class Row(TypedDict):
    id: UUID
    note: NotRequired[str]


@dataclass
class Page[T]:
    items: list[T]


Item = TypeVar("Item")


@dataclass
class Box(Generic[Item]):  # noqa: UP046 (applications also have this form)
    item: Item


@dataclass
class Days(Page[date]):
    pass


@dataclass
class Upload(Order):
    content: bytes = b""
    id: UUID = field(init=False, default_factory=uuid4)


class Invoice(BaseModel, strict=True, extra="forbid"):
    invoice_id: UUID = Field(alias="invoiceId")
    due: date
    net: Decimal

    @pydantic.computed_field
    def gross(self) -> Decimal:
        return self.net * 2


class Renamed(BaseModel):
    written: int = Field(default=0, serialization_alias="out")
    read: int = Field(default=0, validation_alias="in")


class Pin(Secret[str]):
    def _display(self) -> str:
        return "****"


class Login(BaseModel):
    passwords: list[SecretStr] = []
    earlier: deque[SecretStr] = deque()
    uses: dict[SecretStr, int] = {}
    pin: Pin | None = None
    notes: Any = None
    hint: str = ""
    score: float = 0.0


@pydantic.dataclasses.dataclass
class Stock:
    count: pydantic.PositiveInt


class Animal(BaseModel):
    name: str = "Rex"


class Dog(Animal):
    breed: str = "pug"


class Stray(Animal, extra="allow"):
    pass


@dataclass
class Crate:
    animal: Animal


@dataclass
class HeatedCrate(Crate):
    degrees: int = 20


class Zoo(BaseModel):
    star: Animal | None = None
    rows: dict[str, Sequence[Animal]] = {}
    crate: Crate | None = None
    branches: list[Zoo] = []
    notes: Any = {"type": "model"}
    pets: list[Dog | Animal] = []
    guest: pydantic.SerializeAsAny[Animal] | None = None
    mascot: Annotated[Animal, pydantic.PlainSerializer(repr)] | None = None
    hidden: Animal | None = Field(default=None, exclude=True)


INVOICE = Invoice(invoiceId=ID, due=NOON.date(), net=Decimal("19.90"))
UserId = NewType("UserId", UUID)
type Ids = list[UUID]
type Tree[T] = T | list[Tree[T]]


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (list[datetime], [NOON, NOON.replace(tzinfo=None), NOON.astimezone(timezone(timedelta(hours=-3)))]),
        (list[datetime | date], [NOON, NOON.date()]),
        (time, NOON.timetz()),
        (dict[str, pydantic.HttpUrl], {"home": pydantic.HttpUrl("https://example.com/a")}),
        (list[timedelta], [timedelta(0), timedelta(seconds=10), timedelta(microseconds=-1), timedelta.max]),
        (tuple[Decimal, float, Any, Decimal | float], (LONG_DECIMAL, 0.1, {"a": [0.1]}, 0.1)),
        (list[Plan], list(Plan)),
        (Literal[Plan.FREE], Plan.FREE),
        (Access, Access.READ | Access.WRITE),
        (dict[UUID, dict[Level, dict[date, int]]], {ID: {Level.HIGH: {NOON.date(): 1}}}),
        (Mapping[int, Sequence[UserId]], {1: [ID]}),
        (frozendict[UUID, date], frozendict({ID: NOON.date()})),
        (tuple[set[UUID], frozenset[int], deque[int], Counter[str]], ({ID}, frozenset([1]), deque([1]), Counter("aa"))),
        (tuple[Path, IPv4Address, ZoneInfo], (Path("/a"), IPv4Address("192.0.2.1"), ZoneInfo("Asia/Tokyo"))),
        (tuple[Point, ...], (Point(NOON.date(), 1.5),)),
        (Annotated[Row, "a note"], {"id": ID}),
        (Ids, [ID]),
        (Tree[UUID], [ID, [[ID]]]),
        (Box[UUID], Box(ID)),
        (Days, Days([NOON.date()])),
        (float | int, 2**53 + 1),
        (list[Order | Upload], [Order("a"), Upload("b", content=b"\x00\xff")]),
        (Invoice, INVOICE),
        (Page[Invoice | None], Page([INVOICE, None])),
        (RootModel[list[UUID]], RootModel[list[UUID]]([ID])),
        (Renamed, Renamed.model_validate({"written": 1, "in": 2})),
        (Login, Login(hint="**********")),
        (Stock, Stock(1)),
        (Zoo, Zoo(star=Animal(), pets=[Dog()])),
    ],
)
def test_a_value_comes_back_with_its_types(kind: Any, value: Any) -> None:
    codec = json_codec(kind)
    assert repr(codec.decode(to_bytes(codec.encode(value)))) == repr(value)
    assert JSON.encode(value) == codec.encode(value)


def test_a_model_has_its_aliases_and_every_digit_of_a_number() -> None:
    encoded = f'{{"invoiceId":"{ID}","due":"2026-05-01","net":"19.90"}}'
    assert JSON.encode(INVOICE) == encoded
    assert json_codec(Invoice).decode(encoded.replace('"19.90"', str(LONG_DECIMAL)).encode()).net == LONG_DECIMAL


def test_the_times_of_java_and_pydantic_are_read() -> None:
    zoned = json_codec(datetime).decode(b'"2026-05-01T21:00:00.123456789+09:00[Asia/Tokyo]"')
    assert (zoned, zoned.tzinfo) == (NOON, ZoneInfo("Asia/Tokyo"))
    durations = json_codec(list[timedelta]).decode(b'["PT-1M-0.5S", "P1Y2D"]')
    assert durations == [timedelta(seconds=-60.5), timedelta(days=367)]


@pytest.mark.parametrize(
    ("kind", "encoded", "reason"),
    [
        (list[Decimal], b'["many"]', r"value\[0\]: must be Decimal, not 'many'"),
        (Plan, b'"gold"', "value: must be Plan, not 'gold'"),
        (timedelta, b'"P1M"', "must be timedelta"),
        (dict[int, int], b'{"a": 1}', "value.a: must be int"),
        (dict[float, int], b'{"1": 1, "1.0": 2}', "value: two keys are the same float"),
        (Point, b"[1]", "must have 2 items"),
        (Row | None, b"{}", "value.id: is missing"),
        (list[Stock], b'[{"count": 0}]', r"(?s)value\[0\].*count.*greater than 0"),
    ],
)
def test_a_form_that_the_type_does_not_have_is_rejected(kind: Any, encoded: bytes, reason: str) -> None:
    with pytest.raises(ValueError, match=reason):
        json_codec(kind).decode(encoded)


@pytest.mark.parametrize(
    ("value", "reason"),
    [
        (Login(passwords=[SecretStr("a")]), r"value.passwords\[0\]: a secret"),
        (Login(earlier=deque([SecretStr("a")])), r"value.earlier\[0\]: a secret"),
        (Login(uses={SecretStr("a"): 1}), "value.uses: a secret"),
        (Login(pin=Pin("1234")), "value.pin: a secret"),
        (Login(notes=[Pin("1234")]), r"value.notes\[0\]: a secret"),
        (Login(notes=frozendict(pin=SecretStr("a"))), "value.notes.pin: a secret"),
        (RootModel[frozendict[str, SecretStr]](frozendict(pin=SecretStr("a"))), "value.pin: a secret"),
        (Login(score=float("inf")), "Out of range"),
        (Login(notes=[float("nan")]), "Out of range"),
        (Zoo(star=Dog()), r"value.star: this Dog would be stored as Animal, without breed; declare .* Dog \| Animal"),
        (Zoo(star=Stray.model_validate({"age": 3})), "value.star: .* without age"),
        (Zoo(rows={"a": [Animal(), Dog()]}), r"value.rows.a\[1\]: this Dog"),
        (Zoo(crate=Crate(Dog())), "value.crate.animal: this Dog"),
        (Zoo(crate=HeatedCrate(Animal())), "value.crate: .* without degrees"),
        (Zoo(branches=[Zoo(star=Dog())]), r"value.branches\[0\].star: this Dog"),
        (Login(notes=[Zoo(star=Dog())]), r"value.notes\[0\].star: this Dog"),
        (RootModel[list[Animal]]([Dog()]), r"value.root\[0\]: this Dog"),
        (RootModel[frozendict[str, Animal]](frozendict(a=Dog())), "value.root.a: this Dog"),
        ({"password": SecretStr("a")}, "a secret"),
        (Decimal("NaN"), "JSON has no NaN"),
        ({(1, 2): 3}, "tuple cannot be a key"),
        *(([{key: "a", text: "b"}], "two keys") for key, text in [(1, "1"), (-0.5, "-0.5"), (None, "null")]),
        *((Page([{key: "a", text: "b"}]), "two keys") for key, text in [(True, "true"), (False, "false")]),
        ({ID: "a", str(ID): "b"}, "two keys"),
        ({ID: {Level.HIGH: "a", "2": "b"}}, "two keys"),
        (Login(notes=[{1: "a", "1": "b"}]), r"value.notes\[0\]: two keys"),
        (RootModel[dict[int | str, str]]({1: "a", "1": "b"}), "value.root: two keys"),
        (RootModel[frozendict[int | str, str]](frozendict({1: "a", "1": "b"})), "value.root: two keys"),
        (RootModel[OrderedDict[int | str, str]](OrderedDict({1: "a", "1": "b"})), "value.root: two keys"),
        (RootModel[Counter[int | str]](Counter([1, "1"])), "value.root: two keys"),
    ],
)
def test_a_value_that_would_not_come_back_is_not_written(value: Any, reason: str) -> None:
    with pytest.raises((TypeError, ValueError), match=reason):
        JSON.encode(value)


def test_keys_of_several_types_are_written_if_their_texts_differ() -> None:
    keys: dict[int | str, Any] = {1: {"1": '"1":'}, "2": None}
    assert JSON.encode(keys) == JSON.encode(RootModel[dict[int | str, Any]](keys)) == r'{"1":{"1":"\"1\":"},"2":null}'


@pytest.mark.parametrize("number", ["1e400", "-1E+400", "1e-400", "9" * 400 + ".0"])
def test_a_number_beyond_the_range_of_a_float_is_read_only_as_a_decimal(number: str) -> None:
    encoded = f"[{number}, 1]".encode()
    kinds: list[Any] = [tuple[float, int], tuple[float, Decimal], tuple[Any, Decimal], tuple[float | None, Decimal]]
    kinds += [RootModel[tuple[float, int]], RootModel[tuple[float, Decimal]]]
    for codec in [JSON, *map(json_codec, kinds)]:
        with pytest.raises(ValueError, match=r"cannot hold|must be float"):
            codec.decode(encoded)

    assert json_codec(list[Decimal]).decode(encoded) == [Decimal(number), 1]
    assert JSON.decode(b"[0e-400, 5e-324, 1.7976931348623157e308]") == [0.0, 5e-324, sys.float_info.max]


type Weight = float


class Parcel(BaseModel, strict=True):
    weight: Weight = 0.0
    tare: Weight = 0.0
    id: int = 0
    day: date | None = None
    parts: list[Parcel] = []


FLOAT_PLACES = [
    (float, "%d"),
    (float | None, "%d"),
    (Order, '{"item": "a", "price": %d}'),
    (dict[float, int], '{"%d": 1}'),
    (RootModel[float], "%d"),
    (RootModel[float], '"%d"'),
    (RootModel[tuple[float, Decimal, bytes]], '[%d, 0.1, ""]'),
    (Parcel, '{"day": "2026-05-01", "parts": [{"weight": %d}]}'),
]


@pytest.mark.parametrize(("kind", "template"), FLOAT_PLACES)
@pytest.mark.parametrize(
    "integer", [2**53 + 1, -(2**53) - 1, 10**20 + 1, 10**400], ids=lambda number: f"{number!s:.22}"
)
def test_an_integer_that_a_float_would_round_is_refused(kind: Any, template: str, integer: int) -> None:
    with pytest.raises(ValueError, match=r"a float cannot hold .*int \| float|value.-?\d+: must be float"):
        json_codec(kind).decode((template % integer).encode())


@pytest.mark.parametrize(("kind", "template"), FLOAT_PLACES)
@pytest.mark.parametrize("integer", [2**53, 2**62, 10**20, 4611686018427388000, -123456789012345670000])
def test_a_large_float_without_a_fraction_is_read(kind: Any, template: str, integer: int) -> None:
    assert repr(float(integer)) in repr(json_codec(kind).decode((template % integer).encode()))


def test_a_model_reads_a_long_integer_into_a_type_that_holds_it() -> None:
    long = 2**53 + 1
    assert json_codec(Parcel).decode(b'{"id": %d, "weight": 2}' % long) == Parcel(id=long, weight=2.0)

    numbers = json_codec(RootModel[list[float | int]]).decode(b"[%d, 2, 2.0]" % long)
    assert repr(numbers.root) == repr([long, 2, 2.0])


@pytest.mark.parametrize("kind", [None, Any, Order, dict[str, Any], dict[str, Decimal], Animal])
@pytest.mark.parametrize("encoded", [rb'{"item": "1", "\u0069tem": "2"}', b'{"a": [{"b": 1, "item": 1, "item": 1}]}'])
def test_a_duplicate_key_is_refused(kind: Any, encoded: bytes) -> None:
    with pytest.raises(ValueError, match="duplicate key 'item'"):
        (JSON if kind is None else json_codec(kind)).decode(encoded)


type Blob = bytes


class Attachment(BaseModel, strict=True):
    data: Blob = b""
    preview: Blob = b""


class TextAttachment(Attachment, val_json_bytes="utf8"):
    pass


class GoAttachment(Attachment, val_json_bytes="base64"):
    pass


class HexAttachment(Attachment, val_json_bytes="hex", ser_json_bytes="hex"):
    pass


@pytest.mark.parametrize(
    ("kind", "value", "form"),
    [
        *((Attachment, text.encode(), text) for text in ["", "hello", "two words", "grün"]),
        *((Attachment, value, list(value)) for value in [b"\x00\xff", b"AP8=", b"test", b"abc", b"AP8=\n"]),
        (TextAttachment, b"AP8=", "AP8="),
        (TextAttachment, b"\xff", [255]),
        (GoAttachment, b"hello", list(b"hello")),
        (HexAttachment, b"\x00\xff", "00ff"),
    ],
)
def test_a_model_writes_bytes_as_text_only_if_no_reader_mistakes_it(kind: Any, value: bytes, form: Any) -> None:
    codec = json_codec(RootModel[list[kind]])
    attachments = RootModel[list[kind]]([kind(data=value)])
    encoded = to_bytes(codec.encode(attachments))

    assert JSON.decode(encoded)[0]["data"] == form
    assert codec.decode(encoded) == attachments


@pytest.mark.parametrize(
    ("kind", "encoded"),
    [
        (Attachment, b'{"data": "AP8="}'),
        (Attachment, b'{"data": "test"}'),
        (RootModel[Upload], b'{"item": "a", "content": "AP8="}'),
        (RootModel[dict[str, Sequence[bytes | None]]], b'{"a": ["AP8="]}'),
        (RootModel[bytes | list[int]], b'"AP8="'),
        (RootModel[pydantic.SecretBytes], b'"AP8="'),
        (RootModel[pydantic.SerializeAsAny[Attachment]], b'{"data": "AP8="}'),
    ],
)
def test_a_model_refuses_text_that_may_be_base64_and_names_the_setting(kind: Any, encoded: bytes) -> None:
    with pytest.raises(ValueError, match='val_json_bytes="base64" or val_json_bytes="utf8"'):
        json_codec(kind).decode(encoded)


def test_a_model_that_only_writes_hex_does_not_read_it_as_text() -> None:
    class Digest(BaseModel, ser_json_bytes="hex"):
        data: bytes

    with pytest.raises(ValueError, match='val_json_bytes="hex"'):
        json_codec(Digest).decode(to_bytes(JSON.encode(Digest(data=b"\xff"))))


def test_a_model_reads_the_bytes_of_other_languages_and_of_earlier_sdks() -> None:
    assert json_codec(GoAttachment).decode(b'{"data": "+/8="}').data == b"\xfb\xff"
    assert json_codec(HexAttachment).decode(b'{"data": [0, -1]}').data == b"\x00\xff"
    assert json_codec(Attachment).decode(b'{"data": "abc", "preview": "abc+/x=="}').data == b"abc"
    assert Attachment.model_validate_json('{"data": "AP8="}').data == b"AP8="


@pytest.mark.parametrize("form", ["[256]", '["a"]', "[1.5]", "[1, 2, 3]", "7"])
def test_a_model_validates_the_bytes_in_a_list(form: str) -> None:
    with pytest.raises(ValueError, match="validation error"):
        json_codec(RootModel[Annotated[bytes, Field(max_length=2)]]).decode(form.encode())


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (Sequence[bytes], [b"test", b"\xff"]),
        (deque[bytes | None], deque([b"test", None])),
        (dict[bytes, bytes], {b"test": b"test"}),
        (list[bytes | str | int], [b"test", b"two words", "test", 1]),
        (list[bytes | list[int]], [b"two words", [1]]),
        (Tree[Attachment], [Attachment(data=b"test"), [Attachment(data=b"\xff")]]),
        (pydantic.Base64Bytes, b"AP8="),
        (Annotated[bytes, PlainSerializer(bytes.decode)], b"test"),
    ],
)
def test_bytes_come_back_from_any_place_in_a_model(kind: Any, value: Any) -> None:
    model, codec = RootModel[kind](value), json_codec(RootModel[kind])
    assert codec.decode(to_bytes(codec.encode(model))) == model


def read_bytes(form: Any) -> Any:
    if isinstance(form, str):
        return base64.b64decode(form, validate=True)
    return bytes(form) if isinstance(form, list) else form


PortableBytes = Annotated[bytes, BeforeValidator(read_bytes), PlainSerializer(list, when_used="json")]


def test_a_field_with_its_own_validator_and_serializer_keeps_its_form() -> None:
    class File(BaseModel):
        data: PortableBytes

    file, codec = File(data=b"\x00\xff"), json_codec(File)
    assert codec.decode(b'{"data":"AP8="}') == codec.decode(b'{"data":[0,255]}') == file
    assert codec.encode(File(data=b"a b")) == '{"data":[97,32,98]}'


class Link(BaseModel):
    tags: list[str] = []


@pytest.mark.parametrize("kind", [bytes | dict[str, Any], bytes | Link])
@pytest.mark.parametrize("value", [b"ping", b"\xff"])
def test_a_list_inside_another_choice_does_not_compete_with_bytes(kind: Any, value: bytes) -> None:
    codec = json_codec(RootModel[kind])
    assert codec.decode(to_bytes(codec.encode(RootModel[kind](value)))).root == value


class Stripped(BaseModel):
    data: Annotated[bytes, BeforeValidator(lambda form: form.strip())]


class Checked(BaseModel):
    first: Attachment
    second: Attachment = Attachment()

    @pydantic.model_validator(mode="before")
    @classmethod
    def has_no_list(cls, form: Any) -> Any:
        assert "[" not in repr(form)
        return form


class Initialized(BaseModel):
    data: bytes = b""
    count: int = 0

    def __init__(self, **fields: Any) -> None:
        super().__init__(**{"count": 1, **fields})


@pytest.mark.parametrize(
    "build",
    [
        RootModel[bytes | list[bytes]],
        lambda data: RootModel[pydantic.SerializeAsAny[Attachment]](Attachment(data=data)),
        lambda data: Stripped(data=data),
        lambda data: Checked(first=Attachment(data=data)),
        lambda data: Initialized(data=data),
    ],
)
def test_bytes_that_must_be_text_are_written_only_if_they_come_back(build: Any) -> None:
    model = build(b"two words")
    assert json_codec(type(model)).decode(to_bytes(JSON.encode(model))) == model

    for data in [b"ping", b"\xff"]:
        with pytest.raises(ValueError, match='val_json_bytes="base64"'):
            JSON.encode(build(data))


def test_bytes_that_would_be_read_in_another_encoding_are_not_written() -> None:
    with pytest.raises(ValueError, match='ser_json_bytes="base64"'):
        JSON.encode(RootModel[pydantic.SerializeAsAny[GoAttachment]](GoAttachment(data=b"ping")))


def test_the_validator_of_a_bytes_field_gets_no_list() -> None:
    class Note(BaseModel):
        data: Annotated[bytes, BeforeValidator(lambda form: form if isinstance(form, bytes) else str(form).encode())]

    codec = json_codec(Note)
    assert codec.encode(Note(data=b"ping")) == '{"data":"ping"}'
    assert codec.decode(b'{"data":"ping"}') == codec.decode(b'{"data":[112,105,110,103]}') == Note(data=b"ping")


@dataclass
class Credit:
    amount: int


@dataclass
class Debit:
    amount: int


@dataclass
class Refund:
    amount: int
    kind: Literal["refund"] = "refund"


@dataclass
class Charge:
    amount: int
    kind: Literal["charge"] = "charge"


class Cat(BaseModel):
    name: str = "Tom"


class Spot(NamedTuple):
    day: date
    depth: float


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (Credit | Debit, Debit(5)),
        (Credit | Debit, Credit(5)),
        (Page[Annotated[Credit, "a note"] | Debit | None], Page([Debit(5)])),
        (list[Credit] | list[Debit], [Debit(5)]),
        (Point | Spot, Spot(NOON.date(), 1.5)),
        (Animal | Cat, Cat()),
        (RootModel[Animal | Cat], RootModel[Animal | Cat](Cat())),
        (RootModel[list[Animal] | list[Cat]], RootModel[list[Animal] | list[Cat]]([Cat()])),
        (RootModel[dict[str, Credit | Debit]], RootModel[dict[str, Credit | Debit]]({"a": Debit(5)})),
    ],
)
def test_a_value_that_two_classes_fit_equally_is_neither_written_nor_read(kind: Any, value: Any) -> None:
    codec = json_codec(kind)
    with pytest.raises(ValueError, match=r"fits both .*Literal"):
        codec.encode(value)
    with pytest.raises(ValueError, match=r"fits both .*Literal"):
        codec.decode(to_bytes(JSON.encode(value)))


@pytest.mark.parametrize("is_in_model", [False, True])
@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (list[Refund | Charge | Credit], [Charge(5), Refund(5), Credit(5)]),
        (list[Dog | Animal], [Animal(), Dog()]),
        (list[Dog] | list[Animal], [Animal()]),
        (list[Dog] | list[Animal], [Dog()]),
        (Page[str | bytes], Page(["ping", b"ping"])),
    ],
)
def test_a_union_is_read_as_the_choice_that_was_written(kind: Any, value: Any, is_in_model: bool) -> None:
    if is_in_model:
        kind, value = RootModel[kind], RootModel[kind](value)
    codec = json_codec(kind)
    assert codec.decode(to_bytes(codec.encode(value))) == value


@pytest.mark.parametrize(
    ("kind", "value"),
    [
        (Page[str | UUID], Page([ID])),
        (set[UUID | str], {str(ID)}),
        (Credit | dict[str, int], {"amount": 5}),
        (RootModel[str | datetime], RootModel[str | datetime](NOON)),
    ],
)
def test_a_value_that_would_be_read_as_another_choice_is_not_written(kind: Any, value: Any) -> None:
    with pytest.raises(ValueError, match="fits both"):
        json_codec(kind).encode(value)


type NumberOrName = int | str


@pytest.mark.parametrize("is_in_model", [False, True])
@pytest.mark.parametrize(
    ("key_kind", "key"), [(int | str, 1), (str | float, 1.5), (bool | str, True), (str | None, None), (NumberOrName, 1)]
)
def test_a_key_that_would_be_read_as_text_is_not_written(key_kind: Any, key: Any, is_in_model: bool) -> None:
    kind: Any = RootModel[dict[key_kind, int]] if is_in_model else dict[key_kind, int]
    codec = json_codec(kind)
    with pytest.raises(ValueError, match="fits both"):
        codec.encode(kind({"a": 1, key: 2}))

    texts = kind({"a": 1, "1": 2, "null": 3})
    assert codec.decode(to_bytes(codec.encode(texts))) == texts


def test_text_that_may_be_base64_is_refused_where_bytes_come_before_str() -> None:
    @dataclass
    class Message:
        parts: list[bytes | str]

    message, codec = Message(["two words", b"ping"]), json_codec(Message)
    assert codec.decode(to_bytes(codec.encode(message))) == message

    with pytest.raises(ValueError, match=r"declare str \| bytes"):
        codec.encode(Message(["ping"]))
    with pytest.raises(ValueError, match=r"declare str \| bytes"):
        codec.decode(b'{"parts": ["ping"]}')


def test_a_union_does_not_restrict_other_fields_or_the_reply_none() -> None:
    class Report(BaseModel):
        at: datetime | str
        notes: Any = {"type": "union"}
        key: str = Field(exclude=True)

    assert "notes" in str(json_codec(Report).encode(Report(at="soon", notes=NOON, key="a")))
    assert encode_reply(json_codec(Refund | Charge | None), None) == b"null"


@pytest.mark.parametrize(
    ("kind", "encoded", "reason"),
    [
        (Initialized, b'{"data": "AP8="}', "val_json_bytes"),
        (Initialized, b'{"count": 9007199254740993.0}', "may have been rounded"),
        (RootModel[int], b"9007199254740993.0", "may have been rounded"),
        (Parcel, b'{"id": -1.2345678901234567e18}', "may have been rounded"),
        (RootModel[dict[int, str]], b'{"1": "a", "01": "b"}', "two keys"),
        (RootModel[frozendict[float, str]], b'{"1": "a", "1.0": "b"}', "two keys"),
        (RootModel[Counter[int]], b'{"1": 1, "01": 2}', "two keys"),
    ],
)
def test_a_model_refuses_what_pydantic_would_change(kind: Any, encoded: bytes, reason: str) -> None:
    with pytest.raises(ValueError, match=reason):
        json_codec(kind).decode(encoded)


def test_a_model_still_reads_exact_numbers_and_distinct_keys() -> None:
    class Ledger(BaseModel, strict=True):
        days: OrderedDict[date, dict[int, date]]

    days = json_codec(Ledger).decode(b'{"days": {"2026-05-01": {"1": "2026-05-01"}}}').days
    assert repr(days) == repr(OrderedDict({NOON.date(): {1: NOON.date()}}))
    assert json_codec(RootModel[list[int]]).decode(b"[2.0, 9007199254740993]").root == [2, 2**53 + 1]
    assert json_codec(RootModel[int | float]).decode(b"1e20").root == 1e20
    assert json_codec(Initialized).decode(b"{}").count == 1


def test_a_subclass_is_written_if_no_field_is_dropped_unasked() -> None:
    zoo = Zoo(star=Stray(), notes=[Dog(), Crate(Dog())], guest=Dog(), mascot=Dog(), hidden=Dog())
    written = JSON.decode(to_bytes(JSON.encode(zoo)))

    dog = {"name": "Rex", "breed": "pug"}
    assert (written["star"], written["notes"], written["guest"]) == ({"name": "Rex"}, [dog, {"animal": dog}], dog)
    assert written["mascot"] == repr(Dog())


def test_a_polymorphic_model_is_written_with_the_fields_of_its_subclass() -> None:
    class Shape(BaseModel, polymorphic_serialization=True):
        pass

    class Circle(Shape):
        radius: int = 2

    assert JSON.encode(RootModel[list[Shape]]([Circle()])) == '[{"radius":2}]'


def test_a_model_that_is_built_only_by_name_reads_its_aliases() -> None:
    class Point(BaseModel, validate_by_alias=False, validate_by_name=True):
        x: int = Field(default=0, alias="myX")

    codec = json_codec(Point)
    assert codec.decode(to_bytes(codec.encode(Point.model_validate({"x": 3})))).x == 3


def test_the_codec_works_without_pydantic() -> None:
    program = "import sys; sys.modules['pydantic'] = None; import coterie; coterie.json_codec(set[int]).encode({1})"
    subprocess.run([sys.executable, "-c", program], check=True)


async def test_a_handler_gets_a_model_and_may_return_an_entry(clients: list[Client], name: str) -> None:
    group, days = clients[0].group(name), clients[0].map(name)

    async def store(job: Job[Invoice]) -> object:
        await days.put("due", bytes([job.value.due.month]))
        return await days.get("due")

    await group.create()
    worker = group.worker()
    worker.handle("invoices", store, codec=json_codec(Invoice))
    async with running(worker):
        assert (await group.queue("invoices").typed().call(INVOICE))["value"] == [5]
