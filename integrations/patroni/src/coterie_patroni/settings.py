"""The section `coterie` of Patroni's configuration."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, fields
from typing import Any, Self

from coterie import sync
from patroni.exceptions import PatroniFatalException

INHERITED_KEYS = frozenset({"namespace", "name", "scope", "loop_wait", "patronictl", "ttl", "retry_timeout"})
"""Patroni copies these from the top level into the section of its store."""

REQUEST_SECONDS_MAX = 60
"""The longest timeout that a sidecar accepts."""


@dataclass(frozen=True)
class Settings:
    """Where Patroni's keys are stored."""

    endpoint: str = ""
    map: str = "patroni"
    partition_group: str = ""

    @classmethod
    def parse(cls, section: Mapping[str, Any]) -> Self:
        """Rejects unknown keys: a node with a misspelled `map` would elect itself in the default map."""
        known = [field.name for field in fields(cls)]
        given = {key: value for key, value in section.items() if key not in INHERITED_KEYS}
        for key, value in given.items():
            if key not in known:
                raise PatroniFatalException(f"coterie.{key}: is not a setting; use one of {', '.join(known)}")
            if not isinstance(value, str):
                raise PatroniFatalException(f"coterie.{key}: is {value!r}; give a string")

        settings = cls(**given)
        try:
            settings.open_map()
        except ValueError as error:
            raise PatroniFatalException(f"coterie: {error}") from None
        return settings

    def open_map(self, timeout: float = REQUEST_SECONDS_MAX) -> sync.Map:
        """Returns the map on a new client, which connects on first use and closes when it is garbage collected."""
        timeout = min(timeout, REQUEST_SECONDS_MAX)
        client = sync.Client(self.endpoint, timeout=timeout) if self.endpoint else sync.Client.from_env(timeout=timeout)
        return client.map(self.map).in_partition_group(self.partition_group)
