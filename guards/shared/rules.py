"""Every rule that a message can name, and its traits. Each needs an entry in ci/reference/tags.yaml.

A message ends with the ID of its rule, as in `[quorum]`. The rules themselves are implemented elsewhere. This table
only says how a run and the commands treat their findings: for example, whether the run ends, or an alert fires.
"""

from dataclasses import dataclass
from typing import Annotated, Literal

from pydantic import GetPydanticSchema

RuleId = Literal[
    "G1", "G2", "G3", "G4", "G5", "G6", "max-surge", "max-unavailable", "strategy", "control-plane-size", "has-pools",
    "paused", "hold", "parallel-deployments", "shared-budget", "budget-left", "deleting", "fence", "last-run",
    "health-check", "stuck-after", "replicas", "identity", "R-budget", "R-ladder", "R-others", "R-updating",
    "R-restored", "R-memory", "R-refused", "R-deleting", "R-foreign", "R-hands-off", "R-paused", "R-hold", "R-before",
    "R-own-node", "R-sight", "R-silence", "R-identity", "R-maintenance", "R-stage", "R-infrastructure", "R-withheld",
    "Q-others", "Q-silent", "Q-learner", "Q-member", "Q-leader", "Q-alarm", "Q-lists", "Q-unmatched", "Q-voters",
    "newest-spec", "window", "clock", "required-condition", "credential", "note", "act", "next", "permit", "order",
    "quorum", "budget", "unknown", "scope", "back-off", "delete-machine", "manual-delete", "override", "unpermitted",
    "gate", "new-run", "version-skew", "cycle", "deadlock", "provider",
    "unused-permit",
    "in-place", "update-failed", "R-hook", "drain", "etcd-hook",
    "quorum-hold", "unserved-hook", "stuck-deletion",
    "soak", "no-window", "maintenance", "no-effect", "run-limit", "certificates",
    "check", "workload", "baseline", "heartbeat", "downtime", "recovery",
    "approval",
    "repair", "repair-after", "retry",
    "replacement", "scale-down", "suspended", "R-data", "R-successor", "hook",
    "minor-skip", "downgrade", "kubelet-skew", "missing-template", "missing-secret", "talos-config",
    "host-match", "host-power", "host-contention", "missing-image", "disruption-budget", "local-volume", "last-copy",
    "storage-setup", "unguarded-volume", "removed-flag", "invariant", "freed-host", "host-provider",
    "stopped", "not-requested", "no-run", "stalled-run", "expiring",
]  # fmt: skip
"""The type of `Finding.rule`: mypy rejects a finding whose rule is not registered below."""

StoredRuleId = Annotated[RuleId | Literal[""], GetPydanticSchema(lambda _, schema_of: schema_of(str))]
"""A rule's ID, or "", in stored data. Any text is accepted, because a newer release may have more rules."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Rule:
    """How a run and the commands treat a finding of a rule."""

    ends_run: bool = False
    """Waiting cannot resolve this hold. The run ends, so that it releases the cluster's mutex for the next run."""
    completes_machine: bool = False
    """In enforce mode, the run ends at this rule only after all machines are available again."""
    waits_after_commit: bool = False
    """The rule refuses a new run, but does not fail an active run that meets it after a change of the spec."""
    ends_repair_run: bool = False
    """A repair run ends at this hold too, although an ordinary run waits for the operator."""
    needs_commit: bool = False
    """Only a change of the spec can make this precondition pass."""
    pages: bool = False
    """This wait may never end unless an operator acts, so it counts toward the alert."""
    may_restart: bool = False
    """The wait's timer can restart indefinitely, so the alert's delay counts from when the wait first began."""
    warns: bool = False
    """`status` and `explain` show the finding as a warning."""
    is_routine: bool = False
    """The wait is built in and normally short, so the run sends a notification only if it becomes overdue."""
    is_transient: bool = False
    """This hold says nothing about a later run, because it ends by itself or has a remedy of its own."""
    awaits_controllers: bool = False
    """This hold ends without an operator, as soon as the controllers have caught up."""
    blames_hooks: bool = True
    """If the wait begins after a machine's before hooks have run, those hooks may have caused it."""
    has_wait_notice: bool = False
    """`status` and `explain` show this wait with its remedies once it is urgent or overdue."""
    headline: str = ""
    """The problem in one short sentence."""
    awaits: str = ""
    """The end of the sentence "The rollout is waiting for"."""
    advice: str = ""
    """What to do about a wait that is overdue."""


_BAD_VERSION = "The new Kubernetes version cannot be rolled out"

GUARDS = {
    "G1": Rule(),
    "G2": Rule(),
    "G3": Rule(),
    "G4": Rule(),
    "G5": Rule(),
    "G6": Rule(),
}
"""The rules that limit how many machines may be unavailable. Each scope is evaluated separately."""
REFUSALS = {
    "max-surge": Rule(),
    "max-unavailable": Rule(),
    "strategy": Rule(),
    "control-plane-size": Rule(),
    "provider": Rule(),
    "has-pools": Rule(),
    "paused": Rule(
        waits_after_commit=True,  # pausing is itself a change of the spec
        is_transient=True,
        blames_hooks=False,
    ),
    "hold": Rule(
        ends_run=True,
        completes_machine=True,
        warns=True,
        is_transient=True,
        headline="An operator has put the rollout on hold",
        blames_hooks=False,
    ),
    "parallel-deployments": Rule(),
    "shared-budget": Rule(),
    "budget-left": Rule(),
    "deleting": Rule(),
    "fence": Rule(),
    "last-run": Rule(),
    "stopped": Rule(),
    "not-requested": Rule(),
    "health-check": Rule(
        warns=True,
    ),
    "stuck-after": Rule(),
    "replicas": Rule(),
    "identity": Rule(),
}
"""The problems that make a run fail, either in preflight or when they arise later."""
OBJECTIONS = {
    "R-budget": Rule(),
    "R-ladder": Rule(),
    "R-others": Rule(),
    "R-updating": Rule(),
    "R-restored": Rule(),
    "R-memory": Rule(),
    "R-refused": Rule(),
    "R-deleting": Rule(),
    "R-foreign": Rule(),
    "R-hands-off": Rule(),
    "R-paused": Rule(),
    "R-hold": Rule(),
    "R-before": Rule(),
    "R-own-node": Rule(),
    "R-sight": Rule(),
    "R-silence": Rule(),
    "R-identity": Rule(),
    "R-maintenance": Rule(),
    "R-stage": Rule(),
    "R-infrastructure": Rule(),
    "R-hook": Rule(),
    "R-data": Rule(),
    "R-successor": Rule(),
    "R-withheld": Rule(),
}
"""The conditions that block rebooting or deleting a stuck machine, by rule ID."""
QUORUM = {
    "Q-others": Rule(),
    "Q-silent": Rule(),
    "Q-learner": Rule(),
    "Q-member": Rule(),
    "Q-leader": Rule(),
    "Q-alarm": Rule(),
    "Q-lists": Rule(),
    "Q-unmatched": Rule(),
    "Q-voters": Rule(),
}
"""The etcd conditions that block remediating a control-plane machine, by rule ID."""
REMARKS = {
    "newest-spec": Rule(),
    "window": Rule(
        awaits="a maintenance window",
    ),
    "clock": Rule(),
    "required-condition": Rule(warns=True),
    "credential": Rule(),
    "in-place": Rule(),
    "update-failed": Rule(warns=True),
    "drain": Rule(),
    "etcd-hook": Rule(),
    "quorum-hold": Rule(),
    "unserved-hook": Rule(),
    "stuck-deletion": Rule(),
    "no-effect": Rule(),
    "run-limit": Rule(warns=True),
    "expiring": Rule(),
    "no-run": Rule(),
    "stalled-run": Rule(),
    "note": Rule(),
    "act": Rule(),
}
"""The informational messages, by rule ID."""
GATE = {
    "next": Rule(),
    "permit": Rule(),
    "order": Rule(
        awaits_controllers=True,
    ),
    "quorum": Rule(),
    "budget": Rule(is_transient=True),
    "unknown": Rule(awaits_controllers=True),
    "scope": Rule(warns=True, headline="The rollout needs another run"),
    "replacement": Rule(),
    "suspended": Rule(pages=True, blames_hooks=False),
    "maintenance": Rule(
        ends_repair_run=True,
        pages=True,
        warns=True,
        blames_hooks=False,
        headline="A machine is marked for maintenance",
        awaits="the end of a host's maintenance",
    ),
    "soak": Rule(
        awaits="a soak time to end",
        blames_hooks=False,
    ),
    "check": Rule(
        headline="A health check holds the rollout",
        awaits="a health check",
        advice="repair what the check reports, and the run continues",
        has_wait_notice=True,
    ),
    "workload": Rule(
        is_routine=True,
        headline="A workload does not work after a replacement",
        awaits="the workloads of a replaced Node",
        blames_hooks=False,
        has_wait_notice=True,
    ),
    "baseline": Rule(
        is_routine=True,
        pages=True,
        headline="The workloads of the next machine cannot be read",
        awaits="a read of the next machine's workloads",
        blames_hooks=False,
        has_wait_notice=True,
    ),
    "heartbeat": Rule(
        is_routine=True,
        headline="A missing heartbeat holds the rollout",
    ),
    "downtime": Rule(
        is_routine=True,
        awaits="confirmation that a machine stays down",
        blames_hooks=False,
    ),
    "recovery": Rule(
        may_restart=True,
        headline="A machine that may have a last copy holds the rollout",
        awaits="confirmation that a machine stays Ready",
        advice="if the five minutes keep restarting, check the machine's Ready condition, the lastTransitionTime of "
        "each required condition, pauses, and Cluster API's connection to the workload cluster",
        blames_hooks=False,
        has_wait_notice=True,
    ),
    "hook": Rule(
        headline="A hook holds the rollout",
        awaits="a hook",
        advice="find out why the hook does not finish, or why it has to repeat",
        blames_hooks=False,
        has_wait_notice=True,
    ),
    "approval": Rule(pages=True, awaits="your approval", blames_hooks=False),
    "back-off": Rule(),
    "unused-permit": Rule(
        warns=True,
        headline="A controller does not use its permit",
    ),
    "delete-machine": Rule(ends_repair_run=True, warns=True),
    "manual-delete": Rule(warns=True),
    "override": Rule(warns=True, blames_hooks=False),
    "unpermitted": Rule(warns=True),
    "gate": Rule(),
    "new-run": Rule(
        ends_run=True,
        warns=True,
        headline="The rollout needs another run",
    ),
    "certificates": Rule(),
    "no-window": Rule(
        ends_run=True,
        warns=True,
        headline="No maintenance window is long enough for a replacement",
    ),
    "cycle": Rule(
        ends_run=True,
        warns=True,
        pages=True,
        headline="The control plane and the workers wait for each other",
        has_wait_notice=True,
    ),
    "deadlock": Rule(pages=True),
    "repair": Rule(
        ends_run=True,
        warns=True,
    ),
    "repair-after": Rule(),
    "retry": Rule(
        headline="The named successor cannot be replaced next",
    ),
    "scale-down": Rule(
        ends_run=True,
        warns=True,
        headline="A scale-down would remove too many machines at once",
    ),
    "freed-host": Rule(
        warns=True,
        headline="A freed host needs an operator",
        awaits="a freed host to be wiped",
        blames_hooks=False,
        has_wait_notice=True,
    ),
    "invariant": Rule(),
}
"""The rules of enforce mode, by rule ID.

Messages cite these IDs, such as `[quorum]`, to explain why a permit is granted or withheld.
"""
PRECONDITIONS = {
    "minor-skip": Rule(
        ends_run=True,
        needs_commit=True,
        warns=True,
        headline=_BAD_VERSION,
    ),
    "downgrade": Rule(
        ends_run=True,
        needs_commit=True,
        warns=True,
        headline=_BAD_VERSION,
    ),
    "kubelet-skew": Rule(
        ends_run=True,
        needs_commit=True,
        warns=True,
        headline=_BAD_VERSION,
    ),
    "version-skew": Rule(
        ends_run=True,
        waits_after_commit=True,  # the workers of a commit can arrive one sync wave before its control plane
        needs_commit=True,
        warns=True,
        headline=_BAD_VERSION,
    ),
    "talos-config": Rule(
        ends_run=True,
        needs_commit=True,
        warns=True,
        headline="The Talos configuration is invalid",
    ),
    "removed-flag": Rule(
        ends_run=True,
        needs_commit=True,
        warns=True,
        headline="A Kubernetes component would not start with its configuration",
    ),
    "missing-template": Rule(),
    "missing-secret": Rule(),
    "host-match": Rule(),
    "host-power": Rule(),
    "host-contention": Rule(),
    "host-provider": Rule(),
    "missing-image": Rule(),
    "disruption-budget": Rule(),
    "unguarded-volume": Rule(),
    "local-volume": Rule(),
    "last-copy": Rule(),
    "storage-setup": Rule(),
}
"""The ways in which a precondition can fail, keyed by rule ID.

The config key `preconditions.waive` accepts these IDs.
"""

RULES = GUARDS | GATE | PRECONDITIONS | REFUSALS | OBJECTIONS | QUORUM | REMARKS
"""All rules by their ID."""


def traits(rule: str) -> Rule:
    """Return the traits of the rule with this ID, or the defaults if this release does not know the rule."""
    return RULES.get(rule, Rule())
