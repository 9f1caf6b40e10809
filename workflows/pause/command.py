"""The `brake` and `release` commands: their options, output and exit codes.

`brake` sets Cluster API's paused annotation on pools and on their MachineSets and Machines, with its author in the
value. `release` removes only those annotations. Any other pause is called foreign, and stays.

The CLI imports every command at startup, so the modules that are slow to load are imported inside the functions.
"""

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Annotated

import typer

from guards.exits import Exit
from guards.shared.messages.text import printable
from guards.shared.naming import PAUSED_ANNOTATION
from workflows.live.reader import RUN_ONLY_PARAMETERS, create_reader
from workflows.terminal.confirm import print_and_confirm
from workflows.terminal.console import handle_command_errors, print_message
from workflows.terminal.options import ClusterOptions, YesOption, parameter_flags
from workflows.terminal.problem import CommandError
from workflows.terminal.program import with_invoked_name

if TYPE_CHECKING:
    from guards.core.model import Pool, Snapshot
    from guards.core.poll import Poll
    from guards.kube.ports import ManagementCluster
    from workflows.pause.pause import PauseAnnotation

_MAX_AUTHOR_CHARS = 200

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

    In enforce mode use `stop --after-machine` instead: a pause also blocks the successor of a machine that is gone.
    """
    from guards.core.rollout.rules.pause_commands import is_rolling, pools_not_fully_paused
    from workflows.live.gate import exempt_deployment_names
    from workflows.live.insight import cluster_command
    from workflows.pause.pause import pause_pools

    target = which.resolve_target()
    with which.connect() as client:
        situation = create_reader(client, target).poll()
        poll = situation.poll
        snapshot = poll.snapshot
        pools = pools_not_fully_paused(snapshot)

        exempt = exempt_deployment_names(poll.parameters)
        _warn_of_unpausable_pools(snapshot, exempt)
        if not pools:
            _print_nothing_to_pause(snapshot, has_exempt_pools=bool(exempt))
            return

        lines = [f"pause {pool}" for pool in pools]
        lines += [f"skip {pool}: it is not rolling out" for pool in snapshot.pools if not is_rolling(snapshot, pool)]
        lines += ongoing_work_warnings(snapshot, pools)
        print_and_confirm("\n".join(lines), yes)
        failures = pause_pools(client, snapshot, pools, typer.echo)

    if failures:
        advice = f"Machines may still be replaced. Next: {cluster_command('brake', snapshot)}"
        raise CommandError(Exit.REFUSED, "\n".join(["the rollout is only partly paused.", *failures, advice]))
    release_command = with_invoked_name(cluster_command("release", snapshot))
    typer.echo(f"Paused. No replacement is created until you run:\n  {release_command}")


@handle_command_errors
@parameter_flags(without=RUN_ONLY_PARAMETERS)
def release(which: ClusterOptions, yes: YesOption = False, pool: PoolsOption = None) -> None:
    """Resume the pools that the `brake` command paused, but no others.

    In enforce mode, removing a machine still needs a permit.
    """
    from workflows.pause.release import select_pools

    target = which.resolve_target()
    with which.connect() as client:
        situation = create_reader(client, target).poll()
        poll = situation.poll
        snapshot = poll.snapshot
        chosen_pools = select_pools(snapshot, pool or ())
        pauses_by_pool = _read_pauses_by_pool(client, snapshot)
        for chosen_pool in chosen_pools:
            for line in _foreign_pause_lines(snapshot, chosen_pool, pauses_by_pool.get(chosen_pool, [])):
                typer.echo(line)

        pools_to_release = [chosen for chosen in chosen_pools if _brake_pauses(pauses_by_pool.get(chosen, []))]
        if not pools_to_release:
            typer.echo(f"{snapshot.cluster.name}: nothing to release")
            return

        print_and_confirm(_release_prompt(poll, pools_to_release, pauses_by_pool), yes)
        for released_pool in pools_to_release:
            _release_pool(client, snapshot, pauses_by_pool[released_pool])
    _print_still_paused(snapshot, pauses_by_pool, released=pools_to_release)


def _warn_of_unpausable_pools(snapshot: "Snapshot", exempt: Iterable[str]) -> None:
    for name in exempt:
        print_message(f"warning: MachineDeployment {name} is exempt, so it is not paused")
    if snapshot.control_plane_kind_error:
        print_message(f"warning: the control plane is not paused: {snapshot.control_plane_kind_error}")


def _print_nothing_to_pause(snapshot: "Snapshot", *, has_exempt_pools: bool) -> None:
    noun = "MachineDeployment" if snapshot.control_plane_kind_error else "pool"
    every = "every other" if has_exempt_pools else "every"
    typer.echo(f"{snapshot.cluster.name}: nothing to pause; {every} {noun} is idle or already paused")


def _release_pool(client: "ManagementCluster", snapshot: "Snapshot", pauses: "list[PauseAnnotation]") -> None:
    from workflows.pause.pause import remove_pause_annotation

    for pause in _brake_pauses(pauses):
        was_released = remove_pause_annotation(client, snapshot.cluster.namespace, pause)
        outcome = "released" if was_released else "was changed by someone else; left unchanged"
        typer.echo(f"{pause} {outcome}")


def _print_still_paused(
    snapshot: "Snapshot", pauses_by_pool: "dict[Pool, list[PauseAnnotation]]", released: "list[Pool]"
) -> None:
    """Print the command that releases each pool which --pool has left out."""
    from workflows.pause.release import release_pool_command

    for pool, pauses in pauses_by_pool.items():
        if _brake_pauses(pauses) and pool not in released:
            command = with_invoked_name(release_pool_command(snapshot, pool))
            typer.echo(f"{pool} stays paused until you run:\n  {command}")


def _read_pauses_by_pool(client: "ManagementCluster", snapshot: "Snapshot") -> "dict[Pool, list[PauseAnnotation]]":
    """Read the paused annotations of each pool that is paused or has a paused Machine."""
    from workflows.pause.pause import read_pause_annotations

    by_pool = {}
    for pool in snapshot.pools:
        if pool.paused_object_names or any(machine.paused for machine in snapshot.machines_in_pool(pool)):
            by_pool[pool] = read_pause_annotations(client, snapshot, pool)
    return by_pool


def _brake_pauses(pauses: "list[PauseAnnotation]") -> "list[PauseAnnotation]":
    return [pause for pause in pauses if pause.brake_author]


def _release_prompt(poll: "Poll", released: "list[Pool]", pauses_by_pool: "dict[Pool, list[PauseAnnotation]]") -> str:
    """Return the text that the user confirms: the pools to release, and the warnings about those that then resume."""
    from workflows.pause.release import release_warnings

    lines = []
    resumed = []
    for pool in released:
        author = _brake_pauses(pauses_by_pool[pool])[-1].brake_author  # the pool's own pause is listed last
        lines.append(f"release {pool}, paused by {printable(author, _MAX_AUTHOR_CHARS)}")
        # Somebody else's pause on the pool itself stays in place.
        if all(pause.brake_author for pause in pauses_by_pool[pool] if pause.is_on_pool(pool)):
            resumed.append(pool)
    return with_invoked_name("\n".join([*lines, *release_warnings(poll, resumed)]))


def _foreign_pause_lines(snapshot: "Snapshot", pool: "Pool", pauses: "list[PauseAnnotation]") -> Iterator[str]:
    """Yield a message for each pause that stays in place because `brake` did not set it.

    This includes pauses that a user set with the commands suggested in a run's status message.
    """
    annotate = f"kubectl -n {snapshot.cluster.namespace} annotate"
    for pause in pauses:
        if not pause.brake_author:
            yield f"{pause} stays paused: `brake` did not pause it. If you annotated it yourself, run:"
            yield f"  {annotate} {pause.object_kind.resource} {pause.object_name} {PAUSED_ANNOTATION}-"

    is_pool_annotated = any(str(pause) == pool.reference for pause in pauses)
    if pool.is_paused and not is_pool_annotated:
        yield f"{pool} stays paused: it has spec.paused. Remove the field in git."


def ongoing_work_warnings(snapshot: "Snapshot", pools: "tuple[Pool, ...]") -> Iterator[str]:
    """Yield a warning for each deletion or in-place update in progress that a pause does not fully stop."""
    from guards.kube.capi.control_planes import registry
    from guards.kube.capi.control_planes.adapter import DeleteGate

    for pool in pools:
        adapter = registry.adapter_for_provider(pool.provider)
        # Such a provider deletes the Machine first, and removes its etcd member only after the drain.
        deletes_first = adapter is not None and isinstance(adapter.gate, DeleteGate)
        for machine in snapshot.machines_in_pool(pool):
            name = machine.name
            if machine.deleting_since is not None and deletes_first:
                yield f"{name} is still drained; unless it has left etcd already, its deletion waits until release"
            elif machine.deleting_since is not None:
                yield f"pausing does not stop the deletion of {name}"
            elif machine.in_place_update_message:
                yield f"the in-place update of {name} is paused too; a running installation or reboot continues"
