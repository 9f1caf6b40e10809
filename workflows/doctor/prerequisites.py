"""What the management cluster lacks before anything is installed, for `init` and `install`."""

from dataclasses import dataclass, replace

from guards.shared.messages.cli_hints import cli_hint
from guards.shared.messages.layout import COMMAND_INDENT
from workflows.doctor.catalogue import CHECKS, NOTHING_TO_CHECK, DoctorCheck, run_checks
from workflows.doctor.checks import trigger
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.rows import ResultRow, Severity
from workflows.doctor.table import merge_across_clusters, next_command
from workflows.site import Site

_CHECKS_SHOWN_AS_NOTES = ("clusters", "gate-provider")
"""The checks whose warnings are omitted, because `init` and `install` print them as notes on each cluster."""


@dataclass(frozen=True, slots=True)
class UnmetPrerequisites:
    upgrade_messages: tuple[str, ...]
    """How to upgrade each controller that is too old. Cluster API comes before its provider, as clusterctl needs."""
    is_unsupported: bool
    """Whether the config file cannot work without those upgrades. Watch mode works with a provider that is too old."""
    warnings: tuple[str, ...]
    """The other checks that do not pass. The manifests that are about to be applied may fix them."""


def find_unmet_prerequisites(facts: DoctorFacts) -> UnmetPrerequisites:
    """Run the checks that need nothing to be installed, and sort their problems by what the user must do."""
    results = run_checks(facts, _select_prerequisite_checks())

    upgrades = []
    warnings = []
    is_unsupported = False
    for check, row in merge_across_clusters(results):
        if row.severity is Severity.GOOD or row == NOTHING_TO_CHECK:
            continue
        if row.upgrade_message:
            upgrades.append(row.upgrade_message)
            if row.severity is Severity.BAD:
                is_unsupported = True
        elif row.severity is Severity.BAD or check.name not in _CHECKS_SHOWN_AS_NOTES:
            warnings.append(format_warning(check, row))

    if trigger.is_event_bus_missing(facts):
        bus = f"EventBus {facts.site.trigger_namespace}/{facts.site.events.event_bus.name}"
        warnings.append(f"warning: {bus} does not exist, so commits start no runs. Next: {trigger.MISSING_BUS_ADVICE}")
    return UnmetPrerequisites(
        upgrade_messages=tuple(dict.fromkeys(upgrades)), is_unsupported=is_unsupported, warnings=tuple(warnings)
    )


def _select_prerequisite_checks() -> list[DoctorCheck]:
    """Return the checks that need no installation, and then the parts of other checks that need none."""
    checks = [check for check in CHECKS if check.is_prerequisite]
    for check in CHECKS:
        if check.evaluate_prerequisite:
            checks.append(replace(check, evaluate=check.evaluate_prerequisite))
    return checks


def format_warning(check: DoctorCheck, row: ResultRow) -> str:
    return f"warning: {row.message} [{check.name}]. Next: {next_command(check, row)}"


def format_upgrade_steps(site: Site, upgrades: tuple[str, ...], last_step: str) -> str:
    """Return the numbered steps of the upgrades. `last_step` is the step that follows them."""
    first_cluster = site.clusters[0]
    first_step = (
        "Finish or revert each cluster's pending changes, and wait for all Workflows to end: a restarted controller "
        "can continue a stalled rollout. Change no machines until the end. "
        f"See:\n{COMMAND_INDENT}{cli_hint('plan', first_cluster.name, first_cluster.namespace)}"
    )
    steps = [first_step, *upgrades, last_step]

    lines = ["in this order (docs/migrating.md#upgrade-the-controllers):"]
    lines += [f"  {number}. {step}" for number, step in enumerate(steps, start=1)]
    return "\n".join(lines)
