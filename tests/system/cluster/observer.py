# SPDX-License-Identifier: LGPL-2.1-or-later
"""Receives the reports of guest.c.  Prints "BOOT STEP" for each, and a sentence for each one that is wrong."""
import asyncio
import sys

boots = 0
acknowledged = 0


async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    global boots, acknowledged
    boots += 1
    boot, first = boots, True
    async for line in reader:
        step = int(line)
        if boot != boots:
            print(f"two copies: boot {boot} still runs after boot {boots}")
        elif first and step < acknowledged:
            print(f"lost writes: the disk has step {step}, but {acknowledged} was acknowledged")
        elif not first and step != acknowledged + 1:
            print(f"step {step} follows {acknowledged}")
        acknowledged, first = step, False
        print(boot, step)
    print(f"boot {boot} closed its connection")
    writer.close()


async def main() -> None:
    server = await asyncio.start_server(serve, "203.0.113.254", 7000)
    await server.serve_forever()


# Tests read the output at any moment, so each line is one write, also with PYTHONUNBUFFERED.
sys.stdout = open(sys.stdout.fileno(), "w", buffering=1, closefd=False)
asyncio.run(main())
