"""`capi-rollout COMMAND`, or `python -m workflows COMMAND` in a clone of the repository."""

import sys

from workflows.terminal import streams


def main() -> None:
    """A full disk, a closed pipe, a folder that is none, and Ctrl-C are not bugs: a line at most, and an exit code."""
    try:
        with streams.checked():
            _command()
    except KeyboardInterrupt:  # while it was still loading; later the command has its own word
        sys.exit(130)
    except streams.Unwritten as error:
        sys.exit(streams.PIPE_CLOSED if error.pipe_closed else f"error: {error}")
    except OSError as error:
        if error.filename is None or "--debug" in sys.argv:
            raise
        sys.exit(f"error: {error.filename}: {error.strerror}. Next: ls -ld {error.filename}")


def _command() -> None:
    """Completions are of the installed command, whoever asks for them: nobody wants ours behind every `python`."""
    # Not above: until `main` runs, Ctrl-C is a traceback.
    import typer

    from guards.cli_hints import PROGRAM
    from workflows.cli import app
    from workflows.terminal import program

    command = typer.main.get_command(app)
    for each in (command, *command.commands.values()):  # type: ignore[attr-defined]
        each.epilog = program.as_typed(each.epilog or "")
    completion = any(word.startswith(("--show-completion", "--install-completion")) for word in sys.argv[1:])
    command(prog_name=PROGRAM if completion else program.name())


if __name__ == "__main__":
    main()
