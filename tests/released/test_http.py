"""The present sidecar responds to recorded HTTP calls as the release did, and understands those of its manual."""

import json
import re
import shlex
import subprocess
from collections.abc import Iterator
from itertools import takewhile
from pathlib import Path
from typing import Any

import pytest

import exclusions
import recording
from support import PROGRAMS, RELEASED, code_blocks

CALLS = re.findall(r"^curl .*", "".join(code_blocks(RELEASED / "docs/api.md", "sh")), re.MULTILINE)
MANUAL_ADDRESS = "localhost:7300"
ABOUT_THE_STATE = r"\w+_unknown|stale_term|revision_mismatch|exists_differently|lock_held|not_receiving"
"""The manual names members and tasks that do not exist, so these rejections are right."""
RECORDINGS = sorted(Path(__file__).with_name("recordings").glob("*.txt"))


def differences(recorded: Any, present: Any, path: str) -> Iterator[str]:
    """Yields what `present` lacks of `recorded`. It may have more fields."""
    if isinstance(recorded, dict) and isinstance(present, dict):
        for name, value in recorded.items():
            yield from differences(value, present.get(name, "nothing"), f"{path}.{name}")
    elif isinstance(recorded, list) and isinstance(present, list) and len(recorded) == len(present):
        for index, (item, present_item) in enumerate(zip(recorded, present, strict=True)):
            yield from differences(item, present_item, f"{path}[{index}]")
    elif (type(recorded), recorded) != (type(present), present):
        yield f"{path}: {present!r} instead of {recorded!r}"


@pytest.mark.parametrize("file", RECORDINGS, ids=lambda file: file.stem)
def test_recorded_calls_get_the_recorded_responses(file: Path) -> None:
    lines = file.read_text().splitlines()
    steps = {number: line for number, line in enumerate(lines, 1) if recording.is_step(line)}
    outputs = {number: json.loads(line) for number, line in enumerate(lines) if not recording.is_step(line)}
    with recording.start(PROGRAMS / "coterie-sidecar") as player:
        for number, (step, output) in zip(steps, player.play(steps.values()), strict=True):
            found = list(differences(outputs.get(number), output, "output"))
            assert not found, "\n".join([f"{file.name}:{number}: {step}", *found])


@pytest.mark.parametrize("call", [call for call in CALLS if not any(path in call for path in exclusions.HTTP_CALLS)])
def test_a_call_is_understood(call: str, endpoint: str) -> None:
    assert MANUAL_ADDRESS in call
    command = shlex.split(call.replace(MANUAL_ADDRESS, endpoint))
    command += ["--silent", "--noproxy", "*", "--dump-header", "-", "--output", "/dev/null"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as curl:
        try:
            assert curl.stdout is not None
            head = "".join(takewhile(str.strip, curl.stdout))
        finally:
            curl.kill()  # a stream does not end
    assert re.search(rf"\AHTTP/\S+ 2|^coterie-code: ({ABOUT_THE_STATE})$", head, re.MULTILINE), head
