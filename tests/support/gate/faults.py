"""Build one poll in the middle of a rollout that has a cluster's baseline, a survey and compared successors."""

from dataclasses import replace

from guards.core.gate.machines.removals import Loss, Removal
from guards.core.gate.replacements.baselines import build_comparison, with_baseline
from guards.core.model import Pool
from guards.core.observations import WorkflowState
from guards.core.poll import Poll
from guards.core.replacements import Replacement
from guards.core.rollout.tracking.pools import create_pinned_pool
from guards.core.run_state import Preparation
from guards.core.workloads import (
    BrokenWorkload,
    ClusterBaseline,
    ComparisonReading,
    Regression,
    Survey,
    SurveyReading,
    WorkloadBaseline,
    WorkloadReadings,
    node_test_name,
)
from guards.shared.messages.remedies import inspection_remedy
from tests.support.core.builders import NOON, after
from tests.support.gate.polls import machine_of, make_poll, permit, pool_of, record, with_gate, with_snapshot

RUN = "uid-of-this-run"
WEB, DB = "Deployment shop/web", "StatefulSet shop/db"
BEGAN_AT = after(-7200)
MACHINE_NAMES = [f"{pool}-{number}" for pool in ("cp", "w", "x") for number in (1, 2, 3)]


def baseline(*, new: str = "", released: str = "", **changes) -> ClusterBaseline:
    """Return the baseline of a rollout that has created the machines `new` and `released`, and no others."""
    old_names = tuple(name for name in MACHINE_NAMES if name not in f"{new} {released}".split())
    fields = {"has_begun": True, "surveying_run_uid": RUN, "old_names": old_names}
    return ClusterBaseline(read_at=BEGAN_AT, released_names=tuple(released.split()), **fields | changes)


def owing(*names: str, **changes) -> ClusterBaseline:
    """Return a baseline whose owed workloads, by default `WEB`, were broken before this run began."""
    names = names or (WEB,)
    return baseline(**{"owed_names": names, "inherited_names": names} | changes)


BEGUN = baseline()


def regression(name: str = WEB, on: str = "", **changes) -> Regression:
    """Return the failure of a workload whose pod is on the machine `on`."""
    inspect = inspection_remedy(f"inspect {name}", f"kubectl describe {name}")
    return Regression(name.partition(" ")[2], f"{name} is down", on and f"node-{on}", (inspect,), **changes)


def broken(name: str = WEB, **changes) -> BrokenWorkload:
    return BrokenWorkload(name, **{"regression": regression(name)} | changes)


def failed_test(test: str, machine_name: str = "") -> str:
    return node_test_name(test, machine_name and f"node-{machine_name}")


def surveyed(
    *workloads: BrokenWorkload, age: float = 0, asked: float = 60, error: str = "", **changes
) -> SurveyReading:
    """Return a survey that has found these workloads broken, and ended `age` seconds ago."""
    survey = Survey(**{"began_at": after(-age - 5), "is_first": False, "broken": workloads} | changes)
    return SurveyReading(read_at=after(-age), asked_since=after(-asked), survey=survey, error=error)


FAILED_SURVEY = replace(surveyed(error="HTTP 401"), survey=None)


def compared(*regressions: Regression, error: str = "") -> ComparisonReading:
    return ComparisonReading(read_at=NOON, same_result_since=after(-5), regressions=regressions, error=error)


def replaced_by(successor: str, **changes) -> Replacement:
    """Return the record of a replacement that is complete but for the comparison of its available successor."""
    replacement = record(
        successor.partition("-")[0],
        successor,
        workload_baseline=WorkloadBaseline(node_name="gone", read_at=BEGAN_AT, taints=()),
        available_at=after(-900),
    )
    return replace(replacement, name=f"before-{successor}", **changes)


def prepared(*names: str) -> dict:
    """Return the state of a run that has called the `beforeMachine` hooks of these machines."""
    return {"preparations": dict.fromkeys(names, Preparation(1, "beforeMachine drain", NOON, NOON))}


def during(
    stored: ClusterBaseline | None = BEGUN, survey: SurveyReading | None = None,
    *, answers=(), passed=(), changed="", workflow=(), **facts,
) -> Poll:  # fmt: skip
    """Return a poll of a person's run. `facts` are those of `make_poll`.

    `answers` are the comparisons by successor. The pools in `changed` have had a commit since the run began.
    """
    poll = make_poll(**{"w": "old old old", "preconditions": "workloads,nodeTest", "workflowUid": RUN} | facts)
    pins = {}
    for pool in poll.snapshot.pools:
        first = replace(pool, generation=0, template_fingerprint="a") if pool.name in changed.split() else pool
        pins[pool.uid] = replace(create_pinned_pool(first), template_fingerprint=first.template_fingerprint)
    poll = poll.with_run_state(pinned_pools=pins, workflow=WorkflowState(**dict(workflow)))

    gate = poll.snapshot.gate
    poll = with_gate(poll, replace(gate, records=replace(gate.records, cluster_baseline=stored, passed=tuple(passed))))
    records = {each.successor_name: with_baseline(poll, each) for each in (*passed, *gate.records.replacements)}
    comparisons = {build_comparison(poll, records[name]): answer for name, answer in dict(answers).items()}
    return with_snapshot(poll, workload_readings=WorkloadReadings(comparisons=comparisons, survey=survey))


def taking(poll: Poll, names: str, loss: Loss = Loss.HEALTHY) -> tuple[Poll, Pool, Removal]:
    """Return the arguments of a rule for the removal of these machines of one pool."""
    machines = tuple(machine_of(poll, name) for name in names.split())
    return poll, pool_of(poll, machines[0].pool), Removal(permit(machines[0].name), machines, loss)
