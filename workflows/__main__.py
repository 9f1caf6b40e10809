"""The CLI's entry point: `capi-rollout COMMAND`, or `python -m workflows COMMAND` in a clone."""

import gc
import sys

from guards.shared.speed import rare_garbage_collection
from workflows.terminal import streams


def main() -> None:
    """Run the CLI. A full disk, a closed pipe, a bad path or Ctrl-C ends it without a traceback."""
    try:
        with rare_garbage_collection(), streams.detect_write_errors():
            try:
                _run_app()
            finally:
                gc.freeze()  # the process ends, and its last collections then have nothing to search
    except KeyboardInterrupt:  # during startup; later, each command handles Ctrl-C itself
        sys.exit(130)
    except streams.OutputWriteError as error:
        sys.exit(streams.SIGPIPE_EXIT_CODE if error.is_broken_pipe else f"error: {error}")
    except OSError as error:
        if error.filename is None or "--debug" in sys.argv:
            raise
        sys.exit(f"error: {error.filename}: {error.strerror}. Next: ls -ld {error.filename}")


def _run_app() -> None:
    """Run the Typer app, with the program name in its help as the user has typed it."""
    # These imports are slow. Here, `main` catches a Ctrl-C during them, which would otherwise print a traceback.
    import typer

    from guards.shared.messages.cli_hints import PROGRAM
    from workflows.cli import app
    from workflows.terminal import program

    root = typer.main.get_command(app)
    for command in (root, *root.commands.values()):  # type: ignore[attr-defined]
        command.epilog = program.with_invoked_name(command.epilog or "")

    # Shell completion is always set up for `capi-rollout`. Under `python -m workflows` it would attach to `python`.
    is_completion_setup = any(word.startswith(("--show-completion", "--install-completion")) for word in sys.argv[1:])
    root(prog_name=PROGRAM if is_completion_setup else program.invoked_name())


if __name__ == "__main__":
    main()
