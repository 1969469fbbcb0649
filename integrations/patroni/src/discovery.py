"""Installed as `patroni.dcs.coterie`, which Patroni imports if its configuration has a section `coterie`."""

import logging

try:
    from coterie_patroni.store import Coterie
except ImportError as error:
    # Patroni hides the cause, and reports that no store is configured.
    logging.getLogger(__name__).error("coterie: %s; install Coterie's Python SDK beside Patroni", error)
    raise

__all__ = ["Coterie"]
