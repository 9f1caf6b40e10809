"""Which of the safeguards that `install` turns on are off, and which volumes nothing accounts for."""

from collections.abc import Iterator

from guards.core.gate.conditions.preconditions import is_ignored
from guards.core.gate.machines.accounting import gate_of
from guards.core.outcomes import Status
from guards.core.verdict import Finding
from guards.kube.capi.control_planes import registry
from guards.kube.fields import label
from guards.kube.ports import ManagementCluster
from guards.shared.preconditions import Probe, parse_probes
from guards.shared.storage import parse_storage
from guards.shared.strict import STEP_LABEL
from workflows.live.base_document import Document
from workflows.live.insight import Insight, Level, notice
from workflows.live.situation import Situation
from workflows.manifests.admission.protection import BUDGET_LABEL


class Safeguards(Document):
    """The installed settings that protect machines and data."""

    off: tuple[str, ...]
    """The keys of rollout.yaml that `install` turns on, and that are off. In watch mode, only `enforce`."""
    storage: tuple[str, ...] = ()
    """The `storage` entries, such as `rook (disks wiped)`."""


def safeguards(situation: Situation) -> Safeguards | None:
    """Return None if the WorkflowTemplate could not be read."""
    installed = situation.mode.installed
    if installed is None:
        return None
    if not installed.enforce:
        return Safeguards(off=("enforce",))
    off = []
    permit = dict(gate_of(situation.poll.snapshot).stored)
    if permit and label(permit, STEP_LABEL) is None:
        off.append("protect" if label(permit, BUDGET_LABEL) is None else "protect: strict")
    if installed.hooks and not situation.mode.tries_hooks:
        off.append("tryHooks")
    probes = [Probe.REFERENCES, Probe.HOSTS, Probe.IMAGES, Probe.LOCAL_VOLUMES]
    adapter = registry.of_provider(installed.control_plane_provider)
    if adapter and adapter.uses_talos:
        probes.append(Probe.TALOSCTL)
    if enabled := parse_probes(installed.preconditions).keys() - {Probe.STORAGE}:
        off += [f"preconditions.{probe}" for probe in probes if probe not in enabled]
        off += [] if installed.all_volumes else ["preconditions.allVolumes"]
    else:
        off.append("preconditions")
    storage = (f"{entry.kind} (disks {entry.disks})" for entry in parse_storage(installed.storage))
    return Safeguards(off=tuple(off), storage=tuple(storage))


def unaccounted_volumes(cluster: ManagementCluster, situation: Situation) -> Iterator[Insight]:
    """Yield the questions about volumes that the next run would ask. An active run reports its own."""
    from guards.probes.context import Tools
    from guards.probes.prober import Prober
    from workflows.live.checks import secrets_in

    poll = situation.poll
    is_enabled = poll.parameters.enforce and Probe.LOCAL_VOLUMES in parse_probes(poll.parameters.preconditions)
    if situation.live or not situation.mode.from_template or not is_enabled:
        return
    tools = Tools(secrets=secrets_in(cluster, situation.namespace))
    prober = Prober(cluster, poll.parameters, (Probe.LOCAL_VOLUMES,), tools, every_pool=True)
    outcomes = prober.with_results(poll.snapshot).probed.outcomes[Probe.LOCAL_VOLUMES]
    distinct = {outcome.text: outcome for outcome in outcomes if not is_ignored(poll, outcome)}  # each pool has them
    for outcome in distinct.values():
        if outcome.status is Status.UNKNOWN:
            yield Insight(level=Level.INFO, what=f"Whether every volume is accounted for is unknown: {outcome.text}")
        elif outcome.rule == "unguarded-volume":
            impact = "Runs wait for an answer." if outcome.status is Status.FAILED else "Runs do not wait for that."
            yield notice(Level.WARNING, Finding(outcome.rule, outcome.text, remedies=outcome.remedies), impact=impact)
