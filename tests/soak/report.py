"""Checks and plots a finished, running or interrupted run."""

from __future__ import annotations

import sys
from argparse import ArgumentParser
from collections import Counter
from pathlib import Path

from checks import CHECKS, inserts
from journal import FILE, read
from levels import LEVEL_CHECKS, MINUTES_MIN, levels, seconds
from plots import draw

VIOLATIONS_SHOWN = 10


def report(folder: Path) -> int:
    history = read(folder)
    if not history["memory"]:
        sys.exit(f"{folder / FILE} has no samples: the run has not reached its first fault")

    minutes = seconds(history) / 60
    print(f"\n{minutes:.0f} minutes with seed {history['start'][0].seed}{'' if history['end'] else ', UNFINISHED'}")
    print(f"{len(history['effect'])} faults, {len(inserts(history))} rows of PostgreSQL")
    print("failed calls:", dict(Counter(error.code for error in history["error"])))
    warnings = Counter(warning for log in history["log"] for warning in log.warnings).most_common()
    print("warnings of the sidecars:", *(f"{count:5} {warning}" for warning, count in warnings), sep="\n  ")
    print(f"floors in each third of the last {minutes * 2 / 3:.0f} minutes:", *levels(history), sep="\n  ")

    failed = 0
    for check in CHECKS + LEVEL_CHECKS:
        name, kind = check.find.__name__.replace("_", " "), check.evidence[0]
        if check in LEVEL_CHECKS and minutes < MINUTES_MIN:
            print(f"{name:40} not judged in less than {MINUTES_MIN} minutes")
        elif violations := check(history):
            failed += 1
            print(f"{name:40} FAILED {len(violations)} times", *violations[:VIOLATIONS_SHOWN], sep="\n  ")
        else:
            print(f"{name:40} passed on {len(history[kind])} events `{kind}`")

    draw(history, folder)
    print(f"{failed} checks failed; the plots are in {folder}/soak.svg")
    return int(failed > 0)


if __name__ == "__main__":
    parser = ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path, help="a run's folder in target/soak")
    if not ((chosen := parser.parse_args().folder) / FILE).exists():
        parser.error(f"{chosen} has no {FILE}: name a run's folder in target/soak")
    sys.exit(report(chosen))
