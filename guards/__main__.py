"""Entry point of a step's pod: `python -m guards VERB [PARAMETERS.json] [--flag …]`.

The step runs in its own thread while the main thread waits for it or for a signal. A signal therefore ends the process
even during a hanging request, an uninterruptible DNS lookup or while a lock is held. No exception is raised inside the
step, and none of its `except` or `finally` blocks run afterwards.
"""

# Avoid slow imports here: until `main` installs its handlers, a signal kills the process without a status message.
import gc
import os
import signal
import sys
import threading
from queue import SimpleQueue
from types import FrameType
from typing import TYPE_CHECKING, NoReturn

if TYPE_CHECKING:
    from guards.output.journal import Journal

NODE_NAME = "CAPI_ROLLOUT_NODE_NAME"
STOP_SIGNALS = (signal.SIGTERM, signal.SIGINT)
SHUTDOWN_TIMEOUT = 3.0
"""Timeout in seconds for printing the status message, revoking permits and recording a stop after a signal.

Stdout may be a pipe without a reader, and the API server may not answer.
"""


class Interrupted(BaseException):
    """Raised on SIGTERM (eviction, node drain, Workflow stop) or SIGINT. The argument is the signal number."""


def main(argv: list[str] | None = None) -> int:
    """Run the step and return its exit code. The log goes to stdout, and a bug's traceback to stderr."""
    stop = threading.Event()
    outcome_queue: SimpleQueue[int | BaseException] = SimpleQueue()
    journal = None
    if argv is None:
        argv = sys.argv[1:]
    try:
        _on_signal(_interrupt)
        journal = _journal()
        thread_args = (argv, journal, stop, outcome_queue)
        threading.Thread(target=_run_in_thread, args=thread_args, name="step", daemon=True).start()
        result = outcome_queue.get()
        _on_signal(_ignore_signal)
    except Interrupted as interrupted:
        stop.set()
        if journal is None:  # the signal arrived before the journal was created
            journal = _journal()
        code = _begin_shutdown(journal, number=interrupted.args[0])
        from guards.start import clean_up_after_signal

        clean_up_after_signal(argv)
        return code
    if isinstance(result, BaseException):
        raise result
    return result


def _run_in_thread(
    argv: list[str], journal: Journal, stop: threading.Event, outcome_queue: SimpleQueue[int | BaseException]
) -> None:
    try:
        outcome_queue.put(_run(argv, journal, stop))
    except BaseException as error:  # re-raised in the main thread: a bug, or the SystemExit of --help
        outcome_queue.put(error)


def _run(argv: list[str], journal: Journal, stop: threading.Event) -> int:
    gc.disable()  # imports create no garbage, and repeated collections slow the start
    from guards.start import start

    gc.freeze()  # later collections skip the objects that the imports have created
    gc.enable()
    return start(argv, journal, stop)


def _begin_shutdown(journal: Journal, number: int) -> int:
    """Start the shutdown timer, report the signal as the step's result, and return the exit code.

    If the step has already reported a result, that one stands.
    """
    from guards.core.verdict import Result
    from guards.exits import Exit
    from guards.kube.api.clock import ServerClock

    code = Exit.CTRL_C if number == signal.SIGINT else Exit.INTERRUPTED
    sentence = f"interrupted by {signal.Signals(number).name}; it is safe to retry"
    forced_exit = threading.Timer(SHUTDOWN_TIMEOUT, os._exit, (int(code),))
    forced_exit.daemon = True
    forced_exit.start()
    return int(journal.finish(ServerClock().now(), Result(code, sentence)).exit)


def _journal() -> Journal:
    from guards.output.journal import Journal

    # Only the WorkflowTemplate sets this variable, so it identifies a workflow pod.
    return Journal.for_pod(os.environ) if NODE_NAME in os.environ else Journal()


def _on_signal(handler: signal._HANDLER) -> None:
    for number in STOP_SIGNALS:
        signal.signal(number, handler)


def _interrupt(number: int, _frame: FrameType | None) -> NoReturn:
    _on_signal(_ignore_signal)  # a second signal must not interrupt the final status message
    raise Interrupted(number)


def _ignore_signal(_number: int, _frame: FrameType | None) -> None:
    pass


if __name__ == "__main__":
    exit_code = main()
    sys.stdout.flush()
    # Not sys.exit: interpreter shutdown waits for locks, and an interrupted step may hold one forever.
    os._exit(exit_code)
