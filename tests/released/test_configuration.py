"""The present `coterie-sidecar check` accepts the released configuration files, and every released key."""

import re
from pathlib import Path
from typing import Any

import pytest
import yaml

from support import PROGRAMS, RELEASED, code_blocks, run, table_rows

PAGE = RELEASED / "docs/reference/configuration.md"
TESTS = (RELEASED / "tests/conformance/tests/cluster/config.rs").read_text()
PARTS = dict(re.findall(r'const (\w+): &str = "\\\n(.*?)";', TESTS, re.DOTALL))
MEMBERS, MANAGEMENT, RAFT_DATA = PARTS["MEMBERS"], PARTS["MANAGEMENT"], PARTS["RAFT_DATA"]

FILES = {
    **{f"example {number}": text for number, text in enumerate(code_blocks(PAGE, "yaml"), 1)},
    "members alone": MEMBERS,
    "no management group": MEMBERS + RAFT_DATA,
    "both groups": MEMBERS + MANAGEMENT + RAFT_DATA,
}

EXAMPLES = {row[0]: row[4] for row in table_rows(PAGE) if len(row) == 5 and row[0] not in ("key", "---")}
KEYS = [key for key in EXAMPLES if key not in ("value", "normal", "fast", "slow")]  # without the table of timings


def check(text: str, folder: Path) -> None:
    file = folder / "coterie.yaml"
    file.write_text(text)
    run(PROGRAMS / "coterie-sidecar", "check", "--config", file, env={"COTERIE_HOME": str(folder)})


@pytest.mark.parametrize("name", FILES)
def test_a_file_is_accepted(name: str, tmp_path: Path) -> None:
    check(FILES[name], tmp_path)


def prerequisites(key: str) -> dict[str, str]:  # noqa: PLR0911
    """Returns the settings without which the example of `key` is invalid."""
    table, _, name = key.rpartition(".")
    if table == "cluster.members.<name>":
        # The example address is that of member-1.
        moved = {"cluster.members.member-1.address": "localhost:5000"}
        return {**moved, f"{table}.type": "persistent", f"{table}.address": "localhost:5004"}
    if name in ("backups", "min-in-sync", "replication"):
        return {f"{table}.type": "primary-backup"}
    if table.startswith("security") and name != "plaintext":
        return {k: EXAMPLES[k] for k in KEYS if k.rpartition(".")[0] == table and k != "security.plaintext"}
    if key.startswith(rules := "partition-groups.<name>.clients"):
        return {k: EXAMPLES[k] for k in ("security.ca", "security.certificate", "security.key", rules)}
    if key == "profile-partitions":
        return {"profiles": EXAMPLES["profiles"]}
    if key == "peer.bind":
        return {"security.plaintext": "true"}
    if table.startswith("application"):
        probe = key if table == "application.probe" else "application.probe.http"
        return {k: EXAMPLES[k] for k in ("application.group", probe)}
    return {}


@pytest.mark.parametrize("key", KEYS)
def test_a_key_is_accepted_with_its_example(key: str, tmp_path: Path) -> None:
    config: dict[str, Any] = yaml.safe_load(MEMBERS if key.startswith("profile") else FILES["both groups"])
    for path, value in {**prerequisites(key), key: EXAMPLES[key]}.items():
        *tables, name = path.replace("members.<name>", "members.member-4").replace("<name>", "data").split(".")
        table = config
        for part in tables:
            table = table[part.removesuffix("[]")][0] if part.endswith("[]") else table.setdefault(part, {})
        table[name] = yaml.safe_load(value)
    check(yaml.safe_dump(config), tmp_path)
