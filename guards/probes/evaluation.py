"""Run each enabled precondition probe once for each of its pools.

A probe is a function that checks related rules for one pool, such as whether its images exist. It yields an outcome for
each rule that fails or cannot be checked, and for each warning.
"""

from collections.abc import Collection, Iterator, Mapping
from importlib import import_module

from guards.core.gate.conditions.preconditions import RULES_BY_PROBE
from guards.core.model import Pool
from guards.core.outcomes import PreconditionOutcome, ProbeResults, Status
from guards.kube.errors import Forbidden, KubeError, Malformed, Unauthenticated, Unreachable, VersionRegressed
from guards.parameters import Parameters
from guards.probes.context import ProbeContext, ProbeFunction
from guards.shared.preconditions import Probe, is_waived, parse_probes
from guards.shared.remedies import safe_remedy
from guards.shared.text import printable

_MAX_ERROR_CHARS = 400
_PROBE_FUNCTIONS = {
    Probe.REFERENCES: "references.check_references",
    Probe.TALOSCTL: "talos_config.check_talos_config",
    Probe.HOSTS: "hosts.check_hosts",
    Probe.IMAGES: "images.check_images",
    Probe.DISRUPTION_BUDGETS: "disruption_budgets.check_disruption_budgets",
    Probe.LOCAL_VOLUMES: "local_volumes.check_local_volumes",
    Probe.STORAGE: "last_copies.check_last_copies",
}
"""The module and function of each probe. A step imports only the modules of enabled probes."""


def run_probes(
    context: ProbeContext, pools_by_probe: Mapping[Probe, list[Pool]], rolling_pools: list[Pool]
) -> ProbeResults:
    """Run the probes, and then check the templates of `rolling_pools`, the pools that have machines to replace."""
    outcomes = {}
    for probe, pools in pools_by_probe.items():
        function = _import_function(_PROBE_FUNCTIONS[probe])
        outcomes[probe] = tuple(_evaluate(function, probe, context, pools))

    if reporting_probe := _probe_for_template_rules(context.parameters, pools_by_probe.keys()):
        check_templates = _import_function("successors.check_templates")
        outcomes[reporting_probe] += tuple(_evaluate(check_templates, reporting_probe, context, rolling_pools))
    return ProbeResults(context.snapshot.taken_at, outcomes, context.talos_installations)


def _probe_for_template_rules(parameters: Parameters, probes: Collection[Probe]) -> Probe | None:
    """Return the probe under which to report the rules that need only a pool's templates, or None.

    Those rules have no probe of their own. The `talosctl` probe includes them. If it is off, they are added to the
    `references` or `images` probe, whichever is enabled first.
    """
    configured_probes = parse_probes(parameters.preconditions)
    if Probe.TALOSCTL in probes and Probe.TALOSCTL in configured_probes:
        return None

    candidates = [probe for probe in probes if probe in (Probe.REFERENCES, Probe.IMAGES)]
    for probe in configured_probes:
        if probe in candidates:
            return probe
    return candidates[0] if candidates else None


def _import_function(path: str) -> ProbeFunction:
    module, _, name = path.partition(".")
    function: ProbeFunction = getattr(import_module(f"guards.probes.{module}"), name)
    return function


def _evaluate(
    evaluate: ProbeFunction, probe: Probe, context: ProbeContext, pools: list[Pool]
) -> Iterator[PreconditionOutcome]:
    """Call `evaluate` for each pool, and report API errors as UNKNOWN outcomes of `probe`."""
    for index, pool in enumerate(pools):
        try:
            yield from evaluate(context, pool)
        except (Unauthenticated, VersionRegressed):
            raise
        except Unreachable as error:
            # The API server may be fine, and only one provider's conversion webhook down. Raising the error would
            # fail the whole poll, and leave an outstanding permit unsupervised.
            for remaining_pool in pools[index:]:
                yield _unknown_outcome(probe, context, remaining_pool, error)
            return
        except KubeError as error:
            yield _unknown_outcome(probe, context, pool, error)


def _unknown_outcome(probe: Probe, context: ProbeContext, pool: Pool, error: KubeError) -> PreconditionOutcome:
    """Return the result UNKNOWN for a precondition check (probe) that failed with an API error.

    A probe evaluates several rules, but the result can name only one. It names the first rule that the user has not
    waived, if there is one. Otherwise, waiving a single rule could hide the error for all of them.
    """
    # These two rules block a permit only if they find a definite fault. A user who has waived the probe's other rules
    # should not have to waive these as well to get past an API error.
    rules = [rule for rule in RULES_BY_PROBE[probe] if rule not in ("removed-flag", "host-provider")]
    waivers = context.parameters.waive
    unwaived_rules = [rule for rule in rules if not is_waived(waivers, rule, pool.name)]
    rule = unwaived_rules[0] if unwaived_rules else rules[0]

    remedies = (safe_remedy("export and apply the Roles"),) if isinstance(error, Forbidden) else ()
    return PreconditionOutcome(
        rule=rule,
        status=Status.UNKNOWN,
        pool_reference=pool.reference,
        object_name=pool.name,
        message=f"preconditions.{probe}: {_describe_error(error)}",
        remedies=remedies,
    )


def _describe_error(error: KubeError) -> str:
    if isinstance(error, Malformed) and error.field_path:  # its message quotes the value, which may be a secret
        return f"field {'.'.join(error.field_path)} of an object that the pool refers to does not match its API"
    return printable(str(error), _MAX_ERROR_CHARS)
