"""What is known about a Cluster's admission gate, and how a pool that it does not hold is reported."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from guards.kube.fields import get_dict, get_label, get_str
from guards.kube.ports import Object
from guards.parameters import Role
from guards.shared.messages.cli_hints import INSTALL_HINT
from guards.shared.naming import CONTROL_PLANE_LABEL
from workflows.holding.deployments import ProviderController
from workflows.holding.policy import GatePolicy

APPLY_HINT = f"in rollout.yaml, then {INSTALL_HINT}"
UPGRADE_HINT = "follow docs/migrating.md#upgrade-the-controllers"


@dataclass(frozen=True, slots=True)
class GatedPool:
    """A pool of any kind, supported or not, that the gate may be expected to hold."""

    kind: str
    name: str
    scope: Role
    providers: tuple[str, ...] = ()
    """The providers that may run this control plane. A manifest can fit several, and an unsupported kind has none."""

    def __str__(self) -> str:
        return f"{self.kind} {self.name}".strip()


@dataclass(frozen=True, slots=True)
class GateEvidence:
    """What is known about one Cluster's gate, from the cluster or from git. Unknown fields keep their defaults."""

    inactive_reason: str = ""  # why the policy is not in effect
    configured_providers: tuple[str, ...] = ()
    """The `controlPlaneProvider` of the config file and of the WorkflowTemplate, in that order."""
    provider_doubt: str = ""  # why the control plane does not show which provider runs it
    exempt_pool_keys: tuple[str, ...] | None = None  # as configured; None if they are unknown
    policy: GatePolicy | None = None
    controllers: tuple[ProviderController, ...] = ()
    annotation_keys_by_machine: Mapping[str, frozenset[str]] = field(default_factory=dict)
    """The keys of the annotations of each control-plane Machine that is not being deleted."""


@dataclass(frozen=True, slots=True)
class GateGap:
    """A pool that the gate does not hold, and why."""

    pool: GatedPool
    cause: str
    fix_message: str = ""  # empty if the pool is meant to go without permits
    upgrade_message: str = ""  # if the provider is too old: to which release to upgrade it, and how
    is_about_release: bool = False  # no setting closes the gap, only another release
    is_about_runs: bool = False  # the config names another provider, which the policy ignores, but runs do not

    @property
    def contradicts_config(self) -> bool:
        return bool(self.fix_message)

    def describe_effect(self, subject: object) -> str:
        return f"no run can roll out {subject}" if self.is_about_runs else f"the gate does not hold {subject}"

    def __str__(self) -> str:
        return f"{self.describe_effect(self.pool)}: {self.cause}"


def collect_annotation_keys(machines: Iterable[Object]) -> dict[str, frozenset[str]]:
    """Return `GateEvidence.annotation_keys_by_machine` for the Machines of one Cluster."""
    annotations = {}
    for machine in machines:
        is_control_plane = get_label(machine, CONTROL_PLANE_LABEL) is not None
        if is_control_plane and not get_str(machine, "metadata", "deletionTimestamp"):
            annotations[get_str(machine, "metadata", "name")] = frozenset(get_dict(machine, "metadata", "annotations"))
    return annotations
