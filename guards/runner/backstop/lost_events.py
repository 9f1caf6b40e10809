"""Check the control planes of each namespace, and start the runs whose trigger event was lost.

Argo Events starts one run for each `metadata.generation` of a control plane, but misses a change that happens while it
is down. The run's name follows from the generation, so the backstop can tell that a run is missing, and cannot create
it twice.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from datetime import datetime
from functools import partial

from guards.core.request_record import RequestRecord
from guards.core.requests.lost_events import (
    ControlPlaneGeneration,
    RunNeed,
    StartDecision,
    TriggeredRun,
    decide_missed_run,
    decide_start,
    leave_to_a_person,
)
from guards.exits import Exit
from guards.kube.access import ANY_LABELS, CLUSTER, TALOS_CONTROL_PLANE, WORKFLOW
from guards.kube.argo.starts import read_triggered_run
from guards.kube.argo.triggered import build_triggered_run
from guards.kube.capi.conditions import rolling_out_since
from guards.kube.capi.control_planes import registry
from guards.kube.capi.control_planes.registry import request_first_served
from guards.kube.errors import Conflict, KubeError, Malformed, NotServed
from guards.kube.fields import get_int, get_label, get_list, get_str, is_deleting, require_str, spec_changed_at
from guards.kube.lease.lock import UnreadableLease
from guards.kube.lease.requests import read_request_record, update_request_record
from guards.kube.ports import Clock, ManagementCluster, Object
from guards.parameters import Parameters
from guards.runner.backstop.reports import BackstopReport, error_report
from guards.shared.messages.advised_runs import AdvisedRun
from guards.shared.messages.cli_hints import INSTALL_HINT
from guards.shared.naming import CLUSTER_LABEL
from guards.subcommand_parameters import NO_CONTROL_PLANES, BackstopParameters, BackstopStarts


@dataclass(frozen=True)
class LostEventCheck:
    """One search for missing runs, made by the periodic `backstop` step."""

    api: ManagementCluster
    clock: Clock
    parameters: BackstopParameters
    backstop_created_at: datetime | None

    def start_missed_runs(self) -> Iterator[BackstopReport]:
        if self.parameters.starts is BackstopStarts.NOTHING or self.parameters.control_planes == (NO_CONTROL_PLANES,):
            return

        entries = list(self.parameters.control_planes)
        if not entries:
            entries = [f"{namespace}/{TALOS_CONTROL_PLANE}" for namespace in self.parameters.namespaces]
        kinds_by_namespace: dict[str, list[str]] = {}
        for entry in entries:
            namespace, _, kind = entry.partition("/")
            kinds_by_namespace.setdefault(namespace, []).append(kind)
        for namespace, kinds in kinds_by_namespace.items():
            yield from self._check_namespace(namespace, kinds)

    def _check_namespace(self, namespace: str, kinds: list[str]) -> Iterator[BackstopReport]:
        """Check the control planes of these kinds. A kind that is not installed is an error only if none of them is.

        A cluster that names no provider contributes every supported kind.
        """
        unserved = []
        for kind in kinds:
            try:
                yield from self._check_kind(namespace, kind)
            except NotServed as error:
                unserved.append(error_report(f"{kind}s in {namespace}", error))
        if len(unserved) == len(kinds):
            yield from unserved

    def _check_kind(self, namespace: str, kind: str) -> Iterator[BackstopReport]:
        """Raises NotServed."""
        kinds = registry.versioned_kinds(kind)
        if not kinds:
            problem = registry.unsupported_kind_message(kind)
            yield BackstopReport(f"{problem}; next: {INSTALL_HINT}", Exit.CONTRACT)
            return
        try:
            generations = request_first_served(
                kinds, lambda versioned: self.api.list(versioned, namespace, ANY_LABELS, read_generation)
            )
        except NotServed:
            raise
        except KubeError as error:
            yield error_report(f"{kind}s in {namespace}", error)
            return

        if not generations:
            yield BackstopReport(f"no {kind} in namespace {namespace}")
        for generation in generations:
            if isinstance(generation, Malformed):
                yield error_report("unreadable", generation)
            elif self._needs_checking(generation):
                yield self._check_control_plane(generation)

    def _needs_checking(self, generation: ControlPlaneGeneration) -> bool:
        """Return whether this step should look for the control plane's run.

        The Clusters of rollout.yaml are divided among the backstop's Argo steps, and each step always checks its own.
        It cannot ignore the others, because a Cluster that rollout.yaml does not list is assigned to no step.
        """
        assigned_clusters = self.parameters.clusters
        if not assigned_clusters or not generation.cluster_name:
            return True
        if f"{generation.namespace}/{generation.cluster_name}" in assigned_clusters:
            return True
        # To save requests, look for another Cluster's run only if a missing one would be started.
        return decide_start(generation, has_run=False, now=self.clock.now()).need is RunNeed.START

    def _check_control_plane(self, generation: ControlPlaneGeneration) -> BackstopReport:
        """Start the run for this generation, unless it exists, is recorded or too old, or triggers are disabled."""
        name = f"{generation.namespace}/{generation.cluster_name}"
        if name in self.parameters.skip_clusters:
            return BackstopReport(f"{generation} has `trigger: false`")
        is_listed = name in self.parameters.clusters  # otherwise this step may not read its Lease
        try:
            record = read_request_record(self.api, _lease_parameters(generation)) if is_listed else RequestRecord()
            run = TriggeredRun.MISSING
            if not generation.is_recorded_in(record):  # otherwise the Workflow does not matter
                run = read_triggered_run(self.api, self.parameters.workflow_namespace, generation.workflow_name)
            decision = decide_missed_run(generation, record, run, self.backstop_created_at, self.clock.now())
            if decision.waiting_since and is_listed:
                leave = partial(leave_to_a_person, generation=generation, since=decision.waiting_since)
                update_request_record(self.api, _lease_parameters(generation), leave)
            return self._act_on_decision(generation, decision)
        except (KubeError, UnreadableLease) as error:
            return error_report(str(generation), error)

    def _act_on_decision(self, generation: ControlPlaneGeneration, decision: StartDecision) -> BackstopReport:
        namespace = self.parameters.workflow_namespace
        summary = f"{generation} {decision.reason}"
        if decision.need is RunNeed.UNKNOWN:
            run = AdvisedRun(generation.cluster_name, generation.namespace)
            return BackstopReport(f"{summary}; next: {run}", Exit.REFUSED)
        if decision.need is RunNeed.NOTHING:
            return BackstopReport(summary)

        values = {
            "clusterName": generation.cluster_name,
            "clusterNamespace": generation.namespace,
            "tcpGeneration": str(generation.generation),
        }
        try:
            workflow = build_triggered_run(generation.workflow_name, namespace, values, self.parameters.instance_id)
            self.api.create(WORKFLOW, namespace, workflow)
        except Conflict:
            return BackstopReport(f"{generation} already has run {generation.workflow_name}")
        return BackstopReport(f"{summary}: started {generation.workflow_name}", is_noteworthy=True)


def _lease_parameters(generation: ControlPlaneGeneration) -> Parameters:
    return Parameters(cluster_name=generation.cluster_name, cluster_namespace=generation.namespace)


def read_generation(control_plane: Object) -> ControlPlaneGeneration | Malformed:
    """Return a parse error instead of raising it, so that the caller can go on to the other control planes."""
    try:
        kind = require_str(control_plane, "kind")
        uses_label = all(adapter.labelled for adapter in registry.adapters_for_kind(kind))
        generation = get_int(control_plane, "metadata", "generation")
        if not generation:
            raise Malformed(f"{kind} {get_str(control_plane, 'metadata', 'name')}: metadata.generation is {generation}")
        return ControlPlaneGeneration(
            namespace=require_str(control_plane, "metadata", "namespace"),
            name=require_str(control_plane, "metadata", "name"),
            uid=require_str(control_plane, "metadata", "uid"),
            generation=generation,
            cluster_name=_cluster_name(control_plane, from_label=uses_label),
            is_deleting=is_deleting(control_plane),
            spec_changed_at=spec_changed_at(control_plane),
            kind=kind,
            uses_cluster_name_label=uses_label,
            rolling_out_since=rolling_out_since(control_plane),
        )
    except Malformed as error:
        return error


def _cluster_name(control_plane: Object, *, from_label: bool) -> str:
    """Return the name of the control plane's Cluster, or "". Some kinds have it in a label, others as their owner."""
    if from_label:
        return get_label(control_plane, CLUSTER_LABEL) or ""
    for owner in get_list(control_plane, "metadata", "ownerReferences"):
        if get_str(owner, "kind") == CLUSTER.name:
            return get_str(owner, "name")
    return ""
