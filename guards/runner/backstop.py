"""The `backstop` step: check each namespace once and start the runs whose trigger event was lost.

A failed read or create is logged and fails the step, but does not prevent other runs from being started.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from guards.core.rollout.resync import ControlPlaneGeneration, Need, StartDecision, judge
from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.access import CLUSTER, TALOS_CONTROL_PLANE, WORKFLOW
from guards.kube.argo.triggered import triggered_run
from guards.kube.capi.control_planes import registry
from guards.kube.capi.control_planes.served import first_served
from guards.kube.errors import Conflict, KubeError, Malformed, NotFound
from guards.kube.fields import is_deleting, items, label, required, spec_changed_at, text, whole
from guards.kube.ports import Clock, ManagementCluster, Object
from guards.output.journal import Journal
from guards.parameters import BackstopParameters
from guards.shared.cli_hints import cli_hint
from guards.shared.naming import CLUSTER_LABEL

_NEXT = {
    Exit.UNREACHABLE: "the next resync retries",
    Exit.FORBIDDEN: "next: kubectl apply -k overlay/management/capi-rollout",
}


@dataclass(frozen=True, slots=True)
class Report:
    """The outcome of checking one control plane or one namespace for a rollout whose trigger event was lost."""

    text: str
    exit: Exit = Exit.DONE
    started: bool = False


def run_backstop(cluster: ManagementCluster, clock: Clock, journal: Journal, parameters: BackstopParameters) -> Result:
    """Check every namespace once, and start the runs whose trigger event was lost.

    If anything fails, the result has the exit code of the first failure.
    """
    reports = []
    for entry in parameters.control_planes or [f"{each}/{TALOS_CONTROL_PLANE}" for each in parameters.namespaces]:
        namespace, _, kind = entry.partition("/")
        for report in _namespace(cluster, clock, parameters, namespace, kind):
            journal.line(clock.now(), report.text)
            reports.append(report)
    return journal.end(clock.now(), _ending(reports))


def _ending(reports: list[Report]) -> Result:
    wrong = [report for report in reports if report.exit]
    worth_saying = [*wrong, *(report for report in reports if report.started)]
    quiet = f"nothing to start: {'; '.join(report.text for report in reports)}"
    return Result(wrong[0].exit if wrong else Exit.DONE, "; ".join(report.text for report in worth_saying) or quiet)


def _namespace(
    cluster: ManagementCluster, clock: Clock, parameters: BackstopParameters, namespace: str, kind: str
) -> Iterator[Report]:
    if not (adapters := registry.of_kind(kind)):
        yield Report(f"{registry.unsupported(kind)}; next: capi-rollout export, and sync", Exit.CONTRACT)
        return
    try:
        found = first_served(adapters, lambda each: cluster.list(each.kind, namespace, "", read_generation))
    except KubeError as error:
        yield _failed(f"{kind}s in {namespace}", error)
        return
    if not found:
        yield Report(f"no {kind} in namespace {namespace}")
    for generation in found:
        yield (
            _one(cluster, clock, parameters, generation)
            if isinstance(generation, ControlPlaneGeneration)
            else _failed("unreadable", generation)
        )


def _one(
    cluster: ManagementCluster, clock: Clock, parameters: BackstopParameters, generation: ControlPlaneGeneration
) -> Report:
    if f"{generation.namespace}/{generation.cluster}" in parameters.skip_clusters:
        return Report(f"{generation} has `trigger: false`")
    try:
        decision = judge(generation, _exists(cluster, parameters.workflow_namespace, generation.run), clock.now())
        return _follow(cluster, parameters, generation, decision)
    except KubeError as error:
        return _failed(str(generation), error)


def _follow(
    cluster: ManagementCluster,
    parameters: BackstopParameters,
    generation: ControlPlaneGeneration,
    decision: StartDecision,
) -> Report:
    namespace = parameters.workflow_namespace
    seen = f"{generation} {decision.why}"
    if decision.need is Need.UNKNOWN:
        return Report(f"{seen}; next: {cli_hint('submit', generation.cluster, generation.namespace)}", Exit.REFUSED)
    if decision.need is Need.NOTHING:
        return Report(seen)
    values = {
        "clusterName": generation.cluster,
        "clusterNamespace": generation.namespace,
        "tcpGeneration": str(generation.generation),
    }
    try:
        cluster.create(WORKFLOW, namespace, triggered_run(generation.run, namespace, values, parameters.instance_id))
    except Conflict:
        return Report(f"{generation} already has run {generation.run}")
    return Report(f"{seen}: started {generation.run}", started=True)


def _exists(cluster: ManagementCluster, namespace: str, name: str) -> bool:
    try:
        cluster.get(WORKFLOW, namespace, name)
    except NotFound:
        return False
    return True


def _failed(what: str, error: KubeError) -> Report:
    following = _NEXT.get(error.exit)
    return Report(f"{what}: {error}" + (f"; {following}" if following else ""), error.exit)


def read_generation(item: Object) -> ControlPlaneGeneration | Malformed:
    """Parse a control plane's generation.

    A parse error is returned instead of raised, so that the caller can go on to the other control planes.
    """
    try:
        kind = required(item, "kind")
        labelled = all(each.labelled for each in registry.of_kind(kind))
        generation = whole(item, "metadata", "generation")
        if not generation:
            raise Malformed(f"{kind} {text(item, 'metadata', 'name')}: metadata.generation is {generation}")
        return ControlPlaneGeneration(
            namespace=required(item, "metadata", "namespace"),
            name=required(item, "metadata", "name"),
            uid=required(item, "metadata", "uid"),
            generation=generation,
            cluster=(label(item, CLUSTER_LABEL) or "") if labelled else _owning_cluster(item),
            deleting=is_deleting(item),
            changed_at=spec_changed_at(item),
            kind=kind,
            labelled=labelled,
        )
    except Malformed as error:
        return error


def _owning_cluster(item: Object) -> str:
    owners = items(item, "metadata", "ownerReferences")
    return next((text(each, "name") for each in owners if text(each, "kind") == CLUSTER.name), "")
