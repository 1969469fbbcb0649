"""The released manual holds for this tree, once its reader has taken the steps of the changelog."""

from pathlib import Path

import pytest

from support import CARGO, PRESENT, RELEASED, run
from upgrade_steps import OTHER_OUTPUTS, REQUIRED_STEPS


@pytest.fixture(scope="module", autouse=True)
def upgraded_manual() -> None:
    for page, released, upgraded in REQUIRED_STEPS + OTHER_OUTPUTS:
        text = (RELEASED / page).read_text()
        assert released in text, f"{page} does not show `{released}`"
        (RELEASED / page).write_text(text.replace(released, upgraded))


def run_manual(test: str, sdks: Path) -> None:
    env = {"COTERIE_MANUAL": str(RELEASED), "COTERIE_MANUAL_SDKS": str(sdks)}
    assert "test result: ok. 0 passed" not in run(CARGO, "test", "--workspace", f"--test={test}", env=env)


def test_its_commands_and_its_rust_snippets_work() -> None:
    run_manual("pages", PRESENT)


@pytest.mark.long
@pytest.mark.parametrize("language", ["go", "java", "python", "typescript", "mixed"])
@pytest.mark.parametrize("sdks", [RELEASED, PRESENT], ids=["released", "present"])
def test_its_snippets_work_with_the_sdks(sdks: Path, language: str) -> None:
    run_manual(language, sdks)
