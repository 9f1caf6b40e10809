"""Turn the table of tried hooks and checks into the exit code and the final message of the `verdict` step.

A drill only tests a run's setup, so it reports the failure and its fix. A real run with `tryHooks` ends here if a hook
cannot start, so its message also says how to submit it again.
"""

import shlex

from guards.core.verdict import Finding, Result
from guards.drill.diagnosis import EXPORT_COMMAND
from guards.drill.rows import DrillRow, summarize_rows
from guards.exits import Exit
from guards.kube.fields import get_list, get_str
from guards.kube.ports import Object
from guards.parameters import SCOPES
from guards.shared.cli_hints import cli_hint
from guards.shared.hooks import hook_names_in_call
from guards.shared.remedies import Remedy, Risk, inspection_remedy, safe_remedy, suggest_rerun
from guards.shared.trials import DRILL_STEP, SIDECAR_TRIAL
from guards.subcommand_parameters import VerdictParameters


def build_result(workflow: Object, rows: list[DrillRow], parameters: VerdictParameters) -> Result:
    """Return the step's result. If any rows have failed, the message describes the first of them."""
    if not rows:
        export = safe_remedy("export and sync", EXPORT_COMMAND)
        finding = Finding(rule="", text="preflight has not named the hooks to try", remedies=(export,))
        return Result.failed(Exit.CONTRACT, finding)

    failed_rows = [row for row in rows if row.result == "bad"]
    if not failed_rows:
        return Result(Exit.DONE, summarize_rows(rows))

    if parameters.drill:
        first_failure = failed_rows[0]
        text = f"{summarize_rows(rows)}; {first_failure.item}: {first_failure.seen}"
        fix = safe_remedy("fix the cause", first_failure.next)
        return Result.failed(Exit.REFUSED, Finding(rule="", text=text, remedies=(fix,)))
    return Result.failed(Exit.REFUSED, _refused_run_finding(workflow, failed_rows, parameters))


def _refused_run_finding(workflow: Object, failed_rows: list[DrillRow], parameters: VerdictParameters) -> Finding:
    """Return the finding that ends a real run, which also tells the operator how to start it again."""
    name = parameters.cluster_name
    namespace = parameters.cluster_namespace
    submit_command = cli_hint("submit", name, namespace, *_submit_flags(workflow))

    first_failure, *other_failures = failed_rows
    summary = f"{first_failure.item}: {first_failure.seen}"
    remedies = [safe_remedy("fix the cause", first_failure.next), suggest_rerun(submit_command)]
    if other_failures:
        summary += f" ({len(other_failures)} more failed)"
        remedies.append(inspection_remedy("list all failures", cli_hint(DRILL_STEP, name, namespace)))

    text = f"{summary}; this run granted no permit"
    if is_sidecar_trial(parameters):
        return Finding(rule="", text=text, remedies=tuple(remedies), gist=summary)
    skip_trials = Remedy("to roll out without trials, remove tryHooks", loss=Risk.SAFEGUARDS)
    return Finding(rule="hook", text=text, remedies=(*remedies, skip_trials), gist=summary)


def is_sidecar_trial(parameters: VerdictParameters) -> bool:
    """Return whether this pod waits for the trial of the talosctl sidecar, which precedes the `drill` step."""
    return SIDECAR_TRIAL in hook_names_in_call(parameters.call)


def _submit_flags(workflow: Object) -> tuple[str, ...]:
    """Return the flags with which `submit` repeats this run."""
    entries = get_list(workflow, "spec", "arguments", "parameters")
    arguments = {get_str(entry, "name"): get_str(entry, "value") for entry in entries}

    scope = arguments.get("scope")
    flags = [f"--scope {scope}"] if scope in SCOPES else []
    flags += [f"--{switch}" for switch in ("acknowledge", "repair") if arguments.get(switch) == "true"]

    machines = arguments.get("repairMachines", "").replace(",", " ").split()
    flags += [f"--machine {shlex.quote(name)}" for name in machines]
    return tuple(flags)
