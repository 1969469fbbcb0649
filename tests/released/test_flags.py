"""The released commands and flags exist, with their short forms, environment variables and defaults.

The released flags are read from their clap declarations or their reference page, which is cheaper than building three
programs.
"""

import re
from collections.abc import Iterator

import pytest

import exclusions
from support import PROGRAMS, RELEASED, run

DECLARATIONS = {
    "coterie-sidecar run": ("sidecar/src/main.rs", "ConfigSource", "Run"),
    "coterie-sidecar check": ("sidecar/src/main.rs", "ConfigSource"),
    "coterie-sidecar drain": ("sidecar/src/main.rs", "Action"),
    "coterie-operator run": ("operator/src/options.rs", "Options"),
    "coterie-operator crds": ("operator/src/main.rs", "Command"),
}
"""For each command, the released file and the types in it that declare its flags."""


def declared_flags(file: str, *types: str) -> dict[str, list[str]]:
    """Returns each flag with the texts that its help must contain."""
    source = (RELEASED / file).read_text().replace("log_level::DEFAULT", '"info"')
    flags = {}
    for name in types:
        (body,) = re.findall(rf"(?:struct|enum) {name} \{{\n(.*?)\n\}}", source, re.DOTALL)
        for attributes, field in re.findall(r"#\[arg\((long.*)\)\]\n\s*(?:pub\S* )?(\w+):", body):
            texts = [f"-{field[0]}, "] if ", short" in attributes else []
            texts += [f"[env: {variable}=" for variable in re.findall(r'env = "(\w+)"', attributes)]
            defaults = re.findall(r'default_value(?:_t)? = "?([^",]+)', attributes)
            flags[field.replace("_", "-")] = texts + [f"[default: {default}]" for default in defaults]
    assert flags
    return flags


def documented_flags(section: str) -> dict[str, list[str]]:
    """Returns the same from a command's section of the reference."""
    flags = {}
    for short, flag, description in re.findall(r"^\| (?:`(-\w)`, )?`--([\w-]+)(.*)", section, re.MULTILINE):
        defaults = re.findall(r"Default: `([^`]+)`\. \|$", description)
        flags[flag] = ([f"{short}, "] if short else []) + [f"[default: {default}]" for default in defaults]
    return flags


FLAGS = {command: declared_flags(*declaration) for command, declaration in DECLARATIONS.items()}
SECTIONS = (RELEASED / "docs/reference/cli.md").read_text().split("\n## ")[1:]
FLAGS |= {section.partition("\n")[0]: documented_flags(section) for section in SECTIONS}
assert FLAGS["coterie"]


def differences(command: str) -> Iterator[str]:
    program, *subcommand = command.split()
    entries = re.split(r"\n(?= +(?:-\w, )?--\w)", run(PROGRAMS / program, *subcommand, "--help"))
    present = {match[1]: entry for entry in entries if (match := re.match(r" +(?:-\w, )?--([\w-]+)", entry))}
    for flag, texts in FLAGS[command].items():
        if flag in present:
            yield from (f"--{flag} lacks {text}" for text in texts if text not in present[flag])
        else:
            yield f"--{flag} is gone"


@pytest.mark.parametrize("command", FLAGS)
def test_a_command_keeps_its_flags(command: str) -> None:
    exclusions.assert_only_excluded(differences(command), exclusions.FLAGS.get(command, {}))
