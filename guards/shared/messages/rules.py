"""Every rule that a message can name, and its traits. Each needs an entry in ci/reference/tags.yaml.

A message ends with the ID of its rule, as in `[quorum]`. The rules themselves are implemented elsewhere. This table
only says how a run and the commands treat their findings: for example, whether the run ends, or an alert fires.

docs/rules.md explains each rule. `G1` to `G6` limit the unavailable machines, the `R-` rules restrict the remediation
of a stuck machine, and the `Q-` rules protect etcd's quorum during a remediation. An entry with a bare `RuleTraits()`
needs no special treatment.
"""

from dataclasses import dataclass
from typing import Annotated, Literal

from pydantic import GetPydanticSchema

RuleId = Literal[
    # BUDGET_RULES
    "G1", "G2", "G3", "G4", "G5", "G6",
    # REFUSAL_RULES
    "max-surge", "max-unavailable", "strategy", "control-plane-size", "provider", "has-pools", "pool", "paused", "hold",
    "parallel-deployments", "shared-budget", "budget-left", "deleting", "fence", "last-run", "stopped",
    "not-requested", "health-check", "stuck-after", "replicas", "identity",
    # REMEDIATION_RULES
    "R-budget", "R-ladder", "R-others", "R-updating", "R-restored", "R-memory", "R-refused", "R-deleting",
    "R-foreign", "R-hands-off", "R-paused", "R-hold", "R-before", "R-own-node", "R-sight", "R-silence",
    "R-identity", "R-maintenance", "R-stage", "R-infrastructure", "R-hook", "R-data", "R-successor", "R-withheld",
    # QUORUM_RULES
    "Q-others", "Q-silent", "Q-learner", "Q-member", "Q-leader", "Q-alarm", "Q-lists", "Q-unmatched", "Q-voters",
    # INFO_RULES
    "newest-spec", "window", "clock", "required-condition", "credential", "in-place", "update-failed", "drain",
    "etcd-hook", "quorum-hold", "unserved-hook", "stuck-deletion", "no-effect", "run-limit", "expiring", "no-run",
    "stalled-run", "held-worker", "stray-node", "note", "act",
    # GATE_RULES
    "etcd-member",
    "next", "permit", "order", "quorum", "budget", "unknown", "scope", "replacement", "suspended", "maintenance",
    "soak", "check", "workload", "baseline", "heartbeat", "downtime", "recovery", "hook", "approval", "back-off",
    "unused-permit", "delete-machine", "manual-delete", "override", "unpermitted", "gate", "new-run",
    "certificates", "no-window", "cycle", "deadlock", "repair", "repair-after", "retry", "scale-down", "freed-host",
    "invariant", "replace", "go-ahead",
    # PRECONDITION_RULES
    "minor-skip", "downgrade", "kubelet-skew", "version-skew", "talos-config", "removed-flag", "missing-template",
    "missing-secret", "host-match", "host-power", "host-contention", "host-provider", "missing-image",
    "disruption-budget", "unguarded-volume", "local-volume", "last-copy", "storage-setup", "undrained-node",
]  # fmt: skip
"""The type of `Finding.rule`: mypy rejects a finding whose rule is not registered below.

The IDs are listed here as well as in the tables, because a `Literal` cannot be computed from the keys of a dict.
"""

_VALIDATE_AS_STR = GetPydanticSchema(lambda _, schema_of: schema_of(str))
StoredRuleId = Annotated[RuleId | Literal[""], _VALIDATE_AS_STR]
"""A rule's ID, or "", in stored data. Any text is accepted, because a newer release may have more rules."""


@dataclass(frozen=True, slots=True, kw_only=True)
class RuleTraits:
    """How a run and the commands treat a finding of a rule."""

    ends_run: bool = False
    """Waiting cannot resolve this hold. The run ends, so that it releases the cluster's mutex for the next run."""
    ends_run_once_available: bool = False
    """With the gate, the run ends at this rule only after all machines are available again."""
    waits_after_spec_change: bool = False
    """The rule refuses a new run, but does not fail an active run that meets it after a change of the spec."""
    ends_repair_run: bool = False
    """A repair run ends at this hold too, although an ordinary run waits for the operator."""
    needs_spec_change: bool = False
    """Only a change of the spec can make this precondition pass."""
    triggers_alert: bool = False
    """This wait may never end unless an operator acts, so it counts toward the alert."""
    timer_may_restart: bool = False
    """The wait's timer can restart indefinitely, so the alert's delay counts from when the wait first began."""
    is_warning: bool = False
    """`status` and `explain` show the finding as a warning."""
    is_routine: bool = False
    """The wait is built in and normally short, so the run sends a notification only if it becomes overdue."""
    is_transient: bool = False
    """This hold says nothing about a later run, because it ends by itself or has a remedy of its own."""
    awaits_controllers: bool = False
    """This hold ends without an operator, as soon as the controllers have caught up."""
    may_be_caused_by_hooks: bool = True
    """If the wait begins after a machine's before hooks have run, those hooks may have caused it."""
    has_wait_notice: bool = False
    """`status` and `explain` show this wait with its remedies once it is urgent or overdue."""
    waiting_for_phrase: str = ""
    """The end of the sentence "The rollout is waiting for"."""
    overdue_advice: str = ""
    """What to do about a wait that is overdue."""


BUDGET_RULES = {
    "G1": RuleTraits(),  # too many machines are being deleted
    "G2": RuleTraits(),  # too many machines are not Ready or being deleted
    "G3": RuleTraits(),  # a control-plane deletion has begun before the last successor is Ready
    "G4": RuleTraits(),  # Cluster API cannot reach the workload cluster, or is being upgraded
    "G5": RuleTraits(),  # too many replicas are missing or unavailable
    "G6": RuleTraits(),  # a Machine belongs to no pool, or exceeds its pool's replicas
}
"""The rules that limit how many machines may be unavailable. Each scope is evaluated separately."""
REFUSAL_RULES = {
    "max-surge": RuleTraits(),
    "max-unavailable": RuleTraits(),
    "strategy": RuleTraits(),  # a pool has a strategy that the run cannot supervise
    "control-plane-size": RuleTraits(),
    "provider": RuleTraits(),  # the control plane's provider does not fit the settings
    "pool": RuleTraits(),  # `--pool` names no gated pool
    "has-pools": RuleTraits(),  # the run's scope has no supported pool
    "paused": RuleTraits(
        waits_after_spec_change=True,  # pausing is itself a change of the spec
        is_transient=True,
        may_be_caused_by_hooks=False,
    ),
    "hold": RuleTraits(
        ends_run=True, ends_run_once_available=True, is_warning=True, is_transient=True, may_be_caused_by_hooks=False
    ),
    "parallel-deployments": RuleTraits(),
    "shared-budget": RuleTraits(),
    "budget-left": RuleTraits(),  # machines that are not being replaced use up the budget
    "deleting": RuleTraits(),  # the Cluster is being deleted
    "fence": RuleTraits(),  # another run holds the Lease
    "last-run": RuleTraits(),  # the last run failed or was stopped
    "stopped": RuleTraits(ends_run=True),
    "not-requested": RuleTraits(),  # the trigger's event may be a repeated one
    "health-check": RuleTraits(is_warning=True),
    "stuck-after": RuleTraits(),  # the run would time out before it remediates
    "replicas": RuleTraits(),  # a rolling pool was scaled in watch mode
    "identity": RuleTraits(),  # an object was deleted or recreated
}
"""The problems that make a run fail, either in preflight or when they arise later."""
REMEDIATION_RULES = {
    "R-budget": RuleTraits(),  # `maxRemediations` is used up
    "R-ladder": RuleTraits(),  # no allowed action is left to try
    "R-others": RuleTraits(),  # a peer is not known to be available
    "R-updating": RuleTraits(),  # an in-place update is under way
    "R-restored": RuleTraits(),  # the management cluster was restored during the run
    "R-memory": RuleTraits(),  # an earlier pod's state was too large to save
    "R-refused": RuleTraits(),  # Talos has recently rejected a reboot
    "R-deleting": RuleTraits(),
    "R-foreign": RuleTraits(),  # a machine belongs to no pool
    "R-hands-off": RuleTraits(),  # the machine is exempt, or something else handles it
    "R-paused": RuleTraits(),
    "R-hold": RuleTraits(),
    "R-before": RuleTraits(),  # the machine was down before the run started
    "R-own-node": RuleTraits(),  # the run's pod may be on the machine
    "R-sight": RuleTraits(),  # the connection or the clocks are unstable, or Talos reports the machine as healthy
    "R-silence": RuleTraits(),  # a peer does not respond, or the machine is not proven to be unreachable
    "R-identity": RuleTraits(),  # another host responds at the address
    "R-maintenance": RuleTraits(),  # the machine's certificate has an unknown CA
    "R-stage": RuleTraits(),  # a host has just booted, or is installing, upgrading or resetting
    "R-infrastructure": RuleTraits(),
    "R-hook": RuleTraits(),  # the provider's etcd hook is missing or busy
    "R-data": RuleTraits(),  # the machine may have the last copy of some data
    "R-successor": RuleTraits(),  # no new machine would be created, or it would not start
    "R-withheld": RuleTraits(),  # something changed just before the action
}
"""The conditions that block rebooting or deleting a stuck machine, by rule ID."""
QUORUM_RULES = {
    "Q-others": RuleTraits(),  # there is no other control-plane machine to ask
    "Q-silent": RuleTraits(),  # another machine's etcd does not respond
    "Q-learner": RuleTraits(),  # a member is a learner, or has not started
    "Q-member": RuleTraits(),  # another machine is not a voting member
    "Q-leader": RuleTraits(),  # the members do not agree on a leader
    "Q-alarm": RuleTraits(),  # a member reports an alarm or an error
    "Q-lists": RuleTraits(),  # the members report different member lists
    "Q-unmatched": RuleTraits(),  # the members and the machines do not match
    "Q-voters": RuleTraits(),  # etcd would have no quorum without this machine
}
"""The etcd conditions that block remediating a control-plane machine, by rule ID."""
INFO_RULES = {
    "newest-spec": RuleTraits(),  # the run now follows a newer spec
    "window": RuleTraits(waiting_for_phrase="a maintenance window"),
    "clock": RuleTraits(),  # the API server's clock has jumped
    "required-condition": RuleTraits(is_warning=True),
    "credential": RuleTraits(),
    "in-place": RuleTraits(),
    "update-failed": RuleTraits(is_warning=True),
    "drain": RuleTraits(),
    "etcd-hook": RuleTraits(),
    "quorum-hold": RuleTraits(),
    "unserved-hook": RuleTraits(),  # the provider is not working on its etcd hook
    "stuck-deletion": RuleTraits(),
    "no-effect": RuleTraits(),  # a named machine, pool or waiver matches nothing
    "run-limit": RuleTraits(is_warning=True),
    "expiring": RuleTraits(),
    "no-run": RuleTraits(),  # the backstop may not start a run for waiting work
    "stalled-run": RuleTraits(),
    "held-worker": RuleTraits(is_warning=True),
    "stray-node": RuleTraits(is_warning=True),  # a Node belongs to no Machine
    "note": RuleTraits(),  # a warning about the objects that the run reads
    "act": RuleTraits(),  # a reboot or a delete, and its outcome
}
"""The informational messages, by rule ID."""
GATE_RULES = {
    "next": RuleTraits(),  # the machine that is removed next
    "permit": RuleTraits(),
    "order": RuleTraits(awaits_controllers=True),
    "quorum": RuleTraits(),
    "etcd-member": RuleTraits(is_warning=True),
    "budget": RuleTraits(is_transient=True),
    "unknown": RuleTraits(awaits_controllers=True),
    "scope": RuleTraits(is_warning=True),
    "replacement": RuleTraits(),
    "suspended": RuleTraits(triggers_alert=True, may_be_caused_by_hooks=False),
    "maintenance": RuleTraits(
        ends_repair_run=True,
        triggers_alert=True,
        is_warning=True,
        may_be_caused_by_hooks=False,
        waiting_for_phrase="the end of a host's maintenance",
    ),
    "soak": RuleTraits(
        waiting_for_phrase="a soak time to end",
        may_be_caused_by_hooks=False,
    ),
    "check": RuleTraits(
        waiting_for_phrase="a health check",
        overdue_advice="repair what the check reports, and the run continues",
        has_wait_notice=True,
    ),
    "workload": RuleTraits(
        is_routine=True,
        waiting_for_phrase="the workloads of a replaced Node",
        may_be_caused_by_hooks=False,
        has_wait_notice=True,
    ),
    "baseline": RuleTraits(
        is_routine=True,
        triggers_alert=True,
        waiting_for_phrase="a read of the next machine's workloads",
        may_be_caused_by_hooks=False,
        has_wait_notice=True,
    ),
    "heartbeat": RuleTraits(is_routine=True),
    "downtime": RuleTraits(
        is_routine=True,
        waiting_for_phrase="confirmation that a machine stays down",
        may_be_caused_by_hooks=False,
    ),
    "recovery": RuleTraits(
        timer_may_restart=True,
        waiting_for_phrase="confirmation that a machine stays Ready",
        overdue_advice="if the five minutes keep restarting, check the machine's Ready condition, "
        "the lastTransitionTime of each required condition, pauses, "
        "and Cluster API's connection to the workload cluster",
        may_be_caused_by_hooks=False,
        has_wait_notice=True,
    ),
    "hook": RuleTraits(
        waiting_for_phrase="a hook",
        overdue_advice="find out why the hook does not finish, or why it has to repeat",
        may_be_caused_by_hooks=False,
        has_wait_notice=True,
    ),
    "approval": RuleTraits(triggers_alert=True, waiting_for_phrase="your approval", may_be_caused_by_hooks=False),
    "back-off": RuleTraits(),  # the controller has not retried since the gate rejected it
    "unused-permit": RuleTraits(is_warning=True),
    "delete-machine": RuleTraits(ends_repair_run=True, is_warning=True),
    "manual-delete": RuleTraits(is_warning=True),
    "override": RuleTraits(is_warning=True, may_be_caused_by_hooks=False),
    "unpermitted": RuleTraits(is_warning=True),
    "gate": RuleTraits(),  # the gate is not known to be in effect
    "new-run": RuleTraits(ends_run=True, is_warning=True),
    "certificates": RuleTraits(),
    "no-window": RuleTraits(ends_run=True, is_warning=True),
    "cycle": RuleTraits(ends_run=True, is_warning=True, triggers_alert=True, has_wait_notice=True),
    "deadlock": RuleTraits(triggers_alert=True),
    "repair": RuleTraits(ends_run=True, is_warning=True),
    "repair-after": RuleTraits(),  # the machine may only be rebooting
    "replace": RuleTraits(ends_run=True),
    "go-ahead": RuleTraits(ends_run=True),
    "retry": RuleTraits(),
    "scale-down": RuleTraits(ends_run=True, is_warning=True),
    "freed-host": RuleTraits(
        is_warning=True,
        waiting_for_phrase="a freed host to be wiped",
        may_be_caused_by_hooks=False,
        has_wait_notice=True,
    ),
    "invariant": RuleTraits(),  # a permit would break a safety rule, which is a bug
}
"""The rules of the gate, by rule ID.

Messages cite these IDs, such as `[quorum]`, to explain why a permit is granted or withheld.
"""
PRECONDITION_RULES = {
    "minor-skip": RuleTraits(ends_run=True, needs_spec_change=True, is_warning=True),
    "downgrade": RuleTraits(ends_run=True, needs_spec_change=True, is_warning=True),
    "kubelet-skew": RuleTraits(ends_run=True, needs_spec_change=True, is_warning=True),
    "version-skew": RuleTraits(
        ends_run=True,
        waits_after_spec_change=True,  # the workers of a commit can arrive one sync wave before its control plane
        needs_spec_change=True,
        is_warning=True,
    ),
    "talos-config": RuleTraits(ends_run=True, needs_spec_change=True, is_warning=True),
    "removed-flag": RuleTraits(ends_run=True, needs_spec_change=True, is_warning=True),
    "missing-template": RuleTraits(),
    "missing-secret": RuleTraits(),
    "host-match": RuleTraits(),  # no free host fits the new template
    "host-power": RuleTraits(),
    "host-contention": RuleTraits(),  # another machine could take the freed host
    "host-provider": RuleTraits(),
    "missing-image": RuleTraits(),
    "disruption-budget": RuleTraits(),
    "unguarded-volume": RuleTraits(),
    "local-volume": RuleTraits(),
    "last-copy": RuleTraits(),
    "storage-setup": RuleTraits(),
    "undrained-node": RuleTraits(
        is_routine=True,
        waiting_for_phrase="the drain of the next machine's Node",
        may_be_caused_by_hooks=False,
        has_wait_notice=True,
    ),
}
"""The ways in which a precondition can fail, keyed by rule ID.

The config key `preconditions.waive` accepts these IDs.
"""

RULES = BUDGET_RULES | GATE_RULES | PRECONDITION_RULES | REFUSAL_RULES | REMEDIATION_RULES | QUORUM_RULES | INFO_RULES
"""All rules by their ID."""


def look_up_rule(rule: str) -> RuleTraits:
    """Return the traits of the rule with this ID, or the defaults if this release does not know the rule."""
    return RULES.get(rule) or RuleTraits()
