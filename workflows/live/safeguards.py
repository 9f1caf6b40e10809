"""Summarize which safeguards are off: the optional protections in rollout.yaml, such as `protect`."""

from guards.core.gate.machines.accounting import gate_of
from guards.kube.capi.control_planes import registry
from guards.kube.fields import get_label
from guards.parameters import Parameters
from guards.shared.preconditions import Probe, parse_probes
from guards.shared.storage import parse_storage
from guards.shared.strict import SCALE_DOWN_STEP_LABEL
from workflows.live.base_document import Document
from workflows.live.situation import Situation
from workflows.manifests.admission.protection_cel import BUDGET_LABEL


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
    if not installed.enforce:
        return Safeguards(off=("enforce",))

    disabled_keys = []
    # The level of `protect` is read from the labels that it puts on the RolloutPermit.
    permit = dict(gate_of(situation.poll.snapshot).raw_object)
    if permit and get_label(permit, SCALE_DOWN_STEP_LABEL) is None:
        has_basic_protection = get_label(permit, BUDGET_LABEL) is not None
        disabled_keys.append("protect: strict" if has_basic_protection else "protect")
    if installed.hooks and not situation.mode.has_hook_trials:
        disabled_keys.append("tryHooks")
    disabled_keys += _disabled_preconditions(installed)

    storage = (f"{entry.kind} (disks {entry.disks})" for entry in parse_storage(installed.storage))
    return Safeguards(off=tuple(disabled_keys), storage=tuple(storage))


def _disabled_preconditions(installed: Parameters) -> list[str]:
    """Return the keys of the preconditions that are off, or only `preconditions` if all of them are."""
    # The storage probe has no key under `preconditions`.
    enabled = parse_probes(installed.preconditions).keys() - {Probe.STORAGE}
    if not enabled and not installed.compares_workloads:
        return ["preconditions"]

    probes = [Probe.REFERENCES, Probe.HOSTS, Probe.IMAGES, Probe.LOCAL_VOLUMES]
    adapter = registry.adapter_for_provider(installed.control_plane_provider)
    if adapter and adapter.uses_talos:
        probes.append(Probe.TALOSCTL)

    keys = [f"preconditions.{probe}" for probe in probes if probe not in enabled]
    if not installed.all_volumes:
        keys.append("preconditions.allVolumes")
    if not installed.compares_workloads:
        keys.append("preconditions.workloads")
    return keys
