"""`patroni --validate-config` for a file with a section `coterie`, which Patroni's own schema does not know."""

import sys

from patroni.__main__ import process_arguments
from patroni.exceptions import ConfigParseError, PatroniFatalException
from patroni.validator import Or, schema

from coterie_patroni.settings import Settings


def validate_section(section: object) -> None:
    if not isinstance(section, dict):
        raise ConfigParseError("coterie: is not a mapping; write `coterie: {}` for the defaults")
    try:
        Settings.parse(section)
    except PatroniFatalException as error:
        raise ConfigParseError(error.value) from None


def main() -> None:
    """Takes the arguments of `patroni`, and exits with the result."""
    sections = schema.validator
    assert isinstance(sections, dict)
    del sections[next(key for key in sections if isinstance(key, Or) and "etcd3" in key.args)]
    sections["coterie"] = validate_section

    sys.argv.insert(1, "--validate-config")
    process_arguments()
