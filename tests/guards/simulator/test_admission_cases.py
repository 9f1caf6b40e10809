"""The simulator's admission decides the cases of the shared table as the real API server does."""

from dataclasses import replace
from datetime import datetime

import pytest

from guards.kube.errors import Invalid
from guards.simulator import LAB, Simulation
from guards.simulator.controllers.deployments import machine_sets_of
from guards.simulator.records import Condition, MachineRecord, MachineSetRecord
from tests.support.admission.case import CHANGED, DESIRED, Case, Delete, Scale, Start, Status, Subject, with_uid
from tests.support.admission.table import ADMITTED, REJECTED
from tests.support.simulator import permit_edits, strict


def record_of(world: Simulation, subject: Subject) -> MachineRecord | MachineSetRecord:
    """Return a copy of one of the simulator's objects, with the subject's properties."""
    pool = world.pool("workers" if subject.is_worker else subject.owner[1])
    deleted = world.wall_clock() if subject.deleting else None
    common = {"name": subject.name, "annotations": subject.annotations, "deleted": deleted, "generation": 1}
    if subject.kind == "MachineSet":
        return replace(machine_sets_of(world, pool)[0], status=subject.counts, **common)
    machine = world.machines(pool)[0]
    since, conditions = datetime.fromisoformat(CHANGED), {}
    for kind, status in subject.conditions.items():
        conditions[kind] = Condition(status, subject.reasons.get(kind, "Test"), "", since)
    if subject.is_worker:
        owner = replace(machine.owner, name=subject.owner[1])
        common |= {"owner": owner, "node_seen": subject.name if subject.has_node else ""}
    return replace(machine, conditions=conditions, **common)


def admits(case: Case) -> bool:
    subject, write, on = case.subject, case.write, case.on
    workers = {subject.owner[1] if subject.kind == "MachineSet" else "workers": 3}
    world = Simulation(
        enforce=True, timings=LAB, cluster="a", control_plane="cp", workers=workers, provider=on.provider
    )
    admission, record = world.admission, record_of(world, subject)
    admission.exempt_pool_names |= {on.exempt} - {""}
    if on.holds:
        strict.enable(world, "*,!cloud")
    permit_edits.patch(world, **with_uid(case.status, record.uid))
    if not on.has_permit:
        permit_edits.delete(world)
    match write:
        case Start():
            return admission.admits_leaving(record)
        case Delete() if subject.is_worker:
            return admission.admits_worker_delete(record)
        case Delete():
            return admission.admits_delete(record)
        case Scale(body):
            record.deployment.replicas = int(body["metadata"]["annotations"][DESIRED])
            return admission.admits_replicas(record, body["spec"]["replicas"], subject.counts.get("readyReplicas", 0))
        case Status(fields):
            old = permit_edits.status(world)
            try:
                admission.validate_permit_status(old | with_uid(fields, record.uid), old)
            except Invalid as error:
                if case.says not in str(error):
                    raise
                return False
            return True
        case _:
            return admission.admits_switch_to(record.deployment, subject.name)


@pytest.mark.parametrize("name", [name for name, case in (REJECTED | ADMITTED).items() if case.is_simulated])
def test_simulated_admission_agrees_with_the_table(name: str) -> None:
    assert admits((REJECTED | ADMITTED)[name]) == (name in ADMITTED)
