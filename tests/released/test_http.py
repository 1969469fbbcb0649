"""The present sidecar understands the HTTP calls of the released manual.

The calls name members and tasks that do not exist, so a rejection is right as long as it is about the state.
`sidecar/tests/http_recording.rs` compares whole responses.
"""

import re
import shlex
import subprocess
from itertools import takewhile

import pytest

import exclusions
from support import RELEASED, code_blocks

CALLS = re.findall(r"^curl .*", "".join(code_blocks(RELEASED / "docs/api.md", "sh")), re.MULTILINE)
MANUAL_ADDRESS = "localhost:7300"
ABOUT_THE_STATE = r"\w+_unknown|stale_term|revision_mismatch|exists_differently|lock_held|not_receiving"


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
