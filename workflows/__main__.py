"""The CLI entry point, run as `capi-rollout COMMAND`, or as `python -m workflows COMMAND` in a
clone of the repository.
"""

import sys

from workflows.terminal import streams


def main() -> None:
    """Run the CLI. A full disk, closed pipe, bad path or Ctrl-C gives an exit code and at most one line, not a
    traceback.
    """
    try:
        with streams.checked():
            _command()
    except KeyboardInterrupt:  # during startup; later, each command handles Ctrl-C itself
        sys.exit(130)
    except streams.Unwritten as error:
        sys.exit(streams.PIPE_CLOSED if error.pipe_closed else f"error: {error}")
    except OSError as error:
        if error.filename is None or "--debug" in sys.argv:
            raise
        sys.exit(f"error: {error.filename}: {error.strerror}. Next: ls -ld {error.filename}")


def _command() -> None:
    """Run the Typer app. Shell completion always targets the installed command, so that it does not
    attach to `python`.
    """
    # Imported here, because Ctrl-C prints a traceback until `main` runs.
    import typer

    from guards.shared.cli_hints import PROGRAM
    from workflows.cli import app
    from workflows.terminal import program

    command = typer.main.get_command(app)
    for each in (command, *command.commands.values()):  # type: ignore[attr-defined]
        each.epilog = program.as_typed(each.epilog or "")
    completion = any(word.startswith(("--show-completion", "--install-completion")) for word in sys.argv[1:])
    command(prog_name=PROGRAM if completion else program.name())


if __name__ == "__main__":
    main()
