"""Apply the rules of `guards.judge` to a pool's next machine, and turn their findings into precondition outcomes.

Each probe selects its own rules, and lends them tools (`Capabilities`) such as talosctl. A rule that lacks its tool
reports "not checked".
"""

from collections.abc import Iterable, Iterator

from guards.core.model import Pool
from guards.core.outcomes import PreconditionOutcome, Status
from guards.judge.findings import Rule, RuleLevel
from guards.judge.rules import ETCD_RULE, GATE_VERSION_RULES, RULES, TABLE_RULES, judge
from guards.judge.successor import Capabilities, Successor
from guards.kube.errors import KubeError, Unauthenticated, VersionRegressed
from guards.probes.context import ProbeContext
from guards.probes.successor_reader import read_successor, with_members
from guards.shared.messages.remedies import safe_remedy
from guards.shared.messages.text import printable

IMAGE_RULES = tuple(rule for rule in RULES if rule.precondition_id == "missing-image")
CONFIGURATION_RULES = tuple(rule for rule in RULES if rule not in (*IMAGE_RULES, *GATE_VERSION_RULES))
_STATUS_BY_LEVEL = {RuleLevel.ERROR: Status.FAILED, RuleLevel.UNKNOWN: Status.UNKNOWN}
_MAX_MESSAGE_CHARS = 900


def check_templates(context: ProbeContext, pool: Pool) -> Iterator[PreconditionOutcome]:
    """Yield the errors and warnings that a pool's templates show without talosctl. `export` reports the same ones."""
    capabilities = Capabilities(assumes_tested_provider=False, cache=context.process_cache)
    try:
        successor = read_successor(context, pool, capabilities)
    except Unauthenticated, VersionRegressed:
        raise
    except KubeError:  # the `references` or `images` probe has read the same objects, and reports the error
        return

    successor = with_members(context, pool, successor)
    table_rules = (ETCD_RULE, *TABLE_RULES)
    yield from evaluate_rules(pool, successor, table_rules)
    other_rules = [rule for rule in CONFIGURATION_RULES if rule not in table_rules]
    for outcome in evaluate_rules(pool, successor, other_rules):
        # The remaining outcomes would only tell the user that talosctl is off.
        if outcome.status is Status.FAILED or outcome.is_warning:
            yield outcome


def evaluate_rules(pool: Pool, successor: Successor, rules: Iterable[Rule]) -> Iterator[PreconditionOutcome]:
    """Apply the rules to the pool's next machine, and return their findings as outcomes, without duplicates."""
    outcomes = []
    for rule, finding in judge(successor, rules):
        message = finding.text
        if str(finding.config_object) != pool.reference:  # name the object at fault, unless it is the pool itself
            message = f"{finding.config_object}: {message}"
        outcome = PreconditionOutcome(
            rule=rule.precondition_id,
            status=_STATUS_BY_LEVEL.get(finding.level, Status.SKIPPED),
            pool_reference=pool.reference,
            object_name=finding.waiver_name,
            message=printable(message, _MAX_MESSAGE_CHARS),
            is_warning=finding.level is RuleLevel.WARNING,
            remedies=(safe_remedy(finding.remedy),) if finding.remedy else (),
        )
        outcomes.append(outcome)
    return iter(dict.fromkeys(outcomes))
