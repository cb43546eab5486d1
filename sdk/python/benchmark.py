"""Prints how many votes a second each client submits to the current context's node."""

import asyncio
import sys
import time

import quorate

COUNT = int(sys.argv[1])


def report(name: str, start: float, results: dict[str, quorate.Ballot | quorate.NodeError]) -> None:
    for result in results.values():
        if isinstance(result, quorate.NodeError):
            raise result
    print(f"{name}: {len(results) / (time.monotonic() - start):.0f} votes/s")


async def with_asyncio() -> None:
    async with quorate.AsyncClient() as client:
        start = time.monotonic()
        report("python-asyncio", start, await client.vote_many({f"a-{i}": i for i in range(COUNT)}))


with quorate.Client() as client:
    report("python", time.monotonic(), client.vote_many({f"s-{i}": i for i in range(COUNT)}))
asyncio.run(with_asyncio())
