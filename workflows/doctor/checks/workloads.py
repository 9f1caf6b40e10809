"""Check that a replacement looks after the applications on a Node, and their volumes.

Sidero Labs' Talos provider removes control-plane machines without draining them. PodDisruptionBudgets do not protect
the applications on those Nodes, and a database's primary stops without a switchover.

A volume is accounted for if `storage` or `volumes` says what protects its data during a replacement. A cluster's survey
lists the other volumes as questions, each with the config lines that would answer it.
"""

from collections.abc import Iterator

from guards.kube.capi.control_planes.adapter import Adapter
from guards.kube.capi.control_planes.talos import TALOS
from workflows.connect.volumes import VolumeSurvey, machine_holds_note
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.rows import ResultRow, Severity, good, warning_row
from workflows.plan.undrained import DRAIN_DOCS, ControlPlaneWorkloads
from workflows.site import Cluster, Site
from workflows.site.cluster_parameters import drains_control_plane

_ENABLE_WORKLOADS_ADVICE = "set preconditions.workloads: true in rollout.yaml,\nthen run `capi-rollout install`"


def check_applications(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Yield a row for each cluster whose control plane has Sidero Labs' Talos provider."""
    clusters = [cluster for cluster in facts.site.clusters if _skips_drain(facts.adapter_of(cluster))]
    if not clusters:
        yield good("not needed: no control plane has Sidero Labs' Talos provider")
    for cluster in clusters:
        name = f"{cluster.namespace}/{cluster.name}"
        if drains_control_plane(facts.site, cluster):
            yield good("runs drain the control-plane Nodes").for_cluster(name)
        elif name in facts.undrained_workloads:  # `install` omits a cluster that awaits `connect`
            yield _check_undrained(facts.site, cluster, facts.undrained_workloads[name]).for_cluster(name)


def _check_undrained(site: Site, cluster: Cluster, undrained: ControlPlaneWorkloads) -> ResultRow:
    """Return the result for one cluster. If its pods could not be read, advise how to give runs access to them."""
    if not undrained.warning_message:
        return good("the control-plane Nodes are tainted, and run no application")
    if not undrained.read_error:
        return warning_row(
            undrained.warning_message, f"move the applications to workers,\nor let runs drain them: {DRAIN_DOCS}"
        )

    # The pods could not be read.
    if not site.enforces(cluster):
        # No command would clear this warning, because `connect` grants no access to pods in watch mode.
        return good("not enabled: its pods are not read in watch mode")
    if not (site.preconditions.workloads or site.preconditions.local_volumes):  # either grants access to pods
        return warning_row(undrained.warning_message, _ENABLE_WORKLOADS_ADVICE)
    return warning_row(undrained.warning_message, f"capi-rollout connect --cluster {cluster.namespace}/{cluster.name}")


def check_volumes(facts: DoctorFacts) -> Iterator[ResultRow]:
    for cluster, survey in facts.volume_surveys.items():
        if isinstance(survey, str):
            message = f"{cluster}: its volumes could not be read from this machine: {survey}"
            yield warning_row(message, f"capi-rollout drill --cluster {cluster}")
        else:
            yield from _report_survey(cluster, survey)
    if not facts.volume_surveys:
        yield good("not enabled: runs read no volumes without enforce and preconditions.allVolumes")


def _report_survey(cluster: str, survey: VolumeSurvey) -> Iterator[ResultRow]:
    """Yield a row for each open question. It is a failure if those volumes would hold a rollout, else a warning."""
    for question in survey.questions:
        alternatives = ";\nor ".join(remedy.text for remedy in question.remedies)
        severity = Severity.BAD if question.blocks_runs else Severity.UNKNOWN
        fix = f"{alternatives};\nthen run `capi-rollout install`"
        yield ResultRow(severity, f"{cluster}: {question.message}", fix)
    if survey.machine_holds:
        yield warning_row(f"{cluster}: {machine_holds_note(survey.machine_holds, held=True)}")

    is_empty = survey == VolumeSurvey()
    if is_empty:
        yield good(f"{cluster}: every bound volume is accounted for")


def _skips_drain(adapter: Adapter | None) -> bool:
    return adapter is not None and adapter.provider == TALOS.provider
