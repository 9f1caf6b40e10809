"""Survey the whole workload cluster: which Deployments, StatefulSets and DaemonSets do not work now.

A survey lists all pods, and keeps only a few values of each. `guards.core.gate.replacements.cluster_baseline` decides
which of the broken workloads count against the rollout.
"""

import sys
from dataclasses import dataclass, replace
from datetime import timedelta
from functools import partial

from guards.core.workloads import BrokenWorkload, Regression, Survey
from guards.kube.access import ANY_LABELS, CLUSTER_WIDE
from guards.kube.ports import Object
from guards.shared.workload_waivers import for_any_node
from guards.storage.volumes import POD
from guards.workloads import messages
from guards.workloads.controllers import CONTROLLER_KINDS, Controller
from guards.workloads.needs import NodeRequirements
from guards.workloads.pods import Pod, read_pod
from guards.workloads.reader import WorkloadReader
from guards.workloads.templates import TemplateWatch

_NO_REQUIREMENTS = NodeRequirements()


@dataclass(slots=True)
class _PodTally:
    """The pods of one workload, or a single pod."""

    workload_name: str
    works: bool = False  # whether any of them does
    worst_pod: Pod | None = None  # one that is crashing, or else one that does not work
    usual_run: timedelta | None = None
    is_broken_on_several_nodes: bool = False

    def add(self, other: _PodTally) -> None:
        self.works |= other.works
        if other.worst_pod and self.worst_pod and other.worst_pod.node_name != self.worst_pod.node_name:
            self.is_broken_on_several_nodes = True
        if other.worst_pod and not (self.worst_pod and self.worst_pod.is_crashing):
            self.worst_pod = other.worst_pod
        self.usual_run = min(filter(None, (self.usual_run, other.usual_run)), default=None)


def list_controllers(reader: WorkloadReader) -> list[Controller]:
    return [controller for kind in CONTROLLER_KINDS for controller in reader.controllers(kind, CLUSTER_WIDE)]


def survey_cluster(reader: WorkloadReader, templates: TemplateWatch) -> Survey:
    """Return what does not work. Without `reader.history`, also return how often the workloads restart."""
    tallies = _tally_pods(reader)
    controllers = list_controllers(reader)  # after the pods, so that any template which they have is seen
    templates.observe(controllers, reader.now)

    idle_names = []
    broken = []
    node_names: set[str] | None = None
    for controller in controllers:
        name = str(controller)
        tally = tallies.get(name)
        if not controller.wanted_pods:
            idle_names.append(name)
            continue
        regression = _find_regression(reader, controller, tally or _PodTally(name))
        if regression is None:
            continue

        if controller.pinned_node and node_names is None:
            node_names = {each for names in reader.node_names(ANY_LABELS) for each in names}
        if controller.pinned_node and controller.pinned_node not in (node_names or ()):
            idle_names.append(name)
            continue
        workload = BrokenWorkload(name, regression, controller.created_at, templates.was_updated(name))
        workload = replace(workload, is_broken_elsewhere=tally is not None and tally.is_broken_on_several_nodes)
        broken.append(_with_its_node(reader, controller, workload))
        templates.note_broken(name, reader.now)

    began_at = reader.now.replace(microsecond=0)
    created_at = {str(controller): controller.created_at for controller in controllers if controller.created_at}
    return Survey(
        began_at=began_at,
        is_first=reader.history is None,
        broken=tuple(broken),
        idle_names=tuple(idle_names),
        idle_created_at={name: created_at[name] for name in idle_names if name in created_at},
        # Creation times have whole seconds, so a workload can still follow with the time at which the survey began.
        newest_created_at=max((each for each in created_at.values() if each < began_at), default=None),
        usual_run_seconds=_usual_run_seconds(tallies) if reader.history is None else {},
    )


def _with_its_node(reader: WorkloadReader, controller: Controller, workload: BrokenWorkload) -> BrokenWorkload:
    """Add what `NODE` stands for in a waiver of this workload, and put that word into the waiver that is printed."""
    regression = workload.regression
    node_names: tuple[str, ...] = (controller.pinned_node, regression.node_name)
    is_for_one_node = False
    if (labels := controller.node_requirements.mandatory_labels) and not controller.pinned_node:
        selected = reader.node_names(",".join(sorted(labels)))
        is_for_one_node = len(selected) <= 1
        if is_for_one_node and selected:
            node_names += selected[0]

    waiver_name = for_any_node(regression.waiver_name, node_names)
    return replace(
        workload,
        regression=replace(regression, waiver_name=waiver_name),
        node_names=node_names,
        may_name_a_former_node=is_for_one_node and waiver_name == regression.waiver_name,
    )


def _find_regression(reader: WorkloadReader, controller: Controller, tally: _PodTally) -> Regression | None:
    pod = tally.worst_pod
    counts_crashes = reader.history is not None
    if pod and pod.is_crashing and (counts_crashes or not tally.works):
        return messages.broken_pod_regression(controller, "keeps crashing", pod, claims=[])
    if tally.works:
        return None
    if pod:
        return messages.broken_pod_regression(
            controller, "has no working pod", reader.with_latest_event(pod), claims=[]
        )
    return messages.missing_replica_regression(controller, "has no working pod")


def _usual_run_seconds(tallies: dict[str, _PodTally]) -> dict[str, int]:
    seconds_by_name = {}
    for name, tally in tallies.items():
        is_crashing = tally.worst_pod and tally.worst_pod.is_crashing
        if tally.works and is_crashing:
            seconds_by_name[name] = 0
        elif tally.usual_run and not is_crashing:
            seconds_by_name[name] = int(tally.usual_run.total_seconds())
    return seconds_by_name


def _tally_pods(reader: WorkloadReader) -> dict[str, _PodTally]:
    tallies: dict[str, _PodTally] = {}
    for tally in reader.client.list(POD, CLUSTER_WIDE, ANY_LABELS, partial(_tally_pod, reader)):
        if tally is None:
            continue
        if tally.workload_name in tallies:
            tallies[tally.workload_name].add(tally)
        else:
            tallies[tally.workload_name] = tally
    return tallies


def _tally_pod(reader: WorkloadReader, manifest: Object) -> _PodTally | None:
    """Return little enough of the pod to keep every pod of a large cluster in memory, even if all are broken."""
    pod = read_pod(manifest, reader.now, reader.history)
    if pod.has_ended or not pod.is_recreated_on_eviction:
        return None
    tally = _PodTally(sys.intern(pod.workload_name), works=pod.is_healthy, usual_run=pod.usual_run)
    if not pod.is_healthy:
        tally.worst_pod = replace(pod, labels={}, node_requirements=_NO_REQUIREMENTS, claim_names=(), restart_counts={})
    return tally
