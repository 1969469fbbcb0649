"""What the previous release has and the tests leave out, each with the reason.

A corrected wrong result and a reworded message are no breaks.
"""

from collections.abc import Iterable, Mapping

ABOUT_THE_TREE = "It checks the released tree, and calls no sidecar."

GO_TESTS = {"TestTheWireCodeMatchesTheProto": ABOUT_THE_TREE}

LARGE_TOKENS = {
    "test_testing.py::test_a_taken_lock_is_lost_and_returns_with_a_higher_token": "It demands tokens above 2^53.",
}

PYTHON_TESTS = {
    **LARGE_TOKENS,
    "test_queues.py::test_dead_letters_are_listed_redriven_and_purged": (
        "It purges all dead letters with a call that names no task, which a bug can send too."
    ),
    "test_package.py::test_the_wire_code_matches_the_proto": ABOUT_THE_TREE,
    "test_package.py::test_the_code_passes_mypy": ABOUT_THE_TREE,
    "test_package.py::test_the_code_passes_ruff": ABOUT_THE_TREE,
}

PYTHON_TESTS_WITH_THE_PRESENT_SDK = {
    **LARGE_TOKENS,
    "test_mock_sidecar.py": "Its mock is a sidecar of the previous release, which the present SDK refuses.",
    "test_package.py": "It imports a private module. Its README examples run in a test of their own.",
}

HTTP_CALLS = {
    "/dead/purge": "It names no task. Purging all dead letters needs `all`.",
    **dict.fromkeys(["$CLIENT", "@order.json"], "It needs an earlier command of its page."),
    '"wait_ms": 60000': "It waits for a release with a token that only the page's own run has.",
}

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
