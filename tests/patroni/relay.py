"""Forwards ports of loopback: relay.py FROM:TO... It gives etcd a process that can fail like a client sidecar.

SIGUSR1 makes the links slow, and SIGUSR2 makes them fast again.
"""

import asyncio
import signal
import sys
from contextlib import closing, suppress
from functools import partial

HOST = "127.0.0.1"
DELAY_SECONDS = 0.1
"""Of a slow link, in each direction. Data that arrives during a delay waits for up to twice as long."""

slow = asyncio.Event()


async def copy(source: asyncio.StreamReader, sink: asyncio.StreamWriter) -> None:
    with suppress(OSError), closing(sink):
        while data := await source.read(65_536):
            if slow.is_set():
                await asyncio.sleep(DELAY_SECONDS)
            sink.write(data)
            await sink.drain()


async def forward(port: int, from_client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
    with suppress(OSError), closing(to_client):
        from_server, to_server = await asyncio.open_connection(HOST, port)
        await asyncio.gather(copy(from_client, to_server), copy(from_server, to_client))


async def main() -> None:
    asyncio.get_running_loop().add_signal_handler(signal.SIGUSR1, slow.set)
    asyncio.get_running_loop().add_signal_handler(signal.SIGUSR2, slow.clear)

    routes = [map(int, route.split(":")) for route in sys.argv[1:]]
    servers = [await asyncio.start_server(partial(forward, target), HOST, port) for port, target in routes]
    await asyncio.gather(*(server.serve_forever() for server in servers))


if __name__ == "__main__":
    asyncio.run(main())
