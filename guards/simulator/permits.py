"""Simulate the RolloutPermit object: its installation and its status subresource."""

from dataclasses import replace

from guards.kube.access import ROLLOUT_PERMIT
from guards.kube.errors import Invalid
from guards.kube.ports import Object
from guards.shared.naming import permit_name
from guards.simulator import stored
from guards.simulator.state import ClusterState
from guards.simulator.stored import StoredObject
from guards.simulator.wire.objects import copy_json

STATUS_FIELDS = {
    "run", "message", "permits", "overrides", "overrideHistory", "probe", "currentSets", "replacements", "roster",
    "clusterUID", "currentSetsExpireAt", "passed", "workloads", "rebuilt", "failures", "released", "goAheads",
    "hadLease",
}  # fmt: skip
"""The fields that the CRD declares in the RolloutPermit's status."""


def install_gate(world: ClusterState) -> None:
    """Create the simulated RolloutPermit, without a status, and enable the admission policy's binding."""
    name = permit_name(world.cluster.name)
    record = StoredObject(
        kind=ROLLOUT_PERMIT.name,
        name=name,
        # The version gives a reinstalled RolloutPermit a new UID.
        uid=world.make_uid(ROLLOUT_PERMIT.name, f"{name}/{world.latest_resource_version}"),
        created_at=world.wall_clock(),
        labels=dict(world.cluster.labels),
        namespace=world.namespace,
        body={},
    )
    world.add(record)
    world.admission.store(record.resource_version, status={})
    world.admission.has_binding = True


def update_status(world: ClusterState, record: StoredObject, body: Object, *, dry_run: bool) -> StoredObject:
    """Apply a status update to the simulated RolloutPermit, after checking its version, the schema and admission."""
    stored.check_update(ROLLOUT_PERMIT, ROLLOUT_PERMIT.versions[0], record, body)
    status = body.get("status") or {}
    _validate(record, status)
    world.admission.validate_permit_status(status, record.body.get("status") or {})

    if dry_run:
        return replace(record, body={"status": status})
    write_status(world, record, status)
    return record


def _validate(record: StoredObject, status: Object) -> None:
    """Raise Invalid for an unknown or a missing field, as the CRD's schema does."""
    if unknown := status.keys() - STATUS_FIELDS:
        raise Invalid(f'{record.kind} {record.name}: unknown field "status.{min(unknown)}"')
    for permit in status.get("permits") or []:
        _require_fields(record, permit, target_kind=permit.get("kind"), required={"kind", "name", "uid"})
    for go_ahead in status.get("goAheads") or []:
        _require_fields(record, go_ahead, target_kind="Machine", required={"kind", "name", "uid", "run", "expiresAt"})
    for target, override in (status.get("overrides") or {}).items():
        kind, _, _name = target.partition("/")
        _require_fields(record, override, target_kind=kind, required={"by", "reason"})


def _require_fields(record: StoredObject, entry: Object, target_kind: str, required: set[str]) -> None:
    """Raise Invalid if a permit or override lacks a required field. An entry for a MachineSet needs two more."""
    if target_kind == "MachineSet":
        required = required | {"generation", "floor"}
    if missing := required - entry.keys():
        raise Invalid(f"{record.kind} {record.name}: {entry}: {min(missing)}: Required value")


def write_status(world: ClusterState, record: StoredObject, status: Object) -> None:
    """Store the status without validation. A write that changes nothing keeps the resourceVersion."""
    if status != record.body.get("status"):
        record.body = {"status": copy_json(status)}
        world.touch(record)
        world.admission.store(record.resource_version, status)
