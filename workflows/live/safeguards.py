"""Summarize which safeguards are off: the optional protections in rollout.yaml, such as `protect`."""

from guards.core.gate.machines.accounting import gate_of
from guards.kube.fields import get_label
from guards.probes.hosts import INVENTORY_READERS
from guards.shared.storage import parse_storage
from guards.shared.strict import SCALE_DOWN_STEP_LABEL
from workflows.live.base_document import Document
from workflows.live.situation import Situation
from workflows.manifests.admission.protection_cel import BUDGET_LABEL
from workflows.safeguards import find_disabled_safeguards


class Safeguards(Document):
    """The installed settings that protect machines and data."""

    off: tuple[str, ...]
    """The keys of rollout.yaml that `install` turns on, and that are off. In watch mode, only `enforce`."""
    storage: tuple[str, ...] = ()
    """The `storage` entries, such as `rook (disks wiped)`."""


def summarize_safeguards(situation: Situation) -> Safeguards | None:
    """Return the safeguards that are off and the storage entries, or None if the WorkflowTemplate is unreadable."""
    installed = situation.mode.installed_parameters
    if installed is None:
        return None

    # The level of `protect` is read from the labels that it puts on the RolloutPermit. Without one, it is unknown.
    permit = dict(gate_of(situation.poll.snapshot).raw_object)
    disabled_keys = find_disabled_safeguards(
        installed,
        is_protected=get_label(permit, BUDGET_LABEL) is not None,
        is_strict=not permit or get_label(permit, SCALE_DOWN_STEP_LABEL) is not None,
        tries_hooks=situation.mode.has_hook_trials,
        can_check_hosts=any(
            pool.infrastructure_provider in INVENTORY_READERS for pool in situation.poll.snapshot.pools
        ),
    )
    storage = (f"{entry.kind} (disks {entry.disks})" for entry in parse_storage(installed.storage))
    return Safeguards(off=disabled_keys, storage=tuple(storage))
