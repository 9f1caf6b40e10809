"""Check that a workflow controller picks up the runs: by its namespace, and by its instance ID."""

from collections.abc import Iterator

from guards.kube.access import WORKFLOW, WORKFLOW_TEMPLATE_KIND
from guards.kube.errors import KubeError
from guards.kube.fields import describe, items, label, mapping, whole
from guards.kube.ports import Object
from guards.shared.naming import INSTANCE_LABEL, WORKFLOW_TEMPLATE
from workflows.doctor.checks.installed import GRANT
from workflows.doctor.checks.programs import ARGO_RELEASES, release, running
from workflows.doctor.collect import trigger_parts
from workflows.doctor.controllers import IMAGE, Controller, config_map_of, managed_namespace
from workflows.doctor.facts import Facts
from workflows.doctor.kinds import CONFIG_MAP, CRON_WORKFLOW, SENSOR
from workflows.doctor.rows import Mark, Row, bad, good, unknown
from workflows.holding.deployments import dotted, version_of
from workflows.manifests.metadata import BACKSTOP
from workflows.submission.workflow import APPLY

EXPORT = "capi-rollout export"


def controller(facts: Facts) -> Iterator[Row]:
    """Check the version and readiness of the controller that is responsible for the runs."""
    served, argo = facts.version(WORKFLOW), facts.site.argo
    ours, others = responsible(facts), running(facts, IMAGE)
    if others and not ours:
        wanted = f"argo.namespace {argo.namespace} and {_instance(argo.instance_id, 'argo.instanceID')}"
        reasons = "; ".join(f"{describe(each)} {_mismatch(facts, each)}" for each in others)
        yield bad(f"no controller picks up runs with {wanted}: {reasons}", f"edit argo in rollout.yaml, then {EXPORT}")
        return
    row = release([each.deployment for each in ours], IMAGE, served)
    ready = [describe(each.deployment) for each in ours if _is_ready(each.deployment)]
    if row.mark is Mark.GOOD and len(ready) > 1:
        row = unknown(f"{' and '.join(ready)} all pick up the runs; separate controllers do not share mutexes")
    untested = [*_untested(ours[0].deployment)] if ours else []
    if row.mark is not Mark.GOOD or not untested:
        yield row
    yield from untested


def _untested(deployment: Object) -> Iterator[Row]:
    """Warn about a later minor release, which may change how Argo runs steps."""
    version, tested = version_of(deployment, IMAGE), ARGO_RELEASES[-1][:2]
    if version and version[:2] > tested:
        seen = f"{describe(deployment)} runs {dotted(version)}, but the newest tested release is {dotted(tested)}"
        yield unknown(f"{seen}; upgrade capi-rollout, or first roll a cluster that you can spare", "capi-rollout drill")


def responsible(facts: Facts) -> list[Controller]:
    """Return the workflow controllers that pick up the runs, ready ones first.

    Raises KubeError if none is found and some controller's settings could not be read.
    """
    found, errors = [], []
    for deployment in sorted(running(facts, IMAGE), key=_is_ready, reverse=True):
        try:
            if not _mismatch(facts, deployment):
                found.append(_controller(facts, deployment))
        except KubeError as error:
            errors.append(error)
    if errors and not found:
        raise errors[0]
    return found


def _is_ready(deployment: Object) -> bool:
    return bool(whole(deployment, "status", "readyReplicas"))


def _controller(facts: Facts, deployment: Object) -> Controller:
    return Controller(deployment, facts.get(CONFIG_MAP, *config_map_of(deployment)) or {})


def _mismatch(facts: Facts, deployment: Object) -> str:
    """Return why this Argo workflow controller would ignore the runs, or "" if it would pick them up.

    Its ConfigMap is not read if its command-line flags already restrict it to another namespace.
    """
    argo = facts.site.argo
    namespace = managed_namespace(deployment) or _controller(facts, deployment).namespace
    if namespace not in ("", argo.namespace):
        return f"watches only namespace {namespace}"
    instance_id = _controller(facts, deployment).instance_id
    return "" if instance_id == (argo.instance_id or "") else f"has {_instance(instance_id, 'instanceID')}"


def _instance(instance_id: str | None, key: str) -> str:
    return f"{key} {instance_id}" if instance_id else f"no {key}"


def labels(facts: Facts) -> Iterator[Row]:
    """Check that the applied WorkflowTemplate, Sensors and CronWorkflow carry the configured Argo instance ID."""
    site, namespace = facts.site, facts.site.argo.namespace
    starters: list[tuple[Object, Object, str]] = []
    if template := facts.get(WORKFLOW_TEMPLATE_KIND, namespace, WORKFLOW_TEMPLATE):
        starters.append((template, template, APPLY))
    sensors = (facts.get(kind, site.trigger_namespace, name) for kind, name in trigger_parts(site) if kind is SENSOR)
    for sensor in filter(None, sensors if site.events.enabled else ()):
        runs = (mapping(each, "template", "k8s", "source", "resource") for each in items(sensor, "spec", "triggers"))
        starters += [(sensor, run, GRANT) for run in runs]
    if site.backstop and (cron := facts.get(CRON_WORKFLOW, namespace, BACKSTOP)):
        starters.append((cron, cron, GRANT))
    wanted = _instance(site.argo.instance_id, "argo.instanceID")
    stale = dict.fromkeys(
        bad(f"{describe(owner)} has {_instance(found, 'instance ID')}, rollout.yaml {wanted}", f"{EXPORT} && {apply}")
        for owner, labelled, apply in starters
        if (found := label(labelled, INSTANCE_LABEL)) != site.argo.instance_id
    )
    yield from stale
    if starters and not stale:
        yield good(wanted)
