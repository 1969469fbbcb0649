"""Draws a run as panels with one axis of time."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from statistics import median

from matplotlib import rc_context
from matplotlib.axes import Axes
from matplotlib.figure import Figure

from checks import inserts, is_victim
from journal import History, grouped
from levels import seconds

POINTS = 270
"""The most of one line, which keeps the file small."""
FAULT_ROWS = ["upgrade", "kill majority", "kill", "pause", "slow", "roll", "renew", "backup", "burst"]

Series = Iterable[tuple[float, float]]


@dataclass(frozen=True)
class Panel:
    axes: Axes
    start: float
    step: float

    def line(self, label: str, series: Series, summary: Callable[[list[float]], float], color: str) -> None:
        buckets = defaultdict(list)
        for time, value in sorted(series):
            if time >= self.start:
                buckets[(time - self.start) // self.step].append(value)
        minutes = [(bucket + 0.5) * self.step / 60 for bucket in buckets]
        self.axes.plot(minutes, list(map(summary, buckets.values())), label=label, color=color, linewidth=0.9)

    def finish(self, title: str, *, logarithmic: bool = False) -> None:
        self.axes.set_title(title, loc="left")
        if logarithmic:
            self.axes.set_yscale("log")
            self.axes.yaxis.set_major_formatter("{x:g}")
            self.axes.minorticks_off()
        else:
            self.axes.set_ylim(0, self.axes.get_ylim()[1] * 1.05)
        lines = {str(line.get_label()): line for line in self.axes.lines}
        self.axes.legend(
            lines.values(), lines, loc="center left", bbox_to_anchor=(1, 0.5), frameon=False, labelspacing=0.2
        )


def gaps(times: Iterable[float], end: float) -> Series:
    """An outage that lasts until the end counts too."""
    return [(earlier, later - earlier) for earlier, later in pairwise(sorted([*times, end]))]


def draw_faults(panel: Panel, history: History) -> None:
    minutes = [(fault.at - panel.start) / 60 for fault in history["fault"]]
    rows = [list(map(fault.name.startswith, FAULT_ROWS)).index(True) for fault in history["fault"]]
    panel.axes.plot(minutes, rows, ".", color="black", markersize=4, clip_on=False)
    panel.axes.set_yticks(range(len(FAULT_ROWS)), FAULT_ROWS)
    panel.axes.set_ylim(len(FAULT_ROWS), -1)
    panel.axes.set_title("Faults", loc="left")


def draw_service(leaders: Panel, latency: Panel, history: History) -> None:
    writes, end = grouped(history["write"], "tenant", "claim"), history["memory"][-1].at
    for index, tenant in enumerate(history["start"][0].tenants):
        leaders.line(f"tenant {tenant}", gaps((write.at for write in writes[tenant, "leader"]), end), max, f"C{index}")
    leaders.line("PostgreSQL", gaps((insert.acknowledged for insert in inserts(history)), end), max, "C2")
    leaders.finish("Time without a leader that writes, in seconds")

    # A victim's latency is the length of its own pause or start.
    spared = [each for each in history["increment"] if not is_victim(history, each.pod, each.at)]
    durations = [(each.sent, 1_000 * (each.at - each.sent)) for each in spared]
    latency.line("slowest", durations, max, "C1")
    latency.line("median", durations, median, "C0")
    latency.finish("Latency of an increment, without the faults' victims, in milliseconds", logarithmic=True)


def draw_usage(panels: list[Panel], history: History) -> None:
    member, *others = history["start"][0].veterans
    sidecars = {member: ("member", "black")} | {name: ("client sidecars", "C7") for name in others[::2]}
    workers = {name: (name.partition("-")[2], f"C{index}") for index, name in enumerate(others[1::2])}
    contents = [
        ("memory", sidecars, "Memory of the sidecars that keep running, in MiB"),
        ("memory", workers, "Memory of the workers that keep running, in MiB"),
        ("files", sidecars | workers, "Open files"),
        ("disk", {member: sidecars[member]}, "Disk use, in MiB"),
    ]
    for panel, (resource, processes, title) in zip(panels, contents, strict=True):
        for name, (label, color) in processes.items():
            panel.line(label, [(each.at, each.value) for each in history[resource] if each.name == name], median, color)
        panel.axes.axvspan(seconds(history) / 180, seconds(history) / 60, color="0.95", zorder=0)
        panel.finish(title)


def draw(history: History, folder: Path) -> None:
    with rc_context({"svg.fonttype": "none", "font.size": 8, "axes.spines.top": False, "axes.spines.right": False}):
        figure = Figure(figsize=(9, 10), layout="constrained")
        start, step = history["start"][0].at, seconds(history) / POINTS
        faults, leaders, latency, *usage = [Panel(axes, start, step) for axes in figure.subplots(7, sharex=True)]

        draw_faults(faults, history)
        draw_service(leaders, latency, history)
        draw_usage(usage, history)
        usage[-1].axes.set(xlim=(0, seconds(history) / 60), xlabel="Minutes. The floors are those of the shaded part.")

        figure.savefig(folder / "soak.svg", metadata={"Date": None})
        figure.savefig(folder / "soak.png")
