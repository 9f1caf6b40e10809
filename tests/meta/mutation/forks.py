"""Run code in a fork, so that a mutant leaves nothing behind."""

import json
import os
import signal
import tempfile
import traceback
from collections.abc import Iterator
from typing import Any, NamedTuple

LONGEST_WAIT = 60
"""For how many seconds a test may block. Exceeding that proves nothing, because the computer may be busy."""


class Outcome(NamedTuple):
    values: list[Any]
    looped: bool
    """Whether the fork used up the processor time that `limit_time` gave it."""


def in_fork(work: Iterator[object]) -> Outcome:
    """Exhaust a generator in a fork, and return the values that it yielded before it ended or was stopped."""
    with tempfile.TemporaryFile("w+") as file:
        pid = os.fork()
        if not pid:
            try:
                for value in work:
                    print(json.dumps(value), file=file, flush=True)
                os._exit(0)
            finally:
                traceback.print_exc(file=file)
                file.flush()
                os._exit(1)
        code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        file.seek(0)
        if code > 0:
            raise RuntimeError(f"the fork failed:\n{file.read()[-3000:]}")
        return Outcome([json.loads(line) for line in file], looped=code == -signal.SIGPROF)


def limit_time(processor_seconds: float) -> None:
    """End this fork after that much more processor time, or after LONGEST_WAIT."""
    signal.setitimer(signal.ITIMER_PROF, processor_seconds)
    signal.signal(signal.SIGALRM, signal.SIG_DFL)  # the handler of pytest-timeout would fail the test
    signal.alarm(LONGEST_WAIT)
