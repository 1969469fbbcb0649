"""What the previous release has and the tests leave out, each with the reason.

A corrected wrong result and a reworded message are no breaks.
"""

from collections.abc import Iterable, Mapping

FLAGS = {
    "coterie report": {"--file lacks [default: coterie-report-CLUSTER-TIME.tar.gz]": "The help says it in a sentence."},
}

OPENAPI: dict[str, str] = {}

CRDS = {
    "PartitionGroup.spec.primaryBackup.minInSync: default changed": (
        "A new group with three replicas needs two copies of a write. An existing group keeps its number."
    ),
    **dict.fromkeys(
        [
            "PartitionGroup.spec: new rule !has(self.primaryBackup) || !has(self.primaryBackup.minInSync) || "
            "self.primaryBackup.minInSync <= self.replicas",
            "PartitionGroup.spec: new rule !has(self.primaryBackup) || !has(self.primaryBackup.minInSync) || "
            "!has(oldSelf.primaryBackup) || !has(oldSelf.primaryBackup.minInSync) || "
            "self.primaryBackup.minInSync == oldSelf.primaryBackup.minInSync",
        ],
        "It is a released rule that also accepts a missing field.",
    ),
}
NEW_RULES = (
    # A step such as `*/90` was due hourly. The API server lets a stored object keep it.
    "Cluster.spec.maintenanceWindows[].schedule: new rule !self.matches(",
    "ScheduledBackup.spec.schedule: new rule !self.matches(",
    # No release has this field.
    "Backup.spec: new rule !has(self.unencrypted) ||",
)
"""How the rules start that are new for every release with their field."""
UNKNOWN_FIELDS_RULE = ": new rule size(dyn(self)) == "
"""It refuses only unknown fields, which were dropped."""


def assert_only_excluded(found: Iterable[str], excluded: Mapping[str, str]) -> None:
    """Fails unless the differences that a test found are exactly the excluded ones."""
    __tracebackhide__ = True
    differences = set(found)
    wrong = sorted(differences - excluded.keys())
    wrong += [f"excluded, but not found: {entry}" for entry in excluded if entry not in differences]
    if wrong:
        raise AssertionError("\n".join(["", *wrong]))
