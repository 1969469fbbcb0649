import asyncio

import coterie
from coterie.testing import Sidecar


def test_work_stops_and_resumes_with_the_lead(coterie_sidecar: Sidecar) -> None:
    events: asyncio.Queue[int | str] = asyncio.Queue()

    async def work(term: coterie.Term) -> None:  # stands for your code
        events.put_nowait(term)
        try:
            await asyncio.Future()
        finally:
            events.put_nowait("stopped")

    async def scenario() -> None:
        async with coterie.Client.from_env() as client, asyncio.timeout(10):
            leading = asyncio.create_task(client.group("workers").lead(work))
            first = await events.get()

            rival = coterie_sidecar.take_lead("workers")
            assert await events.get() == "stopped"

            coterie_sidecar.return_lead("workers")
            assert (first, await events.get()) == (rival - 1, rival + 1)
            leading.cancel()

    asyncio.run(scenario())
