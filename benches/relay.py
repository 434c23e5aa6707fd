#!/usr/bin/env python3
"""Delays TCP connections on this machine: `relay.py MILLISECONDS FROM_PORT:TO_PORT...` holds all bytes for that time in each direction."""

import asyncio
import contextlib
import functools
import sys
import time

# The most chunks that are under way in one direction, and their size in bytes.
CHUNKS_MAX = 1024
CHUNK_BYTES = 1 << 20


async def carry(source: asyncio.StreamReader, sink: asyncio.StreamWriter, delay: float) -> None:
    """Passes on one direction of a connection, until it ends."""
    chunks: asyncio.Queue[tuple[float, bytes]] = asyncio.Queue(CHUNKS_MAX)

    async def receive() -> None:
        with contextlib.suppress(OSError):
            while chunk := await source.read(CHUNK_BYTES):
                await chunks.put((time.monotonic() + delay, chunk))
        await chunks.put((0, b""))

    receiving = asyncio.create_task(receive())
    with contextlib.suppress(OSError), contextlib.closing(sink):
        while True:
            due, chunk = await chunks.get()
            if not chunk:
                break
            await asyncio.sleep(due - time.monotonic())
            sink.write(chunk)
            await sink.drain()
    receiving.cancel()


async def relay(port: int, delay: float, source: asyncio.StreamReader, back: asyncio.StreamWriter) -> None:
    """Connects a client to a port."""
    with contextlib.suppress(OSError), contextlib.closing(back):
        answers, sink = await asyncio.open_connection("127.0.0.1", port)
        await asyncio.gather(carry(source, sink, delay), carry(answers, back, delay))


async def main(delay_ms: str, *routes: str) -> None:
    """Serves until the process is ended."""
    for route in routes:
        near, far = map(int, route.split(":"))
        await asyncio.start_server(functools.partial(relay, far, float(delay_ms) / 1000), "127.0.0.1", near)
    await asyncio.Event().wait()


if len(sys.argv) < 3:
    sys.exit(__doc__)
asyncio.run(main(*sys.argv[1:]))
