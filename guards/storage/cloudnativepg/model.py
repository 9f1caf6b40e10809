"""The facts about CloudNativePG from which `copies`, `rules` and `steps` decide.

A `Cluster` here is CloudNativePG's resource, not Cluster API's. It consists of *instances*, of which one is the
primary. Each instance is a pod with one or more claims, and has a full copy of the database.
"""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import datetime
from typing import NamedTuple

from guards.storage.cloudnativepg.profile import GROUP


class Instance(NamedTuple):
    """A PostgreSQL instance, by name. The operator reuses names, so only the UIDs of its claims identify it."""

    namespace: str
    cluster: str
    name: str

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}"


@dataclass(frozen=True, slots=True, kw_only=True)
class Cluster:
    """A PostgreSQL Cluster of CloudNativePG."""

    namespace: str
    name: str
    uid: str
    desired_instance_count: int  # the number of instances that the spec asks for
    is_hibernated: bool
    has_primary_pdb: bool  # whether the operator keeps a PodDisruptionBudget that lets no primary be evicted
    has_replica_pdb: bool  # whether the operator keeps a PodDisruptionBudget that lets only one replica be down
    primary_name: str
    target_primary_name: str  # the instance that is to be primary, or `pending` during a failover
    is_switchover_or_failover: bool  # whether the phase is that of a switchover or failover
    running_instance_names: frozenset[str]
    """The instances from which the operator last got a timeline, which only a running PostgreSQL reports."""

    @property
    def primary_instance(self) -> Instance:
        return Instance(self.namespace, self.name, self.primary_name)

    @property
    def is_changing_primary(self) -> bool:
        return self.primary_name != self.target_primary_name or self.is_switchover_or_failover

    def kubectl_command(self, verb: str) -> str:
        return f"kubectl -n {self.namespace} {verb} clusters.{GROUP} {self.name}"

    def patch_command(self, **spec: object) -> str:
        """Return the command that sets these fields of its spec."""
        merge_patch = json.dumps({"spec": spec}, separators=(",", ":"))
        return f"{self.kubectl_command('patch')} --type=merge -p '{merge_patch}'"

    def __str__(self) -> str:
        return f"{self.namespace}/{self.name}"


@dataclass(frozen=True, slots=True, kw_only=True)
class InstanceObject:
    """A claim, pod or Job of an instance."""

    instance: Instance
    name: str
    uid: str
    resource_version: str
    is_deleting: bool
    cluster_uid: str  # the UID of the Cluster that controls it

    def __str__(self) -> str:
        return f"{self.instance.namespace}/{self.name}"


@dataclass(frozen=True, slots=True)
class Pod:
    """The pod of a PostgreSQL instance."""

    metadata: InstanceObject  # the pod's identity, and the instance that it is part of
    node_name: str
    ready: bool
    has_running_container: bool  # whether a container runs; that may be only the instance manager, without PostgreSQL
    starting_since: datetime | None
    """Since when it has run without passing its startup probe. None if it has passed, or if that is unknown."""
    is_subject_to_pdb: bool
    """Whether its eviction needs the consent of a PodDisruptionBudget. That ends once a dead Node's pod is deleted."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PostgresState:
    """CloudNativePG's objects in the workload cluster, as read at one moment."""

    server_time: datetime  # the time on the clock of the workload cluster's API server
    clusters: tuple[Cluster, ...]
    claims: tuple[InstanceObject, ...]
    pods: Mapping[Instance, Pod]
    ready_node_names: frozenset[str]

    def cluster_of(self, part: InstanceObject) -> Cluster | None:
        return next((cluster for cluster in self.clusters if cluster.uid == part.cluster_uid), None)

    def claims_of(self, instance: Instance) -> list[InstanceObject]:
        return [claim for claim in self.claims if claim.instance == instance]

    def instances_of(self, cluster: Cluster) -> set[Instance]:
        """Return the Cluster's instances that have a claim, with or without a pod."""
        return {claim.instance for claim in self.claims if claim.cluster_uid == cluster.uid}

    def is_serving(self, instance: Instance) -> bool:
        """Return whether the instance is Ready on a Ready Node, and none of its claims is being deleted."""
        claims = self.claims_of(instance)
        if not claims or any(claim.is_deleting for claim in claims):
            return False
        pod = self.pods.get(instance)
        return pod is not None and pod.ready and pod.node_name in self.ready_node_names


@dataclass(frozen=True, slots=True)
class RecordedInstance:
    """An instance that had a volume on the machine's disks."""

    instance: Instance
    claims: tuple[str, ...]  # the UIDs of all its claims
    volumes: tuple[str, ...]  # the UIDs of its PersistentVolumes on that machine
