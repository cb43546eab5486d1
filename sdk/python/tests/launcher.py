"""Runs programs in forked processes, because a new interpreter needs seconds to import the SDK.

Each line of the input is a JSON list: the name of a method of `Client` or "", and a command line.
The process gets SIGKILL as soon as the first call of that method ends. A line with the exit code
follows the program's output.
"""

import json
import os
import runpy
import signal
import sys

from quorate import Client


def kill_after(method: str) -> None:
    original = getattr(Client, method)

    def fatal(*args: object, **options: object) -> None:
        try:
            original(*args, **options)
        finally:
            os.kill(os.getpid(), signal.SIGKILL)

    setattr(Client, method, fatal)


for line in sys.stdin:
    fatal_method, *sys.argv = json.loads(line)
    if os.fork() == 0:
        if fatal_method:
            kill_after(fatal_method)
        runpy.run_path(sys.argv[0], run_name="__main__")
        sys.exit()
    print("exit", os.waitstatus_to_exitcode(os.wait()[1]), flush=True)
