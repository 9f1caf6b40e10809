"""The results of evaluating preconditions."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from datetime import datetime
from enum import StrEnum

from guards.shared.messages.remedies import Remedy
from guards.shared.messages.rules import RuleId, look_up_rule
from guards.shared.preconditions import Probe, is_waived
from guards.shared.values import TalosInstallation


class Status(StrEnum):
    """Why a precondition has not passed. A precondition that passes has no `PreconditionOutcome`."""

    FAILED = "failed"
    UNKNOWN = "unknown"
    """The probe applies, but could not be evaluated. A run withholds permits, as for a failure."""
    SKIPPED = "skipped"
    """The probe does not apply, for example to this provider. It is reported as not checked, and blocks no permit."""


@dataclass(frozen=True, slots=True)
class PreconditionOutcome:
    """The result of a precondition that did not pass for a pool."""

    rule: RuleId
    status: Status
    pool_reference: str
    """The pool for which the precondition was evaluated, as `Kind name`."""
    object_name: str
    """The name of the object that the precondition failed on. A user can waive it as `RULE/NAME`."""
    message: str
    """The object and the cause.

    It never contains a secret, and is stable while the cause lasts.
    """
    machine_name: str = ""
    """The name of the affected Machine. Empty if the outcome affects every replacement in the pool."""
    is_warning: bool = False
    """Whether a SKIPPED precondition was in fact evaluated, with a result that is too uncertain to block."""
    remedies: tuple[Remedy, ...] = ()
    """How to remove the cause. The waiver is added later."""
    lacks_kubeconfig: bool = False
    """Whether the result is UNKNOWN because the cluster is not connected, which only an operator can change."""

    @property
    def key(self) -> str:
        """`RULE/NAME`, which a user lists to waive it."""
        return f"{self.rule}/{self.object_name}"

    @property
    def needs_commit(self) -> bool:
        """Whether it has failed, and only a new commit can fix that."""
        return self.status is Status.FAILED and look_up_rule(self.rule).needs_spec_change

    def is_waived(self, waivers: Iterable[str]) -> bool:
        return is_waived(waivers, self.rule, self.object_name)

    def is_unmet(self, waivers: Iterable[str]) -> bool:
        """Return whether it withholds permits: it has failed or is unknown, and is not waived."""
        return self.status is not Status.SKIPPED and not self.is_waived(waivers)


@dataclass(frozen=True, slots=True)
class UnprovenCopy:
    """Why some data on a dead worker is not known to have another copy. Unlike an outcome, it cannot be waived."""

    text: str
    remedies: tuple[Remedy, ...] = ()


@dataclass(frozen=True, slots=True)
class ProbeResults:
    """The latest results of the probes that test a rollout's preconditions."""

    evaluated_at: datetime | None = None
    """The time of the poll at which the preconditions were evaluated or confirmed. None before the first."""
    outcomes_by_probe: Mapping[Probe, tuple[PreconditionOutcome, ...]] = field(default_factory=dict)
    """The outcomes of each evaluated probe.

    A probe with no outcomes has passed, and a missing one was not evaluated.
    """
    installations: Mapping[str, TalosInstallation] = field(default_factory=dict)
    """The Talos installation on each outdated Machine's host, by Machine name. Read only with `hosts.rebootFreed`."""
    unproven_copies: Mapping[str, tuple[UnprovenCopy, ...]] = field(default_factory=dict)
    """What the `storage` entries could not prove about each dead worker, by Machine UID.

    A worker with none has its proof, and a missing one was not examined.
    """
