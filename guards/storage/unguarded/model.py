"""Bound volumes, and the questions to the user about those whose data a rollout could wipe.

The user answers a question with a line under `volumes` in rollout.yaml, such as `{driver: nfs, data: external}`.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from guards.shared.preconditions import is_waived
from guards.storage.unguarded.drivers import Replicas, StorageBackend
from guards.storage.unguarded.policy import UNGUARDED_RULE, VolumePolicy, VolumeSelector
from guards.storage.volumes import Volume

_NO_STORAGE_CLASS = ""


@dataclass(frozen=True, slots=True)
class BoundVolume:
    """A PersistentVolume that is bound or retained, with what is known about the location of its data."""

    volume: Volume
    backend: StorageBackend
    node_names: frozenset[str] = frozenset()  # the Nodes that have a node-local volume; empty for any other volume
    is_on_existing_node: bool = False
    """Whether one of those Nodes exists. Otherwise `node_names` is a guess, and any machine may have the data."""
    replicas: Replicas = Replicas.UNKNOWN
    is_superseded: bool = False
    """Whether it is retained, and a new claim with the name of its old one has another volume."""

    @property
    def key(self) -> str:
        """The name by which it is waived. The waiver for a superseded volume must not give up the new claim."""
        if not self.volume.claim_key:
            return self.volume.name
        return f"{self.volume.claim_key}/{self.volume.name}" if self.is_superseded else self.volume.claim_key

    @property
    def is_on_unknown_node(self) -> bool:
        """Whether it is on a single machine, but nothing shows on which."""
        if self.is_on_existing_node or self.backend.is_known_to_replicate:
            return False
        return self.volume.is_local_or_host_path or bool(self.node_names)

    @property
    def can_be_external(self) -> bool:
        return self.backend.can_be_external(is_pinned=self.is_on_existing_node)

    @property
    def class_selector(self) -> VolumeSelector:
        """The narrowest line that selects it."""
        if self.volume.storage_class:
            return VolumeSelector(storage_class=self.volume.storage_class)
        return VolumeSelector(self.backend.driver, _NO_STORAGE_CLASS)


@dataclass(frozen=True, slots=True)
class StorageQuestion:
    """Volumes that nothing accounts for, and that one line of the config file would cover."""

    selector: VolumeSelector
    backend: StorageBackend
    volumes: tuple[BoundVolume, ...]  # empty if the question is about a storage system itself
    selected_volumes: tuple[BoundVolume, ...] = ()
    """All volumes that the line would decide. It can select more than the question is about."""
    is_single_replica: bool = False
    """Whether the volumes may have one replica each, so that the check declared for them cannot protect them."""

    @property
    def is_retained(self) -> bool:
        """Whether it is about retained volumes of a class. No application keeps copies of those."""
        return self.selector.storage_class is not None and self.volumes[0].volume.is_retained

    @property
    def is_count_unknown(self) -> bool:
        return self.is_single_replica and self.volumes[0].replicas is Replicas.UNKNOWN

    @property
    def waiver_name(self) -> str:
        """The name by which it is waived. A waiver for some volumes of a driver must not match the others."""
        driver, storage_class = self.selector
        if not self.volumes:
            return f"system/{self.backend.system_name}"
        if self.is_count_unknown:
            return f"{storage_class or driver}/replica-count"
        if self.is_retained and not self.is_node_local:
            return f"{storage_class or driver}/released"
        if self.is_retained:
            return f"{storage_class or driver}/released-node-local"
        if self.is_single_replica:
            return f"{storage_class or driver}/single-replica"
        if self.is_node_local:
            return storage_class or f"{driver}/node-local"
        if self.is_on_unknown_node:
            return f"{storage_class or driver}/unplaced"
        return driver or ""

    @property
    def is_node_local(self) -> bool:
        return bool(self.volumes) and self.volumes[0].is_on_existing_node

    @property
    def is_on_unknown_node(self) -> bool:
        return bool(self.volumes) and self.volumes[0].is_on_unknown_node


@dataclass(frozen=True, slots=True)
class UnguardedVolumes:
    """The volumes of a cluster that the user must be told about."""

    questions: tuple[StorageQuestion, ...] = ()
    local_volumes: tuple[BoundVolume, ...] = ()
    """The node-local volumes that hold their own machine unless they are waived. Some are in a question too."""
    disposable_volumes: tuple[BoundVolume, ...] = ()
    """With `preconditions.workloads`, the node-local volumes that are declared disposable."""

    def local_volumes_outside(self, questions: Iterable[StorageQuestion], policy: VolumePolicy) -> list[BoundVolume]:
        """Return the node-local volumes for which none of these questions holds the run already."""
        held_volume_names: set[str] = set()
        for question in questions:
            if policy.guards_all_volumes and not is_waived(policy.waivers, UNGUARDED_RULE, question.waiver_name):
                held_volume_names.update(bound.volume.name for bound in question.volumes)
        return [bound for bound in self.local_volumes if bound.volume.name not in held_volume_names]
