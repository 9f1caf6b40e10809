"""The simulator's implementation of the ManagementCluster and Clock interfaces of guards.kube.ports.

The production steps run against a `Simulation` as they would against an API server. Its base class `World` has the
state and the controllers, and keeps each Kubernetes object as a Python *record*.
This module adds the API on top. A request such as `get` takes three steps:

1. `_admit_request` fails if the API is unreachable, the kind is not served, or RBAC forbids the request. A run has the
   permissions of the Roles that `export` writes.
2. `_get_record` finds the record.
3. `_render_at_version` turns the record into the JSON of the served API version. A `StoredObject`, such as a Lease, is
   a record that no simulated controller manages, and keeps the body that a client has written.

Watches have no stream of events. Each change of a record adds its kind to the set `changed`, and `wait` returns once
that set contains a watched kind.
"""

from collections.abc import Callable, Iterable
from dataclasses import replace
from datetime import timedelta
from functools import partial
from operator import attrgetter
from typing import Any, NamedTuple

from guards.kube.access import CONTROL_PLANE_GROUP, EVENT, INFRA_GROUP, READ_VERBS, ROLLOUT_PERMIT, Kind, pluralize_kind
from guards.kube.errors import Conflict, Forbidden, NotFound, NotServed, Unreachable
from guards.kube.ports import Object
from guards.kube.rbac import RUN_RULES, RbacRule, cluster_rbac_rules, rbac_rules_for
from guards.shared.naming import attention_lease_name, lease_name, permit_name
from guards.shared.values import Boot
from guards.simulator import permits, stored
from guards.simulator.controllers import lifecycle
from guards.simulator.records import MachineRecord, ObjectRecord
from guards.simulator.state import COMMUNITY, COMMUNITY_0_13, KUBEADM, SIDEROLABS, SIDEROLABS_0_6
from guards.simulator.stored import StoredObject, render_stored
from guards.simulator.volume import Volume
from guards.simulator.wire import talos_versions
from guards.simulator.wire.objects import api_version
from guards.simulator.wire.render import omit_status_parts, render
from guards.simulator.world import World

RUN_NAMESPACE = "argo"
UNMANAGED_KIND_VERSIONS = {
    "Workflow": ("argoproj.io", "v1alpha1"),
    "CronWorkflow": ("argoproj.io", "v1alpha1"),
    "Lease": ("coordination.k8s.io", "v1"),
    "Event": ("events.k8s.io", "v1"),
    "RolloutPermit": ("capi-rollout.github.io", "v1alpha1"),
}
"""API group and version of the kinds that no simulated controller manages."""
CAPI_KINDS = frozenset(("Cluster", "Machine", "MachineSet", "MachineDeployment", "MachineHealthCheck"))
TALOS_KINDS = frozenset(("TalosControlPlane", "TalosConfig", "TalosConfigTemplate"))
KUBEADM_KINDS = frozenset(("KubeadmControlPlane", "KubeadmConfig", "KubeadmConfigTemplate"))
METAL_KINDS = frozenset(("MetalMachine", "MetalMachineTemplate"))

KUBEADM_CONTROL_PLANE = Kind("KubeadmControlPlane", CONTROL_PLANE_GROUP, "kubeadmcontrolplanes", ("v1beta2", "v1beta1"))
_TALOS_VERSIONS = {
    (SIDEROLABS, ""): ("v1alpha3",),
    (SIDEROLABS, SIDEROLABS_0_6): ("v1alpha3", "v1beta1"),
    (COMMUNITY, ""): ("v1alpha3", "v1beta1"),
    (COMMUNITY, COMMUNITY_0_13): ("v1beta1", "v1beta2"),
    (KUBEADM, ""): (),
}
"""By provider and line."""


class _RenderedObject(NamedTuple):
    resource_version: int
    capi_version: str
    body: Object


class Simulation(World):
    """A simulated management cluster and its clock. Its controllers run whenever the caller waits on the clock.

    Any API request that guards.kube.rbac does not list is rejected. A successful simulated run therefore also shows
    that the exported RBAC Role is sufficient.
    """

    def __init__(self, *, api: str = "v1beta2", remediator: bool = False, **world_options: Any) -> None:
        """Create a simulation that serves Cluster API's own kinds at `api`, v1beta2 or v1beta1.

        With `remediator`, the caller's ServiceAccount is capi-rollout-remediator instead of capi-rollout-runner. The
        other arguments are passed to World.
        """
        if api not in ("v1beta2", "v1beta1"):
            raise ValueError(f"api={api!r}: expected v1beta2 or v1beta1")
        self.capi_version = api
        self.has_remediator_role = remediator
        self.reachable = True
        self.revoked_permissions: set[tuple[str, str]] = set()  # the (verb, plural) removed from the Role
        self.simulated_restore_evidence = ""
        """The evidence that the management cluster was restored from a backup. Empty if no restore is simulated."""
        self.request_count = 0  # without discovery, which the real client caches
        self.boot_id = "management"  # of the host on which the next pod runs
        self.wait_lag_seconds = 0.0  # each wait ends so late, and a step then sees several changes in one poll
        self.volume: Volume | None = None
        self._watched: dict[str, Kind] = {}
        self._is_woken = False
        self._rendered: dict[str, _RenderedObject] = {}  # the latest of each record, by UID

        super().__init__(**world_options)
        self.rbac_provider = self.provider  # the `controlPlaneProvider` for which the Role was exported
        self.talos_versions = dict.fromkeys(TALOS_KINDS, _TALOS_VERSIONS[self.provider, self.provider_line])
        """The API versions at which each Talos kind is served. It is stored at the last."""
        self._provider_kinds = METAL_KINDS | (KUBEADM_KINDS if self.provider == KUBEADM else TALOS_KINDS)

    # Clock

    def server_ahead(self) -> timedelta:
        """Return how far the API server's clock is ahead of the caller's."""
        return self.wall_clock_offset

    def boot(self) -> Boot | None:
        """Return the boot ID and boot time of the pod's host, which started with the simulation."""
        return Boot(self.boot_id, self.now() - timedelta(seconds=self.engine.elapsed_seconds))

    def wait(self, seconds: float) -> frozenset[Kind]:
        """Advance the simulation by up to `seconds`. Return early with the watched kinds that changed."""

        def has_watch_event() -> bool:
            return self.reachable and (self._is_woken or not self.changed.isdisjoint(self._watched))

        self.advance(seconds, has_watch_event)
        if self.wait_lag_seconds:
            self.advance(self.wait_lag_seconds)
        if not self.reachable:
            return frozenset()
        changed_kinds = frozenset(kind for name, kind in self._watched.items() if name in self.changed)
        if self._is_woken:
            changed_kinds |= {ROLLOUT_PERMIT}
        self.changed.clear()
        self._is_woken = False
        return changed_kinds

    def wake(self) -> None:
        """End the current or the next `wait`, which reports the RolloutPermit as changed, as the real client does."""
        self._is_woken = True

    def resync(self) -> None:
        """Mark every watched kind as changed, because a reconnected watch may have missed events."""
        self.changed |= self._watched.keys()

    def serve_capi_version(self, api: str) -> None:
        """Switch the version at which Cluster API's own kinds are served (v1beta2 or v1beta1)."""
        self.capi_version = api
        self.resync()

    def upgrade_provider(self, provider: str = COMMUNITY, line: str = "") -> None:
        """Replace the Talos providers, without regenerating the admission policy."""
        self.provider, self.provider_line = provider, line
        self.talos_versions = dict.fromkeys(TALOS_KINDS, _TALOS_VERSIONS[provider, line])
        self.control_plane.status = {}  # the conversion keeps none of the conditions
        self.touch(self.control_plane)
        self.schedule_reconcile(self.control_plane)

    # ManagementCluster

    def served_version(self, kind: Kind) -> str:
        self._require_reachable()
        return self._negotiate_version(kind)

    def discovered(self, group: str, name: str) -> Kind:
        """Look up a provider's kind by its group and name, as API discovery would."""
        self._require_reachable()
        served_group, version = api_version(name, self.capi_version).split("/")
        if name not in self._provider_kinds or group != served_group:
            raise NotServed(f"{name}: {group} is served without this kind")
        version = self.talos_versions.get(name, (version,))[0]
        return Kind(name, group, pluralize_kind(name), (version,))

    def get(self, kind: Kind, namespace: str, name: str) -> Object:
        version = self._admit_request("get", kind, namespace, name)
        return self._render_at_version(self._get_record(kind, namespace, name), version)

    def list[T](self, kind: Kind, namespace: str, labels: str, read: Callable[[Object], T]) -> list[T]:
        version = self._admit_request("list", kind, namespace)
        records = sorted(_select(self.records_of_kind(kind.name), labels), key=attrgetter("name"))
        return [read(self._render_at_version(record, version)) for record in records]

    def allowed(self, verb: str, group: str, resource: str, namespace: str, name: str = "") -> bool:
        self._count_request()
        return self._is_permitted(verb, group, resource, namespace, name)

    def went_back(self) -> str:
        """Return the evidence of a restore from a backup, or "" if there was none."""
        return self.simulated_restore_evidence

    def create(self, kind: Kind, namespace: str, body: Object) -> Object:
        version = self._admit_request("create", kind, namespace)
        return self._render(stored.create(self, kind, version, namespace, body))

    def update(self, kind: Kind, namespace: str, body: Object) -> Object:
        name = body.get("metadata", {}).get("name")
        version = self._admit_request("update", kind, namespace, name or "")
        name = stored.check_name(kind, name)
        record = self._get_record(kind, namespace, name)
        assert isinstance(record, StoredObject), f"guards.kube.rbac lets nobody update a {kind}"
        return self._render(stored.update(self, kind, version, record, body))

    def update_status(self, kind: Kind, namespace: str, body: Object, *, dry_run: bool = False) -> Object:
        name = body.get("metadata", {}).get("name")
        status_subresource = replace(kind, plural=f"{kind.plural}/status")
        self._admit_request("update", status_subresource, namespace, name or "")
        record = self._get_record(kind, namespace, stored.check_name(kind, name))
        assert isinstance(record, StoredObject), f"guards.kube.rbac lets nobody update the status of a {kind}"
        return self._render(permits.update_status(self, record, body, dry_run=dry_run))

    def delete(self, kind: Kind, namespace: str, name: str, uid: str, resource_version: str) -> None:
        self._admit_request("delete", kind, namespace, name)
        record = self._get_record(kind, namespace, name)
        assert isinstance(record, MachineRecord), f"guards.kube.rbac lets nobody delete a {kind}"

        subject = f"{kind} {name}"
        _check_precondition(subject, "UID", expected=uid, actual=record.uid)
        _check_precondition(subject, "ResourceVersion", expected=resource_version, actual=str(record.resource_version))

        self.api_deleted_uids.append(uid)
        self.etcd.record_takedown(record)
        lifecycle.delete_machine(self, record)

    def watch(self, kinds: Iterable[Kind], namespace: str, labels: str) -> None:
        for kind in kinds:
            self._admit_request("watch", kind, namespace)
            self._watched[kind.name] = kind

    def objects(self) -> tuple[Object, ...]:
        """Return the objects in the Cluster's namespace, without making a request. The caller must not change them."""
        objects: list[Object] = []
        for kind in sorted({*CAPI_KINDS, *self._provider_kinds, "Lease", "RolloutPermit"}):
            records = self.records_of_kind(kind)
            if len(served := self.talos_versions.get(kind, ())) > 1:
                objects += [self._render_at_version(record, served[-1]) for record in records]
            else:
                objects += map(self._render_shared, records)
        return tuple(objects)

    # Argo

    def put_workflow(self, name: str, uid: str, phase: str = "Running", nodes: Object | None = None) -> None:
        """Create or update a Workflow. One that has this name but another UID is replaced with a new object."""
        record = self.find("Workflow", name)
        if not isinstance(record, StoredObject) or record.uid != uid:
            record = StoredObject(
                kind="Workflow", name=name, uid=uid, created_at=self.wall_clock(), namespace=RUN_NAMESPACE, body={}
            )
        status = {"phase": phase, "nodes": dict(nodes or {})}
        stored.store(self, record, {"metadata": {}, "spec": {}, "status": status})

    def drop_workflow(self, name: str) -> None:
        """Delete a Workflow, as a user or its TTL would."""
        record = self.find("Workflow", name)
        assert record is not None, f"there is no Workflow {name}"
        self.remove(record)

    # Request handling

    def _admit_request(self, verb: str, kind: Kind, namespace: str, name: str = "") -> str:
        """Check the request's connectivity, API version and RBAC, and return the kind's served version."""
        self._count_request()
        version = self._negotiate_version(kind)
        if not self._is_permitted(verb, kind.group, kind.plural, namespace, name):
            raise Forbidden(
                f"{kind.resource} is forbidden: the caller cannot {verb} resource "
                f'"{kind.plural}" in API group "{kind.group}" in the namespace "{namespace}"'
            )
        return version

    def _get_record(self, kind: Kind, namespace: str, name: str) -> ObjectRecord:
        record = self.find(kind.name, name)
        record_namespace = record.namespace if isinstance(record, StoredObject) else self.namespace
        if record is None or record_namespace != namespace:
            raise NotFound(f'{kind.resource} "{name}" not found in the namespace "{namespace}"')
        return record

    def _count_request(self) -> None:
        self.request_count += 1
        self._require_reachable()

    def _require_reachable(self) -> None:
        if not self.reachable:
            raise Unreachable("the management API did not answer: connection refused")

    def _negotiate_version(self, kind: Kind) -> str:
        """Return the API version at which this kind is served. Raise NotServed if the client does not accept it."""
        group, version = self._default_group_version(kind.name)
        if served := self.talos_versions.get(kind.name):
            # Several versions can be served, and the client gets the one that it lists first.
            version = next((accepted for accepted in kind.versions if accepted in served), served[0])

        if version is None or group != kind.group or version not in kind.versions:
            versions = ", ".join(kind.versions)
            raise NotServed(f"{kind.resource} is served at {version or 'no version'}; expected {versions}")
        return version

    def _default_group_version(self, kind_name: str) -> tuple[str | None, str | None]:
        """Return the kind's API group and version. Both are None if it is not served."""
        if kind_name == "RolloutPermit" and not self.enforce:
            return None, None  # its CRD is installed only with the gate
        if kind_name in CAPI_KINDS | self._provider_kinds:
            group, version = api_version(kind_name, self.capi_version).split("/")
            return group, version
        return UNMANAGED_KIND_VERSIONS.get(kind_name, (None, None))

    def _is_permitted(self, verb: str, group: str, resource: str, namespace: str, name: str) -> bool:
        if (verb, resource) in self.revoked_permissions:
            return False
        return any(rule.allows(verb, group, resource, name) for rule in self._rules(namespace))

    def _rules(self, namespace: str) -> tuple[RbacRule, ...]:
        """Return the rules of the Roles that `export` writes for this namespace."""
        rules: tuple[RbacRule, ...] = ()
        if namespace == self.namespace:
            rules += self._cluster_namespace_rules()
            rules += (RbacRule(INFRA_GROUP, ("metalmachinetemplates",), ("get",)),)  # for the backstop and drills
        if namespace == RUN_NAMESPACE:
            rules += RUN_RULES
        return rules

    def _cluster_namespace_rules(self) -> tuple[RbacRule, ...]:
        leases = tuple(lease_name(cluster.name) for cluster in self.records_of_kind("Cluster"))
        permit_names: tuple[str, ...] = ()
        if self.enforce:
            leases += (attention_lease_name(self.cluster.name),)
            permit_names = (permit_name(self.cluster.name),)

        infrastructure = ((INFRA_GROUP, "metalmachines"),)
        build_rules = partial(
            cluster_rbac_rules, infrastructure, leases, remediator=self.has_remediator_role, permits=permit_names
        )
        if self.rbac_provider == KUBEADM:
            return build_rules(providers=(KUBEADM_CONTROL_PLANE,))
        if self.rbac_provider == COMMUNITY:  # this provider reports a held deletion in an Event
            return build_rules() + rbac_rules_for((EVENT,), READ_VERBS)
        return build_rules()

    def _render_at_version(self, record: ObjectRecord, version: str) -> Object:
        """Render the record, and convert it if it is a Talos kind that is stored at a later version than v1alpha3."""
        rendered = self._render(record)
        if len(self.talos_versions.get(record.kind, ())) > 1:
            return talos_versions.convert(record, rendered, version, self.namespace)
        return rendered

    def _render(self, record: ObjectRecord) -> Object:
        """Return the API object for a client, with its own shallow copies of the metadata, spec and status."""
        rendered = self._render_shared(record)
        return {key: value.copy() if type(value) is dict else value for key, value in rendered.items()}

    def _render_shared(self, record: ObjectRecord) -> Object:
        """Return the API object. As on an API server, it changes only with its resourceVersion or its API version."""
        cached = self._rendered.get(record.uid)
        if cached and (cached.resource_version, cached.capi_version) == (record.resource_version, self.capi_version):
            return cached.body
        if isinstance(record, StoredObject):  # not cached, because its body is changed in place
            group, version = UNMANAGED_KIND_VERSIONS[record.kind]
            return render_stored(record, f"{group}/{version}")

        rendered = render(record, self.capi_version, self.namespace)
        if record.omitted_status_parts:
            rendered = omit_status_parts(rendered, record.omitted_status_parts, self.capi_version)
        self._rendered[record.uid] = _RenderedObject(record.resource_version, self.capi_version, rendered)
        return rendered


def _check_precondition(subject: str, field: str, *, expected: str, actual: str) -> None:
    if expected != actual:
        raise Conflict(f"{subject}: {field} in precondition: {expected}, {field} in object meta: {actual}")


def _select(records: list[ObjectRecord], selector: str) -> list[ObjectRecord]:
    """Keep the records whose labels match comma-separated terms of the forms `key`, `key=value` and `key!=value`."""
    for term in filter(None, selector.split(",")):
        key, equals, value = term.partition("=")
        if key.endswith("!"):
            records = [record for record in records if record.labels.get(key.removesuffix("!")) != value]
        elif equals:
            records = [record for record in records if record.labels.get(key) == value]
        else:
            records = [record for record in records if key in record.labels]
    return records
