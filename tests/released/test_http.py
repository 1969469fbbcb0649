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
from support import COMMIT, PROGRAMS, RELEASED, code_blocks

PAGES = [*sorted(RELEASED.glob("docs/guides/*.md")), RELEASED / "docs/reference/api.md"]
BLOCKS = [block.replace("\\\n", "") for page in PAGES for block in code_blocks(page, "console")]
CALLS = re.findall(r"^(?:\$ )?(curl .*)", "".join(BLOCKS), re.MULTILINE)
MANUAL_ADDRESS = re.compile(r"localhost:73[012]0")
ABOUT_THE_STATE = r"\w+_unknown|stale_term|revision_mismatch|exists_differently|lock_held|not_receiving|out_of_range"
"""The manual names members and tasks that do not exist, so these rejections are right."""
UNISSUED_TOKEN = r"fence: carries \d+, which .* has not issued"
"""The manual's terms and tokens are those of another cluster."""


def confirmed(call: str) -> str:
    """Adds the confirmation that the deletion of a whole map or group needs."""
    return re.sub(
        r"(DELETE \S*/v1/(?:maps|groups)/([\w-]+))(\?|(?!\S))",
        lambda found: f"{found[1]}?confirm={found[2]}{'&' if found[3] else ''}",
        call,
    )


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


def test_recorded_calls_get_the_recorded_responses() -> None:
    file = Path(__file__).with_name("recordings") / f"{COMMIT}.txt"
    lines = file.read_text().splitlines()
    steps = {number: confirmed(line) for number, line in enumerate(lines, 1) if recording.is_step(line)}
    outputs = {number: json.loads(line) for number, line in enumerate(lines) if not recording.is_step(line)}
    with recording.start(PROGRAMS / "coterie-sidecar") as player:
        for number, (step, output) in zip(steps, player.play(steps.values()), strict=True):
            found = list(differences(outputs.get(number), output, "output"))
            assert not found, "\n".join([f"{file.name}:{number}: {step}", *found])


@pytest.mark.parametrize("call", [call for call in CALLS if not any(path in call for path in exclusions.HTTP_CALLS)])
def test_a_call_is_understood(call: str, endpoint: str) -> None:
    assert MANUAL_ADDRESS.search(call)
    command = shlex.split(MANUAL_ADDRESS.sub(endpoint, confirmed(call)))
    command += ["--silent", "--noproxy", "*", "--dump-header", "-", "--output", "-"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, errors="replace") as curl:
        try:
            assert curl.stdout is not None
            head = "".join(takewhile(str.strip, curl.stdout))
            problem = curl.stdout.read() if "coterie-code:" in head else ""
        finally:
            curl.kill()  # a stream does not end
    understood = rf"\AHTTP/\S+ 2|^coterie-code: ({ABOUT_THE_STATE})$|{UNISSUED_TOKEN}"
    assert re.search(understood, head + problem, re.MULTILINE), head + problem
