"""Builders for a Cluster's record of requests. By default, a person's run has left cp-1 and w-1 outdated."""

from dataclasses import replace

from guards.core.lease_state import LastRun
from guards.core.request_record import (
    Ending,
    Origin,
    RequestRecord,
    RolloutRequest,
    Stop,
    Submission,
    fingerprint_specs,
    machine_spec_of,
)
from guards.core.rollout.advance import build_poll
from guards.core.run_state import RunState
from guards.parameters import SCOPES, Scope
from tests.support.core.builders import (
    CLUSTER,
    CP,
    NOON,
    WORKERS,
    after,
    down,
    machine,
    old,
    parameters,
    pool,
    snapshot,
)


def seen(outdated="cp-1 w-1", *, broken="", generation=2, template="a", age=3600, restored="", **cluster):
    """`age` is the seconds since the last commit, or None if that is unknown."""
    changed_at = None if age is None else after(-age)
    pools = (pool(CP, generation=generation, spec_changed_at=changed_at), pool(WORKERS, template_fingerprint=template))
    machines = []
    for name in ("cp-1", "cp-2", "cp-3", "w-1", "w-2", "w-3"):
        build = old if name in outdated else machine
        machines.append(down(name) if name == broken else build(name))
    return replace(
        snapshot(*machines, pools=pools, cluster=replace(CLUSTER, **cluster)), backup_restore_evidence=restored
    )


def polled(state=None, **changes):
    return build_poll(RunState(started_at=NOON), state or seen(), parameters(**changes))


def submission(origin=Origin.PERSON, name="earlier", age=0):
    return Submission(name=name, uid=name, origin=origin, created_at=after(-age), arguments={"stuckAfter": "41m"})


def recorded(ending=Ending.FULL, origin=Origin.PERSON, scope=Scope.ALL, **changes):
    request = RolloutRequest(
        submission=submission(origin),
        started_at=NOON,
        scope=scope,
        requested_scope=scope,
        spec_fingerprints=fingerprint_specs(seen()),
        outdated_count=2 if scope is Scope.ALL else 1,
    )
    uids = {"cluster_uid": CLUSTER.uid, "control_plane_uid": pool(CP).uid}
    stop = Stop(SCOPES if ending is Ending.STOPPED else ())
    return RequestRecord(
        **uids,
        handled_generation=2,
        handled_machine_spec=machine_spec_of(pool(CP)),
        request=replace(request, **changes),
        run_ending=ending,
        stop=stop,
    )


def last_run(exit=None, *, run="earlier", workflow="earlier", age=60, generation=2, **changes):
    return LastRun(run, workflow, {pool(CP).uid: generation}, exit, "it ended", after(-age), **changes)
