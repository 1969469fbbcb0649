"""An application whose wall clock steps."""

from __future__ import annotations

import json
import subprocess
import time
from pathlib import Path

import pytest
from fake_clock import FakeClock

from languages import LANGUAGES, SUITE, Language
from protocol import Like, until
from sdk import Client
from world import World

HOUR_MS = 3_600_000
HOLD_MS = 1_500
"""Six heartbeats."""
OUTLASTS_LEASE_MS = 6_000

GO_READS_CLOCK = "sec, nsec, mono := runtimeNow()"
GO_OFFSET = """package time

import (
	"sync/atomic"
	"syscall"
)

// Timers call Now on the runtime's own stack, where it cannot read a file.
var fakeSeconds atomic.Int64

func init() {
	file, _ := syscall.Getenv("FAKETIME_TIMESTAMP_FILE")
	go func() {
		for range Tick(10 * Millisecond) {
			text, _ := readFile(file)
			offset, _ := ParseDuration(string(text))
			fakeSeconds.Store(int64(offset / Second))
		}
	}()
}
"""


@pytest.fixture(scope="session")
def driver_command(language: Language, tmp_path_factory: pytest.TempPathFactory) -> list[str | Path]:
    """Go reads the clock without libc, so its driver gets a package `time` that follows the file of libfaketime."""
    if language is not LANGUAGES["go"]:
        return language.run

    folder = tmp_path_factory.mktemp("go")
    package = Path(subprocess.check_output(["go", "list", "-f", "{{.Dir}}", "time"], text=True).strip())
    stepping = (package / "time.go").read_text().replace(GO_READS_CLOCK, f"{GO_READS_CLOCK}; sec += fakeSeconds.Load()")
    sources = {"time.go": stepping, "fake.go": GO_OFFSET}
    for name, source in sources.items():
        (folder / name).write_text(source)

    overlay = folder / "overlay.json"
    overlay.write_text(json.dumps({"Replace": {f"{package / name}": f"{folder / name}" for name in sources}}))
    subprocess.run(["go", "build", "-overlay", overlay, "-o", folder / "driver", "."], cwd=SUITE / "go", check=True)
    return [folder / "driver"]


async def hours_ahead(client: Client) -> int:
    return round((await client.wall_clock_ms() - time.time() * 1_000) / HOUR_MS)


async def test_a_step_of_the_wall_clock_costs_no_claim_and_stops_no_write(
    world: World, driver_command: list[str | Path], here: Client, name: str, tmp_path: Path
) -> None:
    clock = FakeClock(tmp_path, hours=0)
    variables = [f"{variable}={value}" for variable, value in clock.variables.items()]
    stepping = await world.spawn(command=["env", *variables, *driver_command])

    leading, owning = stepping.group(name).lead(), stepping.group(f"{name}-shards").own_shards(1)
    work, shard = await leading.next(), await owning.next()
    guards = [await stepping.lock(name).acquire(), await stepping.semaphore(f"{name}-shared", of=1).acquire()]
    submitted = await here.group(name).queue().submit(hold_ms=HOLD_MS)
    job = await stepping.group(name).work().next()

    # A leap ahead would end claims at once, and a leap back would postpone their renewals.
    for hours, observed_ms in ((5, HOLD_MS), (-24, OUTLASTS_LEASE_MS)):
        clock.set(hours=hours)
        await until(lambda: hours_ahead(stepping), hours)
        await stepping.map(name).fenced(guards[0]["fence"]).put("timer", ttl_ms=observed_ms)
        await until(lambda: here.map(name).get("timer"), None)

        assert [await guard.is_held() for guard in guards] == [True, True]
        assert await shard.is_held()
        assert not any(callback.cancelled_position for callback in (work, shard, job))
        assert await here.group(name).get() == Like(term=work["term"])
        assert await here.lock(name).get() == Like(token=guards[0]["token"])

    await job.returns("in time")
    assert await submitted.end() == '"in time"'
