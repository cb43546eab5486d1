"""Prints the synchronous client, which is the asyncio client without `async` and `await`."""

from pathlib import Path

REPLACEMENTS = {
    "async ": "",
    "await ": "",
    "import asyncio\n": "",
    "AsyncGenerator, Awaitable, Callable": "Callable, Generator",
    "AsyncGenerator[BoardEvent]": "Generator[BoardEvent]",
    "Awaitable[T]": "T",
    "AsyncClient": "Client",
    "__aenter__": "__enter__",
    "__aexit__": "__exit__",
    "grpc.aio.": "grpc.",
    "close(None)": "close()",
    "asyncio.sleep": "time.sleep",
    "asyncio.to_thread(sign_vote, ": "sign_vote(",
}

_, _, code = (Path(__file__).parent / "src/quorate/_async_client.py").read_text().partition("\n")
for old, new in REPLACEMENTS.items():
    code = code.replace(old, new)
print('"""The synchronous client. `make sdk-generate` writes this file from `_async_client.py`."""')
print(code, end="")
