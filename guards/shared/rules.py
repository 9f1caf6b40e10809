"""Every rule that a message can name, and its traits. `python -m workflows.reference` documents them."""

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
    "soak", "no-window", "maintenance", "no-effect", "certificates",
    "check", "heartbeat", "downtime", "recovery",
    "approval",
    "repair", "repair-after", "retry",
    "replacement", "scale-down", "suspended", "R-data", "R-successor", "hook",
    "minor-skip", "downgrade", "kubelet-skew", "missing-template", "missing-secret", "talos-config",
    "host-match", "host-power", "host-contention", "missing-image", "disruption-budget", "local-volume", "last-copy",
    "storage-setup", "unguarded-volume", "removed-flag", "invariant", "freed-host",
]  # fmt: skip
"""The type of `Finding.rule`: mypy rejects a finding whose rule is not documented below."""

StoredRuleId = Annotated[RuleId | Literal[""], GetPydanticSchema(lambda _, schema_of: schema_of(str))]
"""A rule's ID or an empty string. Any text is read, because a later release may have stored it."""


@dataclass(frozen=True, slots=True)
class Rule:
    """What a rule means, and how a run and the commands treat a finding of it."""

    text: str
    ends_run: bool = False
    """Waiting cannot resolve this hold. The run ends, so that it releases the cluster's mutex for the next run."""
    completes_machine: bool = False
    """In enforce mode, it ends the run only once no machine is unavailable."""
    waits_after_commit: bool = False
    """It refuses a new run, but an active run that finds it after a change of the spec does not fail for that."""
    ends_repair_run: bool = False
    """A repair run ends at this hold too, although an ordinary run waits for the operator."""
    needs_commit: bool = False
    """Only a change of the spec can make this precondition pass."""
    pages: bool = False
    """This wait may never end unless an operator acts, so it counts toward the alert."""
    may_restart: bool = False
    """The timer of this wait can restart for ever, so the time until the alert runs from its start."""
    warns: bool = False
    """`status` and `explain` show it as a warning."""
    is_routine: bool = False
    """Nobody has configured this wait and it is short, so it is notified only once it is overdue."""
    is_transient: bool = False
    """This hold says nothing about a later run, because it ends by itself or has a remedy of its own."""
    awaits_controllers: bool = False
    """This hold ends without an operator, as soon as the controllers have caught up."""
    blames_hooks: bool = True
    """A machine's before hooks may be the cause of this wait, if it begins after them."""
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
    "G1": Rule("more machines are deleting than `maxConcurrentUnavailable` allows. Effect: fails the run at once"),
    "G2": Rule(
        "more machines are not Ready (including deleting ones) than `maxConcurrentUnavailable` allows. Effect: "
        "fails the run at once, unless G3 or G4 explains every machine over the budget"
    ),
    "G3": Rule(
        "control-plane handover: exactly one machine is deleting, and exactly one other has a Node but has not "
        "been Ready in this run. It must be up to date, or the newest machine, when the pair is first seen. "
        "Effect: waits until the deletion is `handoverGrace` old, even if the spec changes meanwhile. The "
        "provider does not wait for Ready before it deletes the next machine"
    ),
    "G4": Rule(
        "the workload API is unreachable (`RemoteConnectionProbe` is False, or every Node is ConnectionDown), or "
        "Machines have only the conditions of an older Cluster API during its upgrade. Effect: waits. Covers only "
        "machines that were available when last seen, until they are seen again. Clears after 60 s of continuous "
        "connectivity; exit code 4 after 10 min"
    ),
    "G5": Rule(
        "more replicas are missing or unavailable than the budget allows, for 3 polls over 30 s. Effect: fails "
        "the run, unless G3 or G4 explains each one. Covers the gap between the removal of a machine and the "
        "creation of its replacement, which G1 and G2 cannot see"
    ),
    "G6": Rule(
        "a Machine has the Cluster's labels but no pool owns it, or a pool has more machines than replicas. "
        "Effect: informational. The machine counts against the budget when it is down, and never counts as a "
        "replica"
    ),
}
"""The rules that limit how many machines may be unavailable. Each scope is evaluated separately."""
REFUSALS = {
    "max-surge": Rule(
        "`maxSurge` is not 0. On a control plane it defaults to 1 and must not be a percentage; on a "
        "MachineDeployment it is resolved against replicas"
    ),
    "max-unavailable": Rule("`maxUnavailable` of a MachineDeployment does not resolve to 1"),
    "strategy": Rule(
        "a pool with machines to replace uses OnDelete (enforce mode accepts that for workers), or a rolling "
        "pool's strategy changes during the run"
    ),
    "control-plane-size": Rule(
        "the control plane has one machine (the rollout never progresses) or two (etcd cannot tolerate a failure; "
        "see `allowTwoControlPlanes`)"
    ),
    "provider": Rule(
        "the live control plane differs from `controlPlaneProvider` or cannot be gated, or `maxRemediations` is "
        "set for a kubeadm cluster"
    ),
    "has-pools": Rule(
        "the scope needs a supported control plane and has none, or `scope=workers` has no MachineDeployment"
    ),
    "paused": Rule(
        "the Cluster, control plane, MachineDeployment, MachineSet or Machine is paused by spec or annotation. An "
        "active run waits instead. A paused MachineDeployment is accepted while another pool rolls",
        waits_after_commit=True,  # pausing is itself a change of the spec
        is_transient=True,
        blames_hooks=False,
    ),
    "hold": Rule(
        "the Cluster has the annotation `capi-rollout/hold: <reason>`",
        ends_run=True,
        completes_machine=True,
        warns=True,
        is_transient=True,
        headline="An operator has put the rollout on hold",
        blames_hooks=False,
    ),
    "parallel-deployments": Rule(
        "watch mode: more MachineDeployments are outdated and not paused than the budget allows"
    ),
    "shared-budget": Rule("watch mode: `budgetScope=cluster` and both scopes are outdated"),
    "budget-left": Rule("machines that are not being replaced are down and use up the budget"),
    "deleting": Rule("the Cluster is being deleted"),
    "fence": Rule("the Cluster's Lease is held by another run that is active, or whose state cannot be read"),
    "last-run": Rule(
        "the last run for the same pool specs ended in a budget violation or a timeout, or failed after a "
        "remediation action (see `acknowledge`)"
    ),
    "health-check": Rule(
        "a MachineHealthCheck times out a starting machine before `stuckAfter`. If remediation is off, it only "
        "warns. It also warns of one that can delete a machine during an in-place update",
        warns=True,
    ),
    "stuck-after": Rule("remediation is enabled, but `stuckAfter` is not shorter than the timeout"),
    "replicas": Rule("watch mode: the replicas of a rolling pool change during the run"),
    "identity": Rule("an object is recreated or deleted during the run"),
}
"""Descriptions, by rule ID, of the problems that make a run fail, either in preflight or when they arise later."""
OBJECTIONS = {
    "R-budget": Rule(
        "`maxRemediations` is used up for 24 h or for the current generation, across all runs; the run fails"
    ),
    "R-ladder": Rule("no escalation step is left; the run fails"),
    "R-others": Rule("a peer is missing, or is not confirmed available at this poll"),
    "R-updating": Rule("the machine or a peer is being updated in place, or has not been Ready for 90 s since"),
    "R-restored": Rule(
        "a resourceVersion decreased, so the management cluster was restored; lasts for the rest of the run"
    ),
    "R-memory": Rule("the state of an earlier pod of this run was too large for the Lease"),
    "R-refused": Rule("Talos rejected a reboot less than 10 minutes ago"),
    "R-deleting": Rule("a peer or the Cluster is being deleted; a stuck drain is reported, never remediated"),
    "R-foreign": Rule("the machine, or one with the control-plane label, is orphaned"),
    "R-hands-off": Rule(
        "the Machine has `skip-remediation` or `remediate-machine`, a MachineHealthCheck is remediating it, or "
        "its Node is Ready (the cause is then a full disk or a readiness gate, for example)"
    ),
    "R-paused": Rule("the Cluster, pool, MachineSet or Machine is paused, so no replacement would be created"),
    "R-hold": Rule("the Cluster has the hold annotation"),
    "R-before": Rule("the machine was down before the run started"),
    "R-own-node": Rule("the step's own pod runs on the machine"),
    "R-sight": Rule(
        "RemoteConnectionProbe is not True; connectivity and clocks have been stable for less than 60 s and 3 "
        "polls; or Talos reports the machine as healthy"
    ),
    "R-silence": Rule("a peer does not respond on the Talos API, or the machine's own result is inconclusive"),
    "R-identity": Rule("a host with another name responds at the address of the machine or of a peer"),
    "R-maintenance": Rule(
        "the machine's certificate has an unknown CA, as in maintenance mode; insecure connections are never used"
    ),
    "R-stage": Rule(
        "Talos on the machine or a peer is installing, upgrading, resetting or in maintenance mode, or the "
        "machine booted less than `stuckAfter` ago"
    ),
    "R-infrastructure": Rule(
        "delete only: the infrastructure is not ready, so a replacement would wait for the same server"
    ),
    "R-hook": Rule(
        "delete only, community Talos provider: the Machine lacks the etcd hook, or the hook is at work on a peer"
    ),
    "R-data": Rule(
        "delete only, enforce mode: the machine may hold a last copy, another replacement is open, or a health "
        "check does not pass and may not be skipped for a repair"
    ),
    "R-successor": Rule(
        "delete only, enforce mode: Cluster API would not create a successor now, or it would not start"
    ),
    "R-withheld": Rule(
        "the final check failed: the machine changed, the Lease was lost, the Workflow is not running, or a call failed"
    ),
}
"""The description of each condition that blocks rebooting or deleting a stuck machine, by rule ID."""
QUORUM = {
    "Q-others": Rule("there is no other control-plane machine to query"),
    "Q-silent": Rule("another machine's etcd does not respond"),
    "Q-learner": Rule("a member is a learner or has not started"),
    "Q-member": Rule("another machine is not a voting member in its own member list"),
    "Q-leader": Rule("a member has no leader, or members follow different leaders"),
    "Q-alarm": Rule("a member reports an alarm or an error"),
    "Q-lists": Rule("the members report different member lists"),
    "Q-unmatched": Rule(
        "members and machines do not match one to one, by name (Node, Hostname address or Talos hostname) and peer URL"
    ),
    "Q-voters": Rule("fewer than two voting members would remain without the machine"),
}
"""The description of each etcd condition that blocks remediating a control-plane machine, by rule ID."""
REMARKS = {
    "newest-spec": Rule("the run follows a newer generation"),
    "window": Rule(
        "no maintenance window is open: enforce mode waits for the next one, watch mode only reports it",
        awaits="a maintenance window",
    ),
    "clock": Rule("the API server's clock has jumped, or a Machine has a timestamp in the future"),
    "required-condition": Rule(
        "a Ready machine is unavailable because one of `requiredConditions` is not True", warns=True
    ),
    "credential": Rule(
        "remediation is disabled because the Talos credential is expired, unreadable or has the wrong role"
    ),
    "in-place": Rule("a machine settles after an in-place update or is skipped by it, or such updates are not gated"),
    "update-failed": Rule("Cluster API reports that an in-place update has failed, and keeps retrying it", warns=True),
    "drain": Rule("community Talos provider: a control-plane machine is being drained, and is still an etcd member"),
    "etcd-hook": Rule("a drained control-plane machine waits for the provider to remove its etcd member"),
    "quorum-hold": Rule("the provider holds a deletion without limit, because too few other etcd members are healthy"),
    "unserved-hook": Rule("a drained control-plane machine waits at the etcd hook, and the provider is not serving it"),
    "stuck-deletion": Rule("a Machine has been deleting for `stuckAfter`, or for its timeout if that is shorter"),
    "no-effect": Rule("a machine, pool or waiver that the run's parameters name matches nothing that it can act on"),
    "note": Rule("a warning about the objects that the run reads"),
    "act": Rule("a remediation action and its outcome"),
}
"""The description of each informational message, by rule ID."""
GATE = {
    "next": Rule("the machine that is permitted next"),
    "permit": Rule("a permit was granted or revoked"),
    "order": Rule(
        "workers wait until the control plane is up to date and settled, and their new MachineSet exists",
        awaits_controllers=True,
    ),
    "quorum": Rule(
        "another control-plane machine is missing, unavailable or permitted, or etcd is not reported healthy"
    ),
    "budget": Rule(
        "the budget is used by an unavailable machine, a permit, or a pool that comes first", is_transient=True
    ),
    "unknown": Rule("a Machine's status is stale, or the workload cluster is unreachable", awaits_controllers=True),
    "scope": Rule(
        "the pool is outside this run's scope and stays held", warns=True, headline="The rollout needs another run"
    ),
    "replacement": Rule("a replacement is open; with a soak time or a check, it holds the next machine of every pool"),
    "suspended": Rule("somebody has suspended the Workflow in Argo", pages=True, blames_hooks=False),
    "maintenance": Rule(
        "a Machine has `skip-remediation` or is paused, so no run removes it",
        ends_repair_run=True,
        pages=True,
        warns=True,
        blames_hooks=False,
        headline="A machine is marked for maintenance",
        awaits="the end of a host's maintenance",
    ),
    "soak": Rule(
        "the last replacement has not been available for the soak time yet",
        awaits="a soak time to end",
        blames_hooks=False,
    ),
    "check": Rule(
        "a health check does not pass, or has not passed for `stableFor` yet",
        headline="A health check holds the rollout",
        awaits="a health check",
        advice="repair what the check reports, and the run continues",
        has_wait_notice=True,
    ),
    "heartbeat": Rule(
        "after `connect`: a Ready Node's Lease is stale, missing or unreadable; also withholds success",
        is_routine=True,
        headline="A missing heartbeat holds the rollout",
    ),
    "downtime": Rule(
        "a machine counts as broken, but no run has seen it down for long enough to rule out a stepped clock",
        is_routine=True,
        awaits="confirmation that a machine stays down",
        blames_hooks=False,
    ),
    "recovery": Rule(
        "a machine that may hold a last copy is back, but has not been seen available for five minutes yet",
        may_restart=True,
        headline="A machine that may have a last copy holds the rollout",
        awaits="confirmation that a machine stays Ready",
        advice="if the five minutes keep restarting, check the machine's Ready condition, the lastTransitionTime of "
        "each required condition, pauses, and Cluster API's connection to the workload cluster",
        blames_hooks=False,
        has_wait_notice=True,
    ),
    "hook": Rule(
        "a hook of yours has not succeeded yet, or has failed",
        headline="A hook holds the rollout",
        awaits="a hook",
        advice="find out why the hook does not finish, or why it has to repeat",
        blames_hooks=False,
        has_wait_notice=True,
    ),
    "approval": Rule(
        "the run is suspended until a person approves the spec", pages=True, awaits="your approval", blames_hooks=False
    ),
    "back-off": Rule("the controller reports no error, and its next retry after a rejected write is not overdue"),
    "unused-permit": Rule(
        "the controller does not use its permit: the message has its error, or the command for its log",
        warns=True,
        headline="A controller does not use its permit",
    ),
    "delete-machine": Rule(
        "a machine needs the `delete-machine` annotation to be removed first", ends_repair_run=True, warns=True
    ),
    "manual-delete": Rule(
        "the provider cannot remove a control-plane machine; the message lists the steps", warns=True
    ),
    "override": Rule("an operator has opened the gate", warns=True, blames_hooks=False),
    "unpermitted": Rule("a machine is being removed or updated in place without a permit", warns=True),
    "gate": Rule(
        "the gate is not proven live or misses a pool, or a permit cannot be written; preflight exits with code 3"
    ),
    "new-run": Rule(
        "only another run may permit the next removal; exits with code 3",
        ends_run=True,
        warns=True,
        headline="The rollout needs another run",
    ),
    "certificates": Rule(
        "the certificates of a held control-plane machine expire at the given date; pages if the rollout may miss it"
    ),
    "no-window": Rule(
        "no maintenance window is long enough for one replacement; exits with code 3",
        ends_run=True,
        warns=True,
        headline="No maintenance window is long enough for a replacement",
    ),
    "cycle": Rule(
        "a missing worker and the control plane's upgrade wait for each other: through a failing check (pages at "
        "once), or through a shared budget or an open replacement (exits with code 3)",
        ends_run=True,
        warns=True,
        pages=True,
        headline="The control plane and the workers wait for each other",
        has_wait_notice=True,
    ),
    "deadlock": Rule(
        "nothing is in progress that could end a hold; pages within two minutes, and lists the remedies", pages=True
    ),
    "repair": Rule(
        "a machine that may hold a last copy needs its name, or a repair run needs an operator or has lost "
        "another machine (exits with code 3), or has finished",
        ends_run=True,
        warns=True,
    ),
    "repair-after": Rule("a run waits until a machine has been down for `repairAfter`"),
    "retry": Rule(
        "a named successor goes before any other machine, once all others are available; exits with code 3 if "
        "Cluster API would not replace it next",
        headline="The named successor cannot be replaced next",
    ),
    "scale-down": Rule(
        "one write would remove more machines than may be open at a time; exits with code 3",
        ends_run=True,
        warns=True,
        headline="A scale-down would remove too many machines at once",
    ),
    "freed-host": Rule(
        "a host without a BMC has been freed: the run reboots it, or pages and waits without a timeout",
        warns=True,
        headline="A freed host needs an operator",
        awaits="a freed host to be wiped",
        blames_hooks=False,
        has_wait_notice=True,
    ),
    "invariant": Rule("the independent check of a permit found a violation, which is a bug; exits with code 1"),
}
"""The descriptions of enforce mode's rules, by rule ID.

Messages cite these IDs, such as `[quorum]`, to explain why a permit is granted or withheld.
"""
PRECONDITIONS = {
    "minor-skip": Rule(
        "the control plane would skip a Kubernetes minor version; exits with code 3",
        ends_run=True,
        needs_commit=True,
        warns=True,
        headline=_BAD_VERSION,
    ),
    "downgrade": Rule(
        "the control plane would return to a minor version that none of its machines runs; exits with code 3",
        ends_run=True,
        needs_commit=True,
        warns=True,
        headline=_BAD_VERSION,
    ),
    "kubelet-skew": Rule(
        "a worker would be more than three minor versions behind the control plane; exits with code 3",
        ends_run=True,
        needs_commit=True,
        warns=True,
        headline=_BAD_VERSION,
    ),
    "version-skew": Rule(
        "the version is not vX.Y.Z, or Cluster API would not create a worker of it; exits with code 3",
        ends_run=True,
        waits_after_commit=True,  # the workers of a commit can arrive one sync wave before its control plane
        needs_commit=True,
        warns=True,
        headline=_BAD_VERSION,
    ),
    "talos-config": Rule(
        "Talos would reject the machine configuration or its Kubernetes version; exits with code 3",
        ends_run=True,
        needs_commit=True,
        warns=True,
        headline="The Talos configuration is invalid",
    ),
    "removed-flag": Rule(
        "a Kubernetes component would not start with one of its flags or feature gates; exits with code 3",
        ends_run=True,
        needs_commit=True,
        warns=True,
        headline="A Kubernetes component would not start with its configuration",
    ),
    "missing-template": Rule("an infrastructure or bootstrap template does not exist"),
    "missing-secret": Rule("a referenced Secret or its key does not exist"),
    "host-match": Rule(
        "the freed host does not fit the new template and no other host is free, or `serverRef` would skip its wipe"
    ),
    "host-power": Rule(
        "the freed host cannot be power-cycled; with Sidero, another free host or `hosts.rebootFreed` suffices"
    ),
    "host-contention": Rule("another machine is waiting for a host, and could take the freed one"),
    "missing-image": Rule("an image that a new machine needs does not exist"),
    "disruption-budget": Rule("a PodDisruptionBudget allows no eviction even when all its pods are healthy"),
    "unguarded-volume": Rule(
        "neither `storage` nor `volumes` accounts for a bound volume; the run waits before the first machine"
    ),
    "local-volume": Rule(
        "no `storage` entry covers a machine's bound node-local volume; the run waits at that machine"
    ),
    "last-copy": Rule("a machine may hold the only copy of a `storage` entry's data; the run waits at that machine"),
    "storage-setup": Rule(
        "a storage system's setup would stop a machine's drain, steps or rebuild; the run waits at that machine"
    ),
}
"""A description of each way in which a precondition can fail, keyed by rule ID.

The config key `preconditions.waive` accepts these IDs.
"""

RULES = GUARDS | GATE | PRECONDITIONS | REFUSALS | OBJECTIONS | QUORUM | REMARKS
"""All rules by their ID."""


def traits(rule: str) -> Rule:
    """Return the rule with this ID. One that only a later release knows has no traits."""
    return RULES.get(rule, Rule(""))
