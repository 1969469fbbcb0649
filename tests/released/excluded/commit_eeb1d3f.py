"""What the tests leave out of commit eeb1d3f, each with the reason."""

ABOUT_THE_TREE = "It checks the released tree, and calls no sidecar."

GO_TESTS = {"TestTheWireCodeMatchesTheProto": ABOUT_THE_TREE}

PYTHON_TESTS = {
    "test_package.py::test_the_wire_code_matches_the_proto": ABOUT_THE_TREE,
    "test_package.py::test_the_code_passes_mypy": ABOUT_THE_TREE,
    "test_package.py::test_the_code_passes_ruff": ABOUT_THE_TREE,
}

PYTHON_TESTS_WITH_THE_PRESENT_SDK = {
    "test_package.py": "It imports a private module. Its README examples run in a test of their own.",
}

HTTP_CALLS = {
    **dict.fromkeys(["$CLIENT", "@order.json"], "It needs an earlier command of its page."),
    '"wait_ms": 60000': "It waits for a release with a token that only the page's own run has.",
}

FLAGS = {
    "coterie report": {"--file lacks [default: coterie-report-CLUSTER-TIME.tar.gz]": "The help says it in a sentence."},
}
