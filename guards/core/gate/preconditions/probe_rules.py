"""Say which rules each probe evaluates, and under which of them it reports that it has no result."""

from collections.abc import Collection

from guards.core.model import Pool
from guards.core.outcomes import PreconditionOutcome, Status
from guards.parameters import Parameters
from guards.shared.messages.rules import RuleId
from guards.shared.preconditions import (
    PER_MACHINE_PROBES,
    Probe,
    is_waived,
)

RULES_BY_PROBE: dict[Probe, tuple[RuleId, ...]] = {
    Probe.REFERENCES: ("missing-template", "missing-secret", "removed-flag"),
    Probe.TALOSCTL: ("talos-config",),
    Probe.HOSTS: ("host-match", "host-power", "host-contention", "host-provider"),
    Probe.IMAGES: ("missing-image",),
    Probe.DISRUPTION_BUDGETS: ("disruption-budget",),
    **PER_MACHINE_PROBES,
}
"""The rules that each probe evaluates. A probe without a result is reported under its first rule."""


def rule_for_failed_read(probe: Probe, waivers: Collection[str], pool: Pool) -> RuleId:
    """Return the rule under which to report a probe that has failed with an API error.

    A probe evaluates several rules, but the result can name only one. It names the first rule that the user has not
    waived, if there is one. Otherwise, waiving a single rule could hide the error for all of them.
    """
    # These two rules block a permit only if they find a definite fault. A user who has waived the probe's other rules
    # should not have to waive these as well to get past an API error.
    rules = [rule for rule in RULES_BY_PROBE[probe] if rule not in ("removed-flag", "host-provider")]
    unwaived_rules = [rule for rule in rules if not is_waived(waivers, rule, pool.name)]
    return unwaived_rules[0] if unwaived_rules else rules[0]


def unevaluated_outcome(probe: Probe, pool: Pool) -> PreconditionOutcome:
    """Return the outcome of an enabled probe that has not run, which must not count as passed."""
    rule = RULES_BY_PROBE[probe][0]
    subject = rule if probe in PER_MACHINE_PROBES else f"preconditions.{probe}"
    return PreconditionOutcome(rule, Status.UNKNOWN, pool.reference, pool.name, f"{subject} has not been evaluated")


def probe_for_template_rules(parameters: Parameters, probes: Collection[Probe]) -> Probe | None:
    """Return the probe under which to report the rules that need only a pool's templates, or None.

    Those rules have no probe of their own. The `talosctl` probe includes them. If it is off, they are added to the
    `references` or `images` probe, whichever is enabled first.
    """
    configured_probes = parameters.preconditions.probes
    if Probe.TALOSCTL in probes and Probe.TALOSCTL in configured_probes:
        return None

    candidates = [probe for probe in probes if probe in (Probe.REFERENCES, Probe.IMAGES)]
    for probe in configured_probes:
        if probe in candidates:
            return probe
    return candidates[0] if candidates else None
