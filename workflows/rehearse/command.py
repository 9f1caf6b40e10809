"""The `capi-rollout rehearse` command: it simulates a rollout, prints the result and sets the exit code."""

from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer
from typer.core import TyperCommand

from guards.exits import Exit
from guards.parameters import OF_A_REPAIR
from workflows.terminal.console import Output, Problem, emit, reported, say, warn
from workflows.terminal.no_effect import as_flags, no_effect
from workflows.terminal.options import Which, checked, parameter_flags

if TYPE_CHECKING:
    from workflows.rehearse.blueprint import Blueprint
    from workflows.rehearse.play import Play
    from workflows.rehearse.source import Source

EXAMPLES = """\b
examples:
  capi-rollout rehearse                    list the scenarios
  capi-rollout rehearse healthy            a timeline of each machine
  capi-rollout rehearse healthy --log      the log of the run
  capi-rollout rehearse healthy --enforce  the same in enforce mode
  capi-rollout rehearse healthy --compare  both modes side by side
  capi-rollout rehearse R-own-node         see a rule in action
  capi-rollout rehearse late-nodes --handover-grace 0s

\b
your own cluster:
  capi-rollout rehearse --site rollout.yaml --cluster homelab
  capi-rollout rehearse --from-cluster --save homelab.yaml
  capi-rollout rehearse --snapshot homelab.yaml --fault second-failure@workers
  capi-rollout rehearse --snapshot homelab.yaml --only gpu --workers-timeout 2h"""

NOT_SIMULATED = (
    "Checks, preconditions, readinessGates and minReadySeconds are not simulated, so this log reports them as missing "
    "even if you have configured them. Hooks do not run."
)
STUCK = "remediation faults (a machine is stuck; the run may reboot it, then delete it)"


class WithFaults(TyperCommand):
    """A Typer command whose help text lists the faults that can be simulated.

    The simulator is imported only when that help is shown.
    """

    def format_epilog(self, ctx: Any, formatter: Any) -> None:
        from guards.simulator.catalogue import FAULTS

        heads = {False: "faults: --fault NAME or NAME@POOL (also @workers, @control-plane)", True: STUCK}
        for remediates, head in heads.items():
            with formatter.section(head):
                found = (fault for fault in FAULTS.values() if fault.remediates is remediates)
                formatter.write_dl([(fault.name, fault.label) for fault in found])
        super().format_epilog(ctx, formatter)


def _playable() -> list[str]:
    from guards.simulator.catalogue import FAULTS
    from guards.simulator.scenarios import SCENARIOS

    return list(dict.fromkeys((*SCENARIOS, *FAULTS)))


def _faults() -> list[str]:
    from guards.simulator.catalogue import FAULTS

    return list(FAULTS)


@reported
@parameter_flags(without=("tcpGeneration", *OF_A_REPAIR))
def rehearse(  # noqa: PLR0913 - a parameter is a flag
    which: Which,
    scenario: Annotated[
        str | None,
        typer.Argument(
            metavar="SCENARIO",
            help="What to simulate on the example cluster: a scenario, a fault or its rule. Omit it to list them.",
            autocompletion=_playable,
        ),
    ] = None,
    from_cluster: Annotated[
        bool, typer.Option("--from-cluster", help="Read pools, timings and parameters from the management cluster.")
    ] = False,
    snapshot: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Simulate the cluster in a snapshot written by --save.")
    ] = None,
    save: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Save a snapshot of the cluster, without secrets.")
    ] = None,
    fault: Annotated[
        list[str] | None,
        typer.Option(metavar="NAME[@POOL]", help="Inject a fault. Repeatable.", autocompletion=_faults),
    ] = None,
    only: Annotated[str | None, typer.Option(metavar="POOL", help="Simulate a change to this pool only.")] = None,
    enforce: Annotated[
        bool | None,
        typer.Option(
            "--enforce/--no-enforce", help="Simulate enforce mode. Default: your cluster's mode; off for a SCENARIO."
        ),
    ] = None,
    compare: Annotated[
        bool, typer.Option("--compare", help="Show both modes side by side. Exits with the code of the enforced run.")
    ] = False,
    seed: Annotated[int, typer.Option(help="Random seed for simulated durations.")] = 0,
    api: Annotated[str, typer.Option(metavar="v1beta2|v1beta1", help="Cluster API version to simulate.")] = "v1beta2",
    log: Annotated[bool, typer.Option("--log", help="Print the full log of the run.")] = False,
    output: Annotated[Output, typer.Option("-o", "--output", help="Output format.")] = Output.TABLE,
) -> None:
    """Simulate a rollout of the example cluster or your own, using the same rules as a real run.

    Exits with the code of the simulated run, including 3 if preflight refuses your configuration.
    """
    from workflows.rehearse.own import Settings, commit_play, example_play
    from workflows.rehearse.play import perform
    from workflows.rehearse.show import show
    from workflows.rehearse.source import Source

    source, given = Source(which, from_cluster, snapshot), which.given
    of_own = source.given or save or fault or only or "clusterName" in given
    if compare and (log or enforce is not None or output is not Output.TABLE):
        raise Problem(Exit.USAGE, "--compare prints one chart of both modes. Next: omit --log, -o and --[no-]enforce")
    if not from_cluster:
        warn(no_effect("without --from-cluster", kubeconfig=which.kubeconfig, context=which.context))
    if scenario is None and not (of_own or compare or enforce is not None):
        warn(no_effect("on the list of scenarios", log=log, seed=seed, **as_flags(given)))
        return _list(output)
    if scenario is not None and of_own:
        instead = f"use --fault {scenario}" if scenario in _faults() else f"omit {scenario}"
        raise Problem(Exit.USAGE, f"the scenario {scenario} is for the example cluster. Next: {instead}")
    checked({"clusterName": "any"} | given)
    modes = [
        {} if mode is None else {"enforce": str(mode).lower()} for mode in ((False, True) if compare else (enforce,))
    ]
    settings = [Settings(given | mode, seed, api) for mode in modes]
    try:
        if scenario is not None:
            plays = [example_play(scenario, each) for each in settings]
        else:
            cluster = _blueprint(source, save)
            plays = [commit_play(cluster, fault or [], only, each, source.typed) for each in settings]
        if compare:
            raise typer.Exit(_compare(*plays))
        rehearsal = perform(plays[0])
    except ValueError as error:
        choices = "capi-rollout rehearse --help" if of_own else "capi-rollout rehearse"
        raise Problem(Exit.USAGE, f"{str(error).rstrip('?')}. Next: {choices}") from error
    if log and of_own:
        say(NOT_SIMULATED)
    show(rehearsal, output.value, log=log)
    raise typer.Exit(rehearsal.exit)


def _compare(watch: "Play", enforce: "Play") -> int:
    """Simulate the rollout in watch mode and in enforce mode, print them side by side, and return the exit code of the
    enforce-mode run.
    """
    from workflows.rehearse import compare

    watched, enforced = compare.compare(watch, enforce)
    typer.echo(compare.text(watched, enforced), nl=False)
    return enforced.run.exit


def _blueprint(source: "Source", save: Path | None) -> "Blueprint":
    """Return the description of the cluster to simulate, and write it to the snapshot file `save` if that is given."""
    from guards.simulator.state import PROVIDERS
    from workflows.rehearse import blueprint

    cluster = source.blueprint()
    if (provider := cluster.control_plane_provider) not in (None, *PROVIDERS):
        raise Problem(
            Exit.REFUSED,
            f"{cluster.cluster} has controlPlaneProvider {provider}; only {', '.join(PROVIDERS)} can be "
            f"simulated. Next: capi-rollout plan --cluster {cluster.namespace}/{cluster.cluster}",
        )
    if save is not None:
        try:
            blueprint.save(cluster, save)
        except blueprint.BadBlueprint as error:
            raise Problem(Exit.REFUSED, f"{error}. Next: pass another file to --save") from error
        except OSError as error:
            raise Problem(Exit.REFUSED, f"{save}: cannot be written ({error.strerror})") from error
        say(f"saved {cluster.cluster} to {save}, without secrets. Next: capi-rollout rehearse --snapshot {save}")
    return cluster


def _list(output: Output) -> None:
    """Print the scenarios and faults that can be simulated on the example cluster."""
    from guards.simulator.catalogue import FAULTS
    from guards.simulator.scenarios import SCENARIOS

    rolls = {each.name: (int(each.expected), each.summary) for each in SCENARIOS.values()}
    stuck = {each.name: (int(each.expected), each.label) for each in FAULTS.values() if each.name not in rolls}
    table = f"scenarios, with their exit codes in watch mode:\n{_rows(rolls)}\n\n{STUCK}:\n{_rows(stuck)}"
    documents = [{"name": name, "summary": what, "exit": code} for name, (code, what) in (rolls | stuck).items()]
    emit(documents, output, table=table, name="\n".join(rolls | stuck))


def _rows(found: dict[str, tuple[int, str]]) -> str:
    return "\n".join(f"{name:<20} {code:>2}  {what}" for name, (code, what) in found.items())
