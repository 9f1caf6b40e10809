"""`stop --after-machine`: have a run finish the current machine, and take no other."""

from guards.core.request_record import fingerprint, is_of_run
from guards.exits import Exit
from guards.kube.access import WORKFLOW, WORKFLOW_TEMPLATE_KIND
from guards.kube.argo.triggered import run_workflow
from guards.kube.fields import label, mapping
from guards.kube.ports import ManagementCluster, Object
from guards.parameters import Scope
from guards.shared.naming import INSTANCE_LABEL, STOP_AFTER_MACHINE, SUBMITTED_BY, WORKFLOW_TEMPLATE
from workflows.live.edit import edit
from workflows.live.gate import is_gated
from workflows.live.next_run import about_runs, unacknowledged
from workflows.live.run import Run
from workflows.live.situation import Situation
from workflows.live.stopped import finishing_prefix, knows_stops, to_finish
from workflows.status.stop import after_stop, end_queued, record_stop, stop
from workflows.terminal.person import whoami
from workflows.terminal.problem import Problem


def needs_a_run(now: Situation) -> bool:
    """Return whether a machine may be under way. If not, a plain stop does the same. Raises Problem."""
    if not is_gated(now.poll.snapshot):
        raise _refusal(now, "the gate is not in effect, so only `brake` can keep Cluster API from the next machine")
    if now.unread:
        raise _refusal(now, f"could not read {now.unread[0]}")
    run = _begun_run(now)
    # A run that waits for the fleet's slot has no pod, and would notice the request only at its turn.
    return bool(to_finish(now)) or (run is not None and not run.in_queue)


def stop_after_machine(cluster: ManagementCluster, now: Situation) -> list[str]:
    """Ask the active run, or else start one, and return the lines to print. Raises Problem before any change."""
    run = _begun_run(now)
    is_proven = (run.stops_after_machine or is_of_run(now.record, run.uid)) if run else knows_stops(now)
    if not is_proven:
        raise _refusal(now, "the last run has recorded no request, so its image may be too old, and take every machine")
    if run is None and (failures := unacknowledged(now)):
        raise _refusal(now, f"a new run would be refused, because {failures[0].text}")

    lines = [*record_stop(cluster, now)]
    lines += end_queued(cluster, now, [queued for queued in now.queued if queued.origin.is_automatic])
    if now.live and now.live is not run:
        lines.append(f"{now.live.name} {stop(cluster, now.namespace, now.live)}")
    if run:
        edit(cluster, WORKFLOW, now.namespace, run.name, _asked_to_stop)
    name = run.name if run else _start_a_run(cluster, now)
    lines += [
        f"{name} finishes the current machine, and takes no other. To follow it:",
        f"  {about_runs('watch', now)}",
    ]
    return [*lines, *after_stop(now)]


def _begun_run(now: Situation) -> Run | None:
    """Return the run to ask. Nothing shows the release of one that has not begun, so that is stopped instead."""
    for run in filter(None, (now.live, *now.queued)):
        has_begun = is_of_run(now.record, run.uid) or now.lease_state.progress_run == run.uid
        if (has_begun or run.stops_after_machine) and not run.shutdown:
            return run
    return None


def _refusal(now: Situation, why: str) -> Problem:
    cluster = now.poll.snapshot.cluster.name
    command = about_runs("stop" if now.live and not now.live.shutdown else "explain", now)
    return Problem(Exit.REFUSED, f"{cluster} cannot stop after a machine: {why}. Nothing was changed. Next: {command}")


def _asked_to_stop(workflow: Object) -> Object:
    """Also lift Argo's Suspend, under which no hook starts. That grants no approval."""
    metadata = workflow["metadata"]
    annotations = mapping(workflow, "metadata", "annotations") | {STOP_AFTER_MACHINE: metadata["name"]}
    spec = {key: value for key, value in workflow["spec"].items() if key != "suspend"}
    return workflow | {"metadata": metadata | {"annotations": annotations}, "spec": spec}


def _start_a_run(cluster: ManagementCluster, now: Situation) -> str:
    """The name is not left to the API server, because the annotation must hold it from the start."""
    snapshot, request = now.poll.snapshot, now.record.request
    name = finishing_prefix(now) + fingerprint(snapshot.cluster.uid, str(snapshot.server_time))
    arguments = {
        **(request.submission.arguments if request else {}),
        "clusterName": snapshot.cluster.name,
        "clusterNamespace": snapshot.cluster.namespace,
        "scope": (Scope.WORKERS if snapshot.unsupported_control_plane else Scope.ALL).value,
    }
    template = cluster.get(WORKFLOW_TEMPLATE_KIND, now.namespace, WORKFLOW_TEMPLATE)
    workflow = run_workflow({"name": name}, now.namespace, arguments, label(template, INSTANCE_LABEL))
    workflow["metadata"]["annotations"][SUBMITTED_BY] = whoami()
    cluster.create(WORKFLOW, now.namespace, _asked_to_stop(workflow))
    return name
