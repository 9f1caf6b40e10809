"""The `brake` and `release` commands. The CLI imports every command at startup, so their work is imported late."""

from typing import Annotated

import typer

from workflows.live.reader import RUN_ONLY_PARAMETERS, create_reader
from workflows.terminal.console import handle_command_errors
from workflows.terminal.options import ClusterOptions, YesOption, parameter_flags

BRAKE_EXAMPLES = """\b
examples:
  capi-rollout brake
  capi-rollout brake --cluster lab --yes
"""
RELEASE_EXAMPLES = """\b
examples:
  capi-rollout release --cluster lab
  capi-rollout release --cluster lab --pool lab-storage
"""
PoolsOption = Annotated[
    list[str] | None,
    typer.Option("--pool", metavar="NAME", help="Resume only this pool. Repeatable. [default: all pools]"),
]


@handle_command_errors
@parameter_flags(without=RUN_ONLY_PARAMETERS)
def brake(which: ClusterOptions, yes: YesOption = False) -> None:
    """Pause every pool that is rolling out, and its MachineSets, using your credentials. Resume with `release`.

    For a gated pool, prefer `stop --after-machine`: a pause also blocks the successor of a machine that is gone.
    """
    from workflows.pause.brake import brake_rollout

    target = which.resolve_target()
    with which.connect() as client:
        situation = create_reader(client, target).poll()
        brake_rollout(client, situation.poll, typer.echo, yes=yes)


@handle_command_errors
@parameter_flags(without=RUN_ONLY_PARAMETERS)
def release(which: ClusterOptions, yes: YesOption = False, pool: PoolsOption = None) -> None:
    """Resume the pools that the `brake` command paused, but no others.

    Removing a machine of a gated pool still needs a permit.
    """
    from workflows.pause.release import release_pools

    target = which.resolve_target()
    with which.connect() as client:
        situation = create_reader(client, target).poll()
        release_pools(client, situation.poll, pool or (), typer.echo, yes=yes)
