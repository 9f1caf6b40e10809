"""The `capi-rollout rehearse` command: it simulates a rollout, prints the result and sets the exit code.

The arguments select one of three forms:

- Without a scenario, a cluster or a mode, it lists the scenarios.
- With a *scenario*, which is a ready-made rollout such as `healthy`, it simulates that on the example cluster.
- Otherwise it loads a *blueprint*, a description of the user's own pools and settings, and simulates an upgrade of
  them. `--fault` injects a failure into that upgrade.

Each simulation is first set up as a `PreparedRun`, and then performed. `--compare` does that once for each mode.

`parameter_flags` adds the flags for run parameters, such as `--workers-timeout`, and puts them in `options.arguments`.

The modules that load the simulator are imported inside functions, so that other commands start without it.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Annotated, Any

import typer

from guards.exits import Exit
from guards.parameters import REPAIR_PARAMETERS
from guards.shared.messages.remedies import command_remedy
from workflows.rehearse.choices import fault_names, print_scenarios, scenario_names
from workflows.terminal.arguments import StrictCommand
from workflows.terminal.console import OutputFormat, handle_command_errors, print_message, print_warnings
from workflows.terminal.options import ClusterOptions, parameter_flags
from workflows.terminal.problem import CommandError
from workflows.terminal.target import parse_run_parameters, passed_flags, unused_flag_warnings

EXAMPLES = """\b
examples:
  capi-rollout rehearse                       list the scenarios
  capi-rollout rehearse healthy               a timeline of each machine
  capi-rollout rehearse healthy --no-enforce  the same without the gate
  capi-rollout rehearse healthy --compare     both side by side
  capi-rollout rehearse healthy --log         the log of the run
  capi-rollout rehearse own-node              see a rule in action
  capi-rollout rehearse late-nodes --handover-grace 0s

\b
your own cluster:
  capi-rollout rehearse --site rollout.yaml --cluster homelab
  capi-rollout rehearse --from-cluster --save homelab.yaml
  capi-rollout rehearse --snapshot homelab.yaml --fault second-failure@workers
  capi-rollout rehearse --snapshot homelab.yaml --only gpu --workers-timeout 2h"""

_NOT_SIMULATED_NOTE = (
    "Volumes, hosts, images, disruption budgets, the node test, readinessGates and minReadySeconds are not simulated, "
    "so this log may report them as missing or off."
)


class CommandWithFaultList(StrictCommand):
    """A Typer command whose help text lists the faults that can be simulated.

    The simulator is imported only when that help is shown.
    """

    def format_epilog(self, ctx: Any, formatter: Any) -> None:
        from guards.simulator.rehearsals.catalogue import FAULTS

        ordinary = []
        remediated = []
        for fault in FAULTS.values():
            if fault.allows_remediation:
                remediated.append((fault.name, fault.summary))
            else:
                ordinary.append((fault.name, fault.summary))
        with formatter.section("faults: --fault NAME or NAME@POOL (also @workers, @control-plane)"):
            formatter.write_dl(ordinary)
        with formatter.section("remediation faults (a machine is stuck; remediation is enabled)"):
            formatter.write_dl(remediated)
        super().format_epilog(ctx, formatter)


@handle_command_errors
@parameter_flags(without=("tcpGeneration", *REPAIR_PARAMETERS))
def rehearse(  # noqa: PLR0913 - a parameter is a flag
    options: ClusterOptions,
    scenario: Annotated[
        str | None,
        typer.Argument(
            metavar="SCENARIO",
            help="What to simulate on the example cluster: a scenario, a fault or its rule. Omit it to list them.",
            autocompletion=scenario_names,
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
        typer.Option(metavar="NAME[@POOL]", help="Inject a fault. Repeatable.", autocompletion=fault_names),
    ] = None,
    only: Annotated[str | None, typer.Option(metavar="POOL", help="Simulate a change to this pool only.")] = None,
    enforce: Annotated[
        bool | None,
        typer.Option(
            "--enforce/--no-enforce",
            help="Simulate with or without the gate. Default: with it, unless the cluster or the SCENARIO has "
            "`enforce: false`.",
        ),
    ] = None,
    compare: Annotated[
        bool,
        typer.Option("--compare", help="Show both modes side by side. Exits with the code of the gated run."),
    ] = False,
    seed: Annotated[int, typer.Option(help="Random seed for simulated durations.")] = 0,
    api: Annotated[str, typer.Option(metavar="v1beta2|v1beta1", help="Cluster API version to simulate.")] = "v1beta2",
    log: Annotated[bool, typer.Option("--log", help="Print the full log of the run.")] = False,
    output: Annotated[OutputFormat, typer.Option("-o", "--output", help="Output format.")] = OutputFormat.TABLE,
) -> None:
    """Simulate a rollout of the example cluster or your own, using the same rules as a real run.

    Exits with the code of the simulated run, including 3 if preflight refuses your configuration.
    """
    from workflows.rehearse.compare import compare_modes
    from workflows.rehearse.own import Settings, prepare_example
    from workflows.rehearse.play import perform
    from workflows.rehearse.show import print_rehearsal
    from workflows.rehearse.source import ClusterSource, prepare_upgrades

    source = ClusterSource(options, from_cluster, snapshot)
    selects_cluster = source.is_specified or "clusterName" in options.arguments
    is_own_cluster = selects_cluster or any((save, fault, only))
    has_format_flag = log or output is not OutputFormat.TABLE
    modes = _mode_parameters(compare=compare, enforce=enforce, has_format_flag=has_format_flag)
    if compare and "pools" in options.arguments:
        cause = "--compare includes a run without the gate, which cannot hold the pools that --pool leaves out"
        raise CommandError(Exit.USAGE, f"{cause}. Next: pass only one")
    if not from_cluster:
        _warn_of_connection_flags(options)

    has_mode_flag = compare or enforce is not None
    if scenario is None and not is_own_cluster and not has_mode_flag:
        warnings = unused_flag_warnings(
            "on the list of scenarios", log=log, seed=seed, **passed_flags(options.arguments)
        )
        print_warnings(warnings)
        print_scenarios(output)
        return
    if scenario is not None and is_own_cluster:
        raise _example_only_error(scenario)

    # Only validate the parameter flags. The cluster is not loaded yet, so it gets a placeholder name.
    parse_run_parameters({"clusterName": "any"} | options.arguments)

    settings_per_mode = [Settings(options.arguments | mode, seed, api) for mode in modes]
    with _usage_errors(is_own_cluster=is_own_cluster):
        if scenario is None:
            prepared_runs = prepare_upgrades(source, settings_per_mode, faults=fault or [], only=only, save=save)
        else:
            prepared_runs = [prepare_example(scenario, settings) for settings in settings_per_mode]
        if log:
            print_message(_NOT_SIMULATED_NOTE)
        if compare:
            watch_run, enforce_run = prepared_runs
            chart, rehearsal = compare_modes(watch_run, enforce_run)
            typer.echo(chart, nl=False)
        else:
            rehearsal = perform(prepared_runs[0])
            print_rehearsal(rehearsal, output.value, log=log)
    raise typer.Exit(rehearsal.exit)


def _warn_of_connection_flags(options: ClusterOptions) -> None:
    warnings = unused_flag_warnings("without --from-cluster", kubeconfig=options.kubeconfig, context=options.context)
    print_warnings(warnings)


def _mode_parameters(*, compare: bool, enforce: bool | None, has_format_flag: bool) -> list[dict[str, str]]:
    """Return one dict of parameter overrides for each run to simulate.

    `has_format_flag` says that --log or -o was passed, which --compare does not support.
    """
    if compare and (has_format_flag or enforce is not None):
        message = "--compare prints one chart of both modes. Next: omit --log, -o and --[no-]enforce"
        raise CommandError(Exit.USAGE, message)
    if compare:
        return [{"enforce": "false"}, {"enforce": "true"}]
    if enforce is None:
        return [{}]  # one run, in the mode of the cluster or the scenario
    return [{"enforce": str(enforce).lower()}]


def _example_only_error(scenario: str) -> CommandError:
    """Return the error for a scenario that is combined with the user's own cluster."""
    next_step = f"use --fault {scenario}" if scenario in fault_names() else f"omit {scenario}"
    return CommandError(Exit.USAGE, f"the scenario {scenario} is for the example cluster. Next: {next_step}")


@contextmanager
def _usage_errors(*, is_own_cluster: bool) -> Iterator[None]:
    """Report an unusable scenario, fault or pool with the command that lists the choices."""
    try:
        yield
    except ValueError as error:
        list_command = "capi-rollout rehearse --help" if is_own_cluster else "capi-rollout rehearse"
        problem = str(error).rstrip("?")  # it may end with "did you mean ...?"
        raise CommandError(Exit.USAGE, problem, command_remedy(list_command)) from error
