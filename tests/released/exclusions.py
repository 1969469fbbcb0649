"""What the released commit has and the tests leave out. Its file in `excluded` gives the reasons.

A corrected wrong result and a reworded message are no breaks.
"""

from collections.abc import Iterable, Mapping
from importlib import import_module

from support import COMMIT

TABLES = vars(import_module(f"excluded.commit_{COMMIT}"))

GO_TESTS: dict[str, str] = TABLES.get("GO_TESTS", {})
PYTHON_TESTS: dict[str, str] = TABLES.get("PYTHON_TESTS", {})
PYTHON_TESTS_WITH_THE_PRESENT_SDK: dict[str, str] = TABLES.get("PYTHON_TESTS_WITH_THE_PRESENT_SDK", {})
HTTP_CALLS: dict[str, str] = TABLES.get("HTTP_CALLS", {})
OPENAPI: dict[str, str] = TABLES.get("OPENAPI", {})
FLAGS: dict[str, dict[str, str]] = TABLES.get("FLAGS", {})
CRDS: dict[str, str] = TABLES.get("CRDS", {})


def assert_only_excluded(found: Iterable[str], excluded: Mapping[str, str]) -> None:
    """Fails unless the differences that a test found are exactly the excluded ones."""
    __tracebackhide__ = True
    differences = set(found)
    wrong = sorted(differences - excluded.keys())
    wrong += [f"excluded, but not found: {entry}" for entry in excluded if entry not in differences]
    if wrong:
        raise AssertionError("\n".join(["", *wrong]))
