"""Simulate the RolloutPermit object: its installation and its status subresource."""

from copy import deepcopy
from dataclasses import replace

from guards.kube.access import ROLLOUT_PERMIT
from guards.kube.errors import Invalid
from guards.kube.ports import Object
from guards.shared.naming import permit_name
from guards.simulator import stored
from guards.simulator.state import State
from guards.simulator.stored import Stored

STATUS_FIELDS = {
    "run", "message", "permits", "overrides", "overrideHistory", "probe", "currentSets", "replacements", "roster",
    "clusterUID", "currentSetsExpireAt",
}  # fmt: skip


def install(world: State) -> None:
    """Create the simulated RolloutPermit, without a status, and enable the admission policy's binding."""
    name = permit_name(world.cluster.name)
    record = Stored(
        kind=ROLLOUT_PERMIT.name, name=name, uid=world.uid(ROLLOUT_PERMIT.name, f"{name}/{world.version}"),
        created=world.wall(), labels=dict(world.cluster.labels), namespace=world.namespace, body={},
    )  # fmt: skip
    world.add(record)
    world.admission.store(record.version, {})
    world.admission.bound = True


def update_status(world: State, record: Stored, body: Object, *, dry_run: bool) -> Stored:
    """Apply a status update to the simulated RolloutPermit, after checking its version, the schema and admission."""
    stored.check_update(ROLLOUT_PERMIT, ROLLOUT_PERMIT.versions[0], record, body)
    new = body.get("status") or {}
    _validate(record, new)
    world.admission.check_status(new, record.body.get("status") or {})
    if dry_run:
        return replace(record, body={"status": new})
    write_status(world, record, new)
    return record


def _validate(record: Stored, new: Object) -> None:
    what = f"{record.kind} {record.name}"
    if unknown := new.keys() - STATUS_FIELDS:
        raise Invalid(f'{what}: unknown field "status.{min(unknown)}"')
    entries = [(entry.get("kind"), entry, {"kind", "name", "uid"}) for entry in new.get("permits") or []]
    entries += [(key.split("/")[0], entry, {"by", "reason"}) for key, entry in (new.get("overrides") or {}).items()]
    for kind, entry, required in entries:
        if missing := required.union(("generation", "floor") if kind == "MachineSet" else ()) - entry.keys():
            raise Invalid(f"{what}: {entry}: {min(missing)}: Required value")


def write_status(world: State, record: Stored, new: Object) -> None:
    if new != record.body.get("status"):
        record.body = {"status": deepcopy(new)}
        world.touch(record)
        world.admission.store(record.version, new)
