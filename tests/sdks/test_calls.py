"""Every SDK makes every call of the API, or has a reason not to."""

import pytest

from calls import API_CALLS, calls_of
from languages import LANGUAGES

LEASED_MEMBERSHIP = dict.fromkeys(
    ["Groups.Join", "Groups.Renew"],
    "They serve callers that cannot keep a stream open. This SDK holds a membership with Groups.JoinStream.",
)

ALIASES = {
    "Tasks.SubmitInSequence": "It is the same as Tasks.Submit with `sequence`.",
    "Tasks.SetExclusiveSchedule": "It is the same as Tasks.SetSchedule with `forbid_overlap`.",
}

EXCEPTIONS: dict[str, dict[str, str]] = {
    "go": ALIASES | LEASED_MEMBERSHIP,
    "java": ALIASES | LEASED_MEMBERSHIP,
    "python": ALIASES | LEASED_MEMBERSHIP,
    "rust": ALIASES,
    "typescript": ALIASES | LEASED_MEMBERSHIP,
}
"""The calls that each SDK leaves out, each with the reason."""


@pytest.mark.parametrize("sdk", LANGUAGES)
def test_an_sdk_makes_every_call_of_the_api(sdk: str) -> None:
    missing, excepted = API_CALLS - calls_of(sdk), set(EXCEPTIONS[sdk])
    assert not missing - excepted, f"{sdk} lacks {sorted(missing - excepted)}: add each, or a reason in EXCEPTIONS"
    assert not excepted - missing, f"{sdk} needs no exception for {sorted(excepted - missing)}"
