"""How each language's driver is built and started."""

from __future__ import annotations

import os
import sys
from dataclasses import dataclass
from pathlib import Path

SUITE = Path(__file__).parent
ROOT = SUITE.parents[1]
BIN = Path(os.environ.get("COTERIE_BIN") or ROOT / "target/debug")
BUILT = ROOT / "target/test-sdks"


@dataclass(frozen=True)
class Language:
    run: list[str | Path]
    build: list[str | Path] | None = None
    """Runs once, in the directory that has the language's name."""


LANGUAGES = {
    "go": Language(run=[BUILT / "go-driver"], build=["go", "build", "-o", BUILT / "go-driver", "."]),
    "java": Language(run=[SUITE / "java/run.sh"], build=["./build.sh"]),
    "python": Language(run=[sys.executable, SUITE / "python/driver.py"]),
    "rust": Language(run=[BIN / "coterie-sdk-driver"]),
    "typescript": Language(
        run=["node", ROOT / "target/typescript/driver/main.js"], build=[ROOT / "client/typescript/build.sh", "."]
    ),
}
