"""The calls of the API, and those that each SDK makes, as their sources name them.

A table of routes does not count, because an SDK may list a call there and never make it.
"""

from __future__ import annotations

import re
from collections.abc import Callable

from languages import ROOT

PROTO = "".join(file.read_text() for file in sorted(ROOT.glob("proto/coterie/v1/*.proto")))

API_CALLS = {
    f"{service}.{method}"
    for service, body in re.findall(r"^service (\w+) \{(.*?)^\}", PROTO, re.MULTILINE | re.DOTALL)
    for method in re.findall(r"^\s*rpc (\w+)", body, re.MULTILINE)
}


def _code(directory: str, files: str, *, without: tuple[str, ...] = ()) -> str:
    """Joins source files, without their comment lines and Rust's unit tests."""
    paths = [path for path in (ROOT / "client" / directory).glob(files) if not any(map(path.match, without))]
    joined = "\n".join(path.read_text().partition("#[cfg(test)]\nmod tests")[0] for path in paths)
    return re.sub(r"^\s*(//|/?\*|# ).*", "", joined, flags=re.MULTILINE)


def _camel_case(name: str) -> str:
    return "".join(word[:1].upper() + word[1:] for word in name.split("_"))


def _calls(pattern: str, code: str) -> set[str]:
    """The pattern's two groups are the service and the method."""
    return {f"{_camel_case(service)}.{_camel_case(method)}" for service, method in re.findall(pattern, code)}


def _go() -> set[str]:
    code = _code("go", "*.go", without=("*_test.go", "routes.go"))
    through_stubs = _calls(r"\.(\w+)\.([A-Z]\w+)", code) | _calls(r"wire\.New(\w+)Client\(\w+\)\.(\w+)", code)
    return through_stubs | _calls(r"wire\.(\w+)_(\w+)_FullMethodName", code)


def _java() -> set[str]:
    code = _code("java/client/src/main", "**/*.java")
    routes = re.findall(r'(\w+) =\s+new Route<>\("(\w+)/(\w+)"', code)
    used = set(re.findall(r"\bRoute\.(\w+)", code))
    routed = {f"{service}.{method}" for constant, service, method in routes if constant in used}
    return routed | _calls(r'super\("(\w+)/(\w+)"', code)


def _python() -> set[str]:
    code = _code("python/src", "**/*.py", without=("_methods.py", "v1/*"))
    through_helpers = {f"Tasks.{method}" for method in re.findall(r'\._\w+\("([A-Z]\w+)", ', code)}
    return through_helpers | _calls(r'"(\w+)/(\w+)"', code)


def _rust() -> set[str]:
    code = _code("rust/src", "**/*.rs", without=("traces.rs", "operations.rs"))
    direct = _calls(r"\.(\w+)_api\(\)\s*\.(\w+)\(", code)
    through_variable = _calls(r"mut api(?: =|:) [\w.:]*?(\w+)(?:_api\(|Client\b)(?s:.*?)\bapi\.(?!clone)(\w+)\(", code)
    group_writes = {f"Groups.{_camel_case(method)}" for method in re.findall(r"\|mut api, .*\bapi\.(\w+)", code)}

    # The comment of each field of `Operation` names its call.
    fields = re.findall(r"(\w+) = \d+; // Calls `([\w.]+)`", PROTO)
    built = set(re.findall(r"\bRequest::(\w+)\b(?!\(_\))", code))
    operations = {call for field, call in fields if _camel_case(field) in built}

    return direct | through_variable | group_writes | operations


def _typescript() -> set[str]:
    code = _code("typescript/src", "**/*.ts", without=("generated/*", "transport/connection.ts"))
    transport = _code("typescript/src/transport", "*.ts", without=("lanes.ts",))
    return _calls(r"\b([A-Z]\w+)\.([A-Z]\w+)", code) | _calls(r'"(\w+)/(\w+)"', transport)


_FINDERS: dict[str, Callable[[], set[str]]] = {
    "go": _go,
    "java": _java,
    "python": _python,
    "rust": _rust,
    "typescript": _typescript,
}


def calls_of(language: str) -> set[str]:
    return _FINDERS[language]() & API_CALLS
