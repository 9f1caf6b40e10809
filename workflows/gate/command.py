"""The `gate open`, `gate close`, `gate skip` and `approve` commands."""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from datetime import timedelta
from functools import partial
from typing import TYPE_CHECKING, Annotated

import typer

from guards.core.permits import DEFAULT_OVERRIDE_LIFETIME
from guards.exits import Exit
from guards.shared.durations import format_duration, parse_duration
from guards.shared.messages.remedies import safe_remedy
from workflows.live.reader import RUN_ONLY_PARAMETERS, create_reader
from workflows.terminal.confirm import print_and_confirm
from workflows.terminal.console import handle_command_errors
from workflows.terminal.options import ClusterOptions, YesOption, parameter_flags
from workflows.terminal.problem import CommandError
from workflows.terminal.program import with_invoked_name

if TYPE_CHECKING:
    from workflows.gate.change import GateEditor

OPEN_EXAMPLES = """\b
examples:
  capi-rollout gate open --machine homelab-cp-x7k2p --reason "Argo is down"
  capi-rollout gate open --pool homelab-workers --reason "security fix" --dry-run
  capi-rollout gate open --pool homelab-workers --reason "security fix" --for 6h
"""
CLOSE_EXAMPLES = """\b
examples:
  capi-rollout gate close
"""
SKIP_EXAMPLES = """\b
examples:
  capi-rollout gate skip --replacement homelab-workers-x7k2p --hooks-of homelab-workers-x7k2p
  capi-rollout gate skip --replacement homelab-workers-x7k2p --dry-run
"""
APPROVE_EXAMPLES = """\b
examples:
  capi-rollout approve
  capi-rollout approve --cluster lab --spec 3f9c2a71b0de   only if the run still asks for this spec
"""
MAX_REASON_LENGTH = 500
_DEFAULT_DURATION = format_duration(DEFAULT_OVERRIDE_LIFETIME)
_MAX_APPROVAL_TEXT_CHARS = 2_000
ReasonOption = Annotated[str, typer.Option(metavar="TEXT", help="Recorded in the RolloutPermit with your user name.")]


@handle_command_errors
@parameter_flags(without=RUN_ONLY_PARAMETERS)
def open_gate(  # noqa: PLR0913 - a parameter is a flag
    options: ClusterOptions,
    reason: ReasonOption,
    machine: Annotated[str, typer.Option(metavar="NAME", help="Admit the removal of one Machine.")] = "",
    pool: Annotated[str, typer.Option(metavar="NAME", help="Admit every removal in this pool.")] = "",
    duration: Annotated[
        str,
        typer.Option("--for", metavar="DURATION", help="Let the override expire after this time, or `never`."),
    ] = _DEFAULT_DURATION,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Print the effect and risks; change nothing.")] = False,
    yes: YesOption = False,
) -> None:
    """Override the gate, so that one machine or all machines of one pool can be removed.

    Works without an active run, and ignores rollout order, budget and health. Asks for confirmation if etcd quorum is
    at risk.
    """
    from workflows.gate.opening import plan_machine_override, plan_pool_override

    if bool(machine) == bool(pool):
        raise CommandError(Exit.USAGE, "exactly one target is required. Next: pass --machine NAME or --pool NAME")

    plan_override = plan_machine_override if machine else plan_pool_override
    decide = partial(plan_override, name=machine or pool)
    lifetime = _parse_lifetime(duration)
    confirm = partial(print_and_confirm, yes=yes or dry_run)
    with _gate_editor(options, reason) as editor:
        _print_lines(editor.open(decide, confirm, dry_run=dry_run, lifetime=lifetime))


def _parse_lifetime(text: str) -> timedelta | None:
    if text == "never":
        return None
    try:
        lifetime = parse_duration(text)
    except ValueError as error:
        raise CommandError(Exit.USAGE, f"--for: {error}. For no end, pass --for never") from error
    if not lifetime:
        message = "--for is zero, so the override would admit nothing. Next: pass for example --for 30m"
        raise CommandError(Exit.USAGE, message)
    return lifetime


@handle_command_errors
@parameter_flags(without=RUN_ONLY_PARAMETERS)
def close_gate(options: ClusterOptions, reason: ReasonOption = "") -> None:
    """Remove all overrides, and revoke any permits left by a run that is no longer active."""
    with _gate_editor(options, reason) as editor:
        _print_lines(editor.close())


@handle_command_errors
@parameter_flags(without=RUN_ONLY_PARAMETERS)
def skip(  # noqa: PLR0913 - a parameter is a flag
    options: ClusterOptions,
    replacement: Annotated[
        str | None,
        typer.Option(metavar="NAME", help="The open replacement, which is normally named after its old Machine."),
    ] = None,
    hooks_of: Annotated[
        str | None,
        typer.Option(metavar="MACHINE", help="Skip only this machine's afterMachine hooks, and keep the rest."),
    ] = None,
    since: Annotated[
        str | None,
        typer.Option(metavar="TIME", help="Refuse unless the replacement's latest removal began at this printed time."),
    ] = None,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Print the effect and risks; change nothing.")] = False,
    yes: YesOption = False,
    workloads: Annotated[
        bool, typer.Option("--workloads", help="Accept the workloads that are broken now, and keep the rest.")
    ] = False,
) -> None:
    """Close an open replacement without its hooks, soak time and checks, or skip only its workloads or some hooks.

    Only `--workloads` works without `--replacement`. Asks for confirmation. Exits with code 3, and changes nothing, if
    the replacement is gone or has changed.
    """
    from workflows.gate.skipping import SkipRequest

    if replacement is None and (since or not workloads):
        advice = safe_remedy("copy the whole command from the output of", "capi-rollout explain")
        raise CommandError(Exit.USAGE, "--replacement is missing", advice)
    if workloads and hooks_of:
        message = "--workloads and --hooks-of exclude each other. Next: run the command once for each"
        raise CommandError(Exit.USAGE, message)

    request = SkipRequest(
        replacement_name=replacement or "",
        hooks_machine_name=hooks_of or "",
        expected_since=since or "",
        only_workloads=workloads,
    )
    confirm = partial(print_and_confirm, yes=yes or dry_run)
    with _gate_editor(options, reason="") as editor:
        _print_lines(editor.skip(request, confirm, dry_run=dry_run))


@handle_command_errors
@parameter_flags(without=RUN_ONLY_PARAMETERS)
def approve(
    options: ClusterOptions,
    spec: Annotated[str | None, typer.Option(metavar="ID", help="The spec id that the run has shown.")] = None,
) -> None:
    """Continue a run that waits for approval, as Resume in the Argo UI does.

    Exits with code 3 if no run waits for approval, if the Workflow was suspended in Argo (`argo suspend`), or if the
    cluster's spec has changed since the run asked.
    """
    from guards.shared.messages.text import printable
    from workflows.gate import approval
    from workflows.terminal.person import whoami

    target = options.resolve_target()
    with options.connect() as client:
        situation = create_reader(client, target).poll()
        request = approval.approve(client, situation, spec, whoami())

    # Repeat the run's request, so that the operator sees what they have approved.
    lines = []
    for wait in situation.poll.run_state.waiting.waits:
        if wait.rule == "approval" and wait.key == request.wait_key:
            lines.append(printable(wait.finding.cause, _MAX_APPROVAL_TEXT_CHARS))
            break
    lines.append(f"approved spec {request.spec_hash}; the run continues")
    _print_lines(lines)


@contextmanager
def _gate_editor(options: ClusterOptions, reason: str) -> Iterator[GateEditor]:
    """Connect to the management cluster, and yield the object that edits the selected cluster's gate."""
    from workflows.gate.change import GateEditor

    if len(reason) > MAX_REASON_LENGTH:
        message = f"--reason has {len(reason)} characters. Next: shorten it to {MAX_REASON_LENGTH}"
        raise CommandError(Exit.USAGE, message)
    target = options.resolve_target()
    with options.connect() as client:
        yield GateEditor(
            cluster=client, clock=client, read_situation=lambda: create_reader(client, target).poll(), reason=reason
        )


def _print_lines(lines: Iterable[str]) -> None:
    typer.echo(with_invoked_name("\n".join(lines)))
