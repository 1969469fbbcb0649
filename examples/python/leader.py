import asyncio
import socket

import coterie


async def work(term: coterie.Term) -> None:  # runs in one pod at a time, and is cancelled if that loses the lead
    while True:
        print(socket.gethostname(), "leads in term", term, flush=True)
        await asyncio.sleep(1)


async def main() -> None:
    async with coterie.Client.from_env() as client:
        await client.group("my-app").lead(work)


if __name__ == "__main__":
    asyncio.run(main())
