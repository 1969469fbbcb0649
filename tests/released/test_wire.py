"""The released `.proto` files, OpenAPI document and error codes are parts of the present ones."""

import json
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import exclusions
from schemas import Direction, Schema, differences
from support import PRESENT, RELEASED, table_rows

BUF_FOUND_CHANGES = 100
PEER_PROTO = "coterie/peer/v1/peer.proto"
"""Only sidecars speak it, so its messages and fields may get other names."""
GAINED_PRESENCE = re.compile(
    r'("(if_revision|ttl_ms)" on message "(PutRequest|DeleteEntryRequest|TouchRequest|AddRequest|EntryChange)"'
    r'|"(if_term|if_config_revision)" on message "(ConfigureGroup|SetMetadata|StepDown)Request"'
    r'|"member" on message "(Submit|Send)Request") '
    r'changed cardinality from "optional with implicit presence" to "optional with explicit presence"'
)
"""A 0 in these fields selected the widest write. Their encoding is the same."""


def test_nothing_in_the_public_proto_files_is_renamed_renumbered_or_removed() -> None:
    # FILE is buf's strictest category: it protects generated code as well as the binary and JSON encodings.
    config = json.dumps({"version": "v2", "breaking": {"use": ["FILE"], "ignore": [PEER_PROTO]}})
    command: list[str | Path] = ["buf", "breaking", ".", "--against", RELEASED / "proto", "--config", config]
    done = subprocess.run(command, cwd=PRESENT / "proto", capture_output=True, text=True, check=False)
    assert done.returncode in (0, BUF_FOUND_CHANGES), done.stderr
    assert [line for line in done.stdout.splitlines() if not GAINED_PRESENCE.search(line)] == []


def peer_encoding(tree: Path) -> set[str]:
    """Describes each value that a method carries, by the field numbers that lead to it."""
    command = ["buf", "build", "--output=-#format=json"]
    files = json.loads(subprocess.run(command, cwd=tree / "proto", capture_output=True, check=True).stdout)["file"]
    messages = {f".{file['package']}.{each['name']}": each for file in files for each in file.get("messageType", [])}
    (service,) = next(file["service"] for file in files if file["name"] == PEER_PROTO)

    def values(path: str, type_name: str) -> Iterator[str]:
        for field in messages.get(type_name, {}).get("field", []):
            yield f"{path}.{field['number']}: {field['label']} {field['type']}"
            yield from values(f"{path}.{field['number']}", field.get("typeName", ""))

    found = set()
    for method in service["method"]:
        for side, streams in (("inputType", "clientStreaming"), ("outputType", "serverStreaming")):
            path = f"{method['name']} {side}{' stream' * method.get(streams, False)}"
            found |= {path, *values(path, method[side])}
    return found


def test_the_peer_protocol_keeps_its_methods_and_its_encoding() -> None:
    released = peer_encoding(RELEASED)
    assert "Hello inputType.2.1: LABEL_OPTIONAL TYPE_STRING" in released
    assert released - peer_encoding(PRESENT) == set()


def operations(tree: Path) -> dict[str, Schema]:
    """Returns the OpenAPI operations by method and path, with all their parameters and without references."""
    document = json.loads((tree / "sidecar/openapi.json").read_text())

    def resolve(value: Any) -> Any:
        if isinstance(value, list):
            return [resolve(item) for item in value]
        if not isinstance(value, dict):
            return value
        target = {}
        if "$ref" in value:
            _, _, kind, name = value["$ref"].split("/")
            target = document["components"][kind][name]
        return {key: resolve(item) for key, item in {**target, **value}.items()}

    found = {}
    for path, methods in resolve(document["paths"]).items():
        shared = methods.pop("parameters", [])
        for method, operation in methods.items():
            parameters = shared + operation.get("parameters", [])
            operation["parameters"] = {
                "properties": {f"{p['in']}.{p['name']}": p.get("schema", {}) for p in parameters},
                "required": [f"{p['in']}.{p['name']}" for p in parameters if p.get("required")],
            }
            found[f"{method.upper()} {path}"] = operation
    return found


def schemas(operation: Schema) -> dict[str, tuple[Schema, Direction]]:
    """Returns the schemas of an operation's parameters, request bodies and responses."""
    found: dict[str, tuple[Schema, Direction]] = {"parameters": (operation["parameters"], "input")}
    for media, content in operation.get("requestBody", {}).get("content", {}).items():
        found[f"request {media}"] = (content.get("schema", {}), "input")
    for status, response in operation["responses"].items():
        headers = {name: header.get("schema", {}) for name, header in response.get("headers", {}).items()}
        found[f"{status} headers"] = ({"properties": headers}, "output")
        for media, content in response.get("content", {}).items():
            found[f"{status} {media}"] = (content.get("schema", {}), "output")
    return found


def requires_body(operation: Schema) -> bool:
    return bool(operation.get("requestBody", {}).get("required"))


# Corrections of the released documents. The sidecars of both trees treat these requests alike.
CORRECTIONS = (
    # A request without these fails.
    " parameters.query.attempt: is required",
    "PATCH /v1/groups/{group}: a body is required",
    "POST /v1/groups/{group}/release: a body is required",
    "PUT /v1/groups/{group}/members/{member}/candidate: a body is required",
    "PUT /v1/groups/{group}/members/{member}/metadata: a body is required",
    # The default is still true. The description says so, because openapi-typescript requires a field with a `default`.
    "POST /v1/groups/{group}/members request application/json.candidate: default changed",
)
CONFIRMATION = " parameters.query.confirm: is required"
"""Without it, the deletion of the key `..` dropped a map."""
RETENTION = "/tasks parameters.query.retention-ms: minimum narrowed"
"""What is left of a deadline that has passed meant no limit."""


def openapi_differences() -> Iterator[str]:
    present = operations(PRESENT)
    for route, operation in operations(RELEASED).items():
        if route not in present:
            yield f"{route}: is gone"
            continue
        if present[route].get("operationId") != operation.get("operationId"):
            yield f"{route}: operationId changed"
        if requires_body(present[route]) and not requires_body(operation):
            yield f"{route}: a body is required"
        present_schemas = schemas(present[route])
        for part, (schema, direction) in schemas(operation).items():
            if part in present_schemas:
                yield from differences(schema, present_schemas[part][0], f"{route} {part}", direction)
            else:
                yield f"{route} {part}: is gone"


def test_every_route_keeps_its_parameters_and_fields() -> None:
    found = [each for each in openapi_differences() if not each.endswith((*CORRECTIONS, CONFIRMATION, RETENTION))]
    exclusions.assert_only_excluded(found, exclusions.OPENAPI)


def error_codes(tree: Path) -> list[list[str]]:
    """Returns each code with its statuses and its advice. The page is generated from the sidecar's table of codes."""
    return [row for row in table_rows(tree / "docs/reference/errors.md") if row[0].startswith("[")]


def test_every_error_code_keeps_its_statuses_and_its_advice_to_retry() -> None:
    released, present = error_codes(RELEASED), error_codes(PRESENT)
    assert released
    assert [code for code in released if code not in present] == []
