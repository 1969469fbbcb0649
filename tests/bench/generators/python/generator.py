"""Puts the benchmark's load on Coterie through its Python SDK, with asyncio in one process.

It opens one connection for each endpoint among its arguments, prints "ready", warms up, measures, and prints the
latency of each measured operation in nanoseconds, one on a line. The first failed operation ends it with status 1.
"""

import argparse
import asyncio
import contextlib
import itertools
import random
import time

import coterie

# The load of tests/bench/src/load.rs.
KEYS = [(number, f"key-{number:05}") for number in range(10_000)]
MAPS = 12
VALUES = 64
VALUE_BYTES = 256


class Connection:
    def __init__(self, client: coterie.Client, values: list[bytes], chance: random.Random) -> None:
        self.maps = [client.map(f"map-{number}") for number in range(MAPS)]
        # Drawing a number takes Python a twentieth of an operation's time, so the choices are made beforehand.
        self.keys = itertools.cycle(chance.choices(KEYS, k=len(KEYS)))
        self.values = itertools.cycle(chance.sample(values, len(values)))

    async def write(self) -> None:
        number, key = next(self.keys)
        await self.maps[number % MAPS].put(key, next(self.values))

    async def read(self) -> None:
        number, key = next(self.keys)
        if await self.maps[number % MAPS].get(key) is None:
            raise LookupError(f"there is no key {key}")


async def measure(options: argparse.Namespace, clients: list[coterie.Client]) -> list[int]:
    chance = random.Random(options.seed)
    values = [chance.randbytes(VALUE_BYTES) for _ in range(VALUES)]
    connections = [Connection(client, values, chance) for client in clients]
    operate = Connection.write if options.operation == "write" else Connection.read

    # A client connects on first use.
    for connection in connections:
        await operate(connection)
    print("ready", flush=True)

    begin = time.monotonic_ns() + int(options.warm_up * 1e9)
    end = begin + int(options.seconds * 1e9)
    latencies = []

    async def run_slot(connection: Connection) -> None:
        started = time.monotonic_ns()
        while started < end:
            await operate(connection)
            now = time.monotonic_ns()
            if begin <= now < end:
                latencies.append(now - started)
            started = now

    async with asyncio.TaskGroup() as slots:
        for number in range(options.in_flight):
            slots.create_task(run_slot(connections[number % len(connections)]))
    return latencies


async def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--operation", choices=["write", "read_linearizable"], default="write")
    parser.add_argument("--in-flight", type=int, default=64)
    parser.add_argument("--warm-up", type=float, default=1)
    parser.add_argument("--seconds", type=float, default=1)
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("endpoints", nargs="+")
    options = parser.parse_args()

    async with contextlib.AsyncExitStack() as stack:
        clients = [await stack.enter_async_context(coterie.Client(endpoint)) for endpoint in options.endpoints]
        latencies = await measure(options, clients)
    print("".join(f"{latency}\n" for latency in latencies), end="")


if __name__ == "__main__":
    asyncio.run(main())
