"""Runs the soak test, and reports on it. docs/design/soak.md has the method."""

from __future__ import annotations

import signal
import sys
import time
from argparse import ArgumentParser, Namespace
from collections.abc import Callable
from contextlib import ExitStack, closing
from pathlib import Path
from random import Random, randrange
from tempfile import TemporaryDirectory

import protocol
from authority import Authority
from journal import Journal
from languages import ROOT
from nemesis import Nemesis
from pod import reserved_port
from programs import build_drivers, copy_programs
from report import report
from sampler import sampling
from sidecars import MEMBERS, TENANTS, Site
from testbed import Testbed

CALL_SECONDS_MAX = 120
"""A call that takes longer hangs. A wait for a lock or a reply has to outlast the longest fault."""


def run_fault(bed: Testbed, fault: Callable[[], str], began: float) -> None:
    """Records what fails, and returns all the same, because the later faults can still find something."""
    name, start, record = fault.__name__.replace("_", " "), time.monotonic(), bed.site.journal.record
    state = f"state-{start - began:.0f}s"
    record("fault", name=name)
    try:
        proof, failure = fault(), ""
    except Exception as error:
        proof, failure = "", repr(error)
        bed.save_state(f"{state}-fault")
    record("effect", name=name, proof=proof, failure=failure)

    healed = end = time.monotonic()
    try:
        bed.heal()
        stalled = bed.wait_for_progress()
        bed.record_rows()
        end = time.monotonic()
        bed.inserter.wait_for_insert()
    except Exception as error:
        stalled = [repr(error)]
    record("recovery", name=name, start=start, end=end, stalled=stalled)
    if stalled:
        bed.save_state(f"{state}-recovery")

    outcome = f"STALLED: {stalled}" if stalled else f"all worked after {time.monotonic() - healed:.0f} s"
    print(f"{(start - began) / 60:5.1f} min  {name}: {proof or 'FAILED: ' + failure}; {outcome}", flush=True)


def run_faults(bed: Testbed, seed: int, minutes: float) -> None:
    began = time.monotonic()
    for completed_rounds, faults in enumerate(Nemesis(bed, seed).schedule()):
        for fault in faults:
            if completed_rounds and time.monotonic() - began > minutes * 60:
                return
            run_fault(bed, fault, began)


def run(options: Namespace, folder: Path) -> None:
    with ExitStack() as stack:
        home = Path(stack.enter_context(TemporaryDirectory(dir=folder)))
        copy_programs(home, options.sidecar, options.released)
        relay_ports = {name: stack.enter_context(reserved_port()) for name in MEMBERS}
        site = Site(stack, Journal(folder), Authority(), folder / "logs", home, relay_ports)

        bed = Testbed(site, Random(options.seed))
        stalled = bed.wait_for_progress()
        assert not stalled, f"no progress before the first fault: {stalled}; see {site.logs}"
        site.journal.record("start", seed=options.seed, unix=time.time(), veterans=bed.veterans(), tenants=TENANTS)

        # The history ends before the processes do, because the workers would record their end as losses.
        with closing(site.journal), sampling(bed):
            run_faults(bed, options.seed, options.minutes)
            bed.heal()
            bed.save_state("state-end")
            site.journal.record("end")


def main() -> int:
    parser = ArgumentParser(description=__doc__)
    parser.add_argument("--minutes", type=float, default=90, help="default: 90; every run has each kind of fault")
    parser.add_argument("--seed", type=int, default=randrange(1 << 32), help="chooses the faults; default: a new one")
    parser.add_argument("--sidecar", type=Path, default=ROOT / "target/release/coterie-sidecar", help="what is tested")
    parser.add_argument("--released", type=Path, required=True, help="the sidecar from which the run upgrades")
    parser.add_argument("--build-drivers", action="store_true", help="first builds those of Go, Java and TypeScript")
    options = parser.parse_args()
    if options.build_drivers:
        build_drivers()

    folder = ROOT / "target/soak" / time.strftime("%Y%m%d-%H%M%S")
    (folder / "logs").mkdir(parents=True)
    print(f"seed {options.seed}, in {folder}", flush=True)
    protocol.PATIENCE = CALL_SECONDS_MAX
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    if signal.getsignal(signal.SIGHUP) != signal.SIG_IGN:
        signal.signal(signal.SIGHUP, signal.default_int_handler)

    try:
        run(options, folder)
    except KeyboardInterrupt:
        print(f"interrupted; to check the run so far: tests/python.sh soak python -m report {folder}")
        return 130
    return report(folder)


if __name__ == "__main__":
    sys.exit(main())
