"""The released commands and flags exist, with their short forms, environment variables and defaults.

The released flags are read from their clap declarations, which is cheaper than building three programs.
"""

import re
from collections.abc import Iterator

import pytest

import exclusions
from support import PROGRAMS, RELEASED, run

DECLARATIONS = {
    "coterie-sidecar run": ("sidecar/src/main.rs", "Source", "Run"),
    "coterie-sidecar check": ("sidecar/src/main.rs", "Source"),
    "coterie-sidecar drain": ("sidecar/src/main.rs", "Sub"),
    "coterie-operator run": ("operator/src/run.rs", "Options"),
    "coterie-operator crds": ("operator/src/main.rs", "Command"),
    "coterie": ("cli/src/main.rs", "Cli"),
    "coterie up": ("cli/src/up.rs", "Args"),
    "coterie group": ("cli/src/group.rs", "Args", "Change"),
    "coterie lead": ("cli/src/lead.rs", "Args"),
    "coterie status": ("cli/src/status.rs", "Args"),
    "coterie members": ("cli/src/status.rs", "Args"),
    "coterie partitions": ("cli/src/status.rs", "Args"),
    "coterie drain": ("cli/src/admin.rs", "Drain", "Access"),
    "coterie transfer": ("cli/src/admin.rs", "Transfer", "Access"),
    "coterie voters": ("cli/src/admin.rs", "Voters", "Access"),
    "coterie delete-partition-group": ("cli/src/admin.rs", "DeletePartitionGroup", "Access"),
}
"""For each command, the released file and the types in it that declare its flags."""


def released_flags(file: str, *types: str) -> dict[str, list[str]]:
    """Returns each flag with the texts that its help must contain."""
    source = (RELEASED / file).read_text()
    flags = {}
    for name in types:
        (body,) = re.findall(rf"(?:struct|enum) {name} \{{\n(.*?)\n\}}", source, re.DOTALL)
        for attributes, field in re.findall(r"#\[arg\((long.*)\)\]\n\s*(?:pub\S* )?(\w+):", body):
            texts = [f"-{field[0]}, "] if ", short" in attributes else []
            texts += [f"[env: {variable}=" for variable in re.findall(r'env = "(\w+)"', attributes)]
            defaults = re.findall(r'default_value(?:_t)? = "?([^",]+)', attributes)
            flags[field.replace("_", "-")] = texts + [f"[default: {default}]" for default in defaults]
    return flags


def differences(command: str) -> Iterator[str]:
    program, *subcommand = command.split()
    entries = re.split(r"\n(?= +(?:-\w, )?--\w)", run(PROGRAMS / program, *subcommand, "--help"))
    present = {match[1]: entry for entry in entries if (match := re.match(r" +(?:-\w, )?--([\w-]+)", entry))}
    released = released_flags(*DECLARATIONS[command])
    assert released
    for flag, texts in released.items():
        if flag in present:
            yield from (f"--{flag} lacks {text}" for text in texts if text not in present[flag])
        else:
            yield f"--{flag} is gone"


@pytest.mark.parametrize("command", DECLARATIONS)
def test_a_command_keeps_its_flags(command: str) -> None:
    exclusions.assert_only_excluded(differences(command), exclusions.FLAGS.get(command, {}))
