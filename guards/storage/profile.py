"""What a `storage` entry of rollout.yaml expands to.

One line such as `{kind: rook, disks: wiped}` stands for health checks, hooks, waivers and permissions in the workload
cluster. Each system's `profile` module returns them as a `StorageProfile`.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from importlib import import_module

from guards.shared.argo.hooks import Phase
from guards.shared.check_specs import Check
from guards.shared.storage import StorageEntry
from guards.shared.workload_access import AccessRule

STEP_READ_GRANTS = (AccessRule(group="", resources=("nodes",), verbs=("get",)),)
"""What the read-only account needs for any system that has steps."""
HOOK_MARGIN_SECONDS = 180
"""How much a hook's timeout exceeds `retry_timeout_seconds`, for starting the pod and undoing a preparation."""
_RETRY_SECONDS = 300
_AFTER_MACHINE_RETRY_SECONDS = 600


@dataclass(frozen=True, slots=True)
class StepProfile:
    """A storage step, which runs as a hook."""

    summary: str
    """What it does, in a few words for `plan`."""
    needs_write_access: bool = False
    """Whether it gets the kubeconfig that may change the storage system, besides the read-only one."""


@dataclass(frozen=True, slots=True)
class StorageProfile:
    """The health checks, steps, waivers and permissions that one `storage` entry stands for."""

    checks: tuple[Check, ...]
    steps: Mapping[Phase, StepProfile] = field(default_factory=dict)
    pdb_waivers: tuple[str, ...] = ()
    """Waivers for the PodDisruptionBudgets that the system's operator lifts by itself."""
    read_access_rules: tuple[AccessRule, ...] = ()
    """What the read-only account needs, besides the objects of `checks`."""
    write_access_rules: tuple[AccessRule, ...] = ()
    """What the account of the steps that change something needs."""
    testing_caveat: str = ""
    """How far the system was tested, if not completely. Shown wherever it is offered."""
    manual_cleanup_message: str = ""
    """The instructions for cleaning up by hand, if a machine was removed before its data was recorded."""
    skipped_drain_message: str = ""
    """What happens if a Node with data is deleted without a drain. Empty if the system does not rely on one."""

    @property
    def needs_write_access(self) -> bool:
        return any(step.needs_write_access for step in self.steps.values())


def retry_timeout_seconds(entry: StorageEntry, phase: Phase) -> int:
    """Return for how many seconds a step retries after a refusal."""
    if phase is Phase.AFTER_MACHINE:
        return entry.grace_seconds + _AFTER_MACHINE_RETRY_SECONDS
    return _RETRY_SECONDS


def load_storage_profile(entry: StorageEntry) -> StorageProfile:
    """Load the `profile` module of the entry's storage system, and return the entry's profile."""
    profile: StorageProfile = import_module(f"guards.storage.{entry.kind}.profile").profile(entry)
    return profile
