"""Changes to the released manual: a page, a text on it, and the text after the upgrade."""

REQUIRED_STEPS = [
    ("docs/guides/export-and-import.md", "$ cat settings.jsonl", "$ sed '1d;$d' settings.jsonl"),
    ("docs/guides/maps.md", "/v1/maps/settings\n", "/v1/maps/settings?confirm=settings\n"),
    (
        "docs/guides/membership.md",
        "DELETE localhost:7300/v1/groups/indexers",
        "DELETE localhost:7300/v1/groups/indexers?confirm=indexers",
    ),
    ("docs/guides/task-queues.md", "/dead/purge\n", """/dead/purge -d '{"all": true}'\n"""),
]
"""The changelog demands each of them."""

OTHER_OUTPUTS = [
    # Every queue halts its sequences, so the table has that column.
    (
        "docs/guides/command-line.md",
        "BLOCKED\norders  workers  1      0        0     0     0          1\n",
        "BLOCKED ...\norders workers 1 0 0 0 0 1 ...\n",
    ),
    # An export is of one revision.
    (
        "docs/guides/export-and-import.md",
        "coterie: this export is not a snapshot, so it may lack writes that were made while it ran\n",
        "",
    ),
    # Its first line is a mark.
    ("docs/guides/export-and-import.md", 'line 2: "colour"', 'line 3: "colour"'),
    # A page has a further field.
    ("docs/guides/maps.md", '}],"more":false,...}', '}],...,"more":false,...}'),
]
