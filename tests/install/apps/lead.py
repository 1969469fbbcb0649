"""Joins the group $GROUP, and exits once it has led."""

import asyncio
import os

import coterie


async def work(term: coterie.Term) -> None:
    print("leads in term", term)


async def main() -> None:
    async with coterie.Client.from_env() as client, client.group(os.environ["GROUP"]).join() as member:
        await member.lead(work)


asyncio.run(main())
