"""What the management cluster lacks before anything is installed, for `init` and `install`."""

from dataclasses import dataclass, replace

from guards.shared.cli_hints import cli_hint
from workflows.doctor.catalogue import CHECKS, NOTHING_TO_CHECK, Check, examine
from workflows.doctor.checks import trigger
from workflows.doctor.facts import Facts
from workflows.doctor.rows import Mark, Row
from workflows.doctor.table import distinct, next_command
from workflows.site import Site

_CHECKS_SHOWN_AS_NOTES = ("clusters", "gate-provider")
"""The checks whose warnings are omitted, because `init` and `install` print them as notes on each cluster."""


@dataclass(frozen=True, slots=True)
class Unmet:
    """The prerequisites that the management cluster does not meet."""

    upgrades: tuple[str, ...]
    """How to upgrade each controller that is too old. Cluster API comes before its provider, as clusterctl needs."""
    is_unsupported: bool
    """Whether the config file cannot work without those upgrades. Watch mode works with a provider that is too old."""
    warnings: tuple[str, ...]
    """The other checks that do not pass. The manifests that are about to be applied may fix them."""


def unmet(facts: Facts) -> Unmet:
    """Run the checks that need nothing to be installed, and sort their problems by what the user must do."""
    prerequisites = [check for check in CHECKS if check.is_prerequisite]
    prerequisites += [replace(check, find=check.beforehand) for check in CHECKS if check.beforehand]

    upgrades = []
    warnings = []
    is_unsupported = False
    for check, row in distinct(examine(facts, prerequisites)):
        if row.mark is Mark.GOOD or row == NOTHING_TO_CHECK:
            continue
        if row.upgrade:
            upgrades.append(row.upgrade)
            is_unsupported |= row.mark is Mark.BAD
        elif row.mark is Mark.BAD or check.name not in _CHECKS_SHOWN_AS_NOTES:
            warnings.append(as_warning(check, row))

    if trigger.lacks_its_bus(facts):
        bus = f"EventBus {facts.site.trigger_namespace}/{facts.site.events.event_bus.name}"
        warnings.append(f"warning: {bus} does not exist, so commits start no runs. Next: {trigger.NAME_THE_BUS}")
    return Unmet(upgrades=tuple(dict.fromkeys(upgrades)), is_unsupported=is_unsupported, warnings=tuple(warnings))


def as_warning(check: Check, row: Row) -> str:
    return f"warning: {row.seen} [{check.name}]. Next: {next_command(check, row)}"


def in_order(site: Site, upgrades: tuple[str, ...], last: str) -> str:
    """Return the numbered steps of the upgrades. `last` is the step that follows them."""
    first_cluster = site.clusters[0]
    first_step = (
        "Finish or revert each cluster's pending changes, and wait for all Workflows to end: a restarted controller "
        "can continue a stalled rollout. Change no machines until the end. "
        f"See: {cli_hint('plan', first_cluster.name, first_cluster.namespace)}"
    )
    steps = [f"  {number}. {step}" for number, step in enumerate((first_step, *upgrades, last), 1)]
    return "\n".join(["in this order (docs/migrating.md#upgrade-the-controllers):", *steps])
