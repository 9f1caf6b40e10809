"""The simulated cluster's state: records, servers, etcd and time. It does not depend on the controllers that use it.

In the simulator, a *record* is the mutable form of one Kubernetes object, which `wire` renders for API clients. A
controller changes a record in place, and then calls `touch`, so that watchers see the change.

No real time passes. The `engine` keeps the simulated time, and runs each scheduled action when it is due. A machine's
*plan* says how long each step of its life cycle takes. All randomness comes from `seed`, so a simulation is repeatable.

There is one bare-metal server per replica and no spare, so a new machine waits until an old one is wiped.
"""

import hashlib
import uuid
from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from datetime import datetime, timedelta
from random import Random
from typing import cast

from guards.simulator.admission import Admission
from guards.simulator.engine import Engine
from guards.simulator.etcd import Etcd
from guards.simulator.records import ClusterRecord, MachineRecord, ObjectRecord, PoolRecord
from guards.simulator.timing import MachineTimings, Timings, sample_machine_timings

PAUSED_ANNOTATION = "cluster.x-k8s.io/paused"
SIDEROLABS = "talos"
COMMUNITY = "talos-community"
KUBEADM = "kubeadm"
SIMULATED_PROVIDERS = (SIDEROLABS, COMMUNITY, KUBEADM)
"""The simulated control-plane providers, by their names in the config file."""
SIDEROLABS_0_6 = "0.6"
COMMUNITY_0_13 = "0.13"
"""The later lines of the Talos providers. Without one, Sidero Labs' is 0.5, and the community's is 0.9."""


class ClusterState(ABC):
    """The state of one simulated Cluster. A subclass connects the controllers that react to changes."""

    cluster: ClusterRecord
    control_plane: PoolRecord

    def __init__(
        self, seed: int, timings: Timings, timings_by_pool: Mapping[str, Timings], namespace: str, start: datetime
    ) -> None:
        self.seed = seed
        self.timings = timings
        self.namespace = namespace
        self._timings_by_pool = timings_by_pool
        self.engine = Engine(start)
        self.wall_clock_offset = timedelta(0)  # how far the management cluster's clocks are ahead of true time
        self.timings_by_machine: dict[str, MachineTimings] = {}  # what a test or a fault has set, by name
        self.changed: set[str] = set()  # the kinds that have changed since `Simulation.wait` last reported

        self.etcd = Etcd(self.make_uid, self.now)
        self.admission = Admission(lambda: self.engine.elapsed_seconds, self.wall_clock)
        self.provider = SIDEROLABS
        self.provider_line = ""
        self.sync_period_seconds = 600.0  # between the controllers' periodic reconciles, which end a back-off
        self.is_provider_down = False  # only the sidero-community provider can be stopped

        self.broken_machine_names: set[str] = set()  # existing or future Machines that a reboot does not fix
        self.virtual_ip_holders: dict[str, str] = {}  # the name of the Machine that holds each address
        self.reboot_times_by_uid: dict[str, list[datetime]] = {}  # when each Machine really rebooted
        self.api_deleted_uids: list[str] = []  # once for every accepted request to delete a Machine

        self.latest_resource_version = 1000
        self.servers = Servers(self.power_on)
        self._records: dict[str, dict[str, ObjectRecord]] = {}  # by kind and name
        self._random = Random(f"{seed}/controllers")  # noqa: S311 - a rehearsal, not a secret
        self._last_machine_numbers: dict[str, int] = {}
        self._pending_reconciles: set[str] = set()

    @abstractmethod
    def power_on(self, machine: MachineRecord) -> None:
        """Start a machine that has been assigned a server."""

    @abstractmethod
    def reconcile(self, pool: PoolRecord) -> None:
        """Run the pool's controller once."""

    def schedule_reconcile(self, pool: PoolRecord) -> None:
        """Schedule a reconcile of the pool, because an object that its controller watches has changed."""
        if pool.name in self._pending_reconciles:
            return

        def run_pending() -> None:
            self._pending_reconciles.discard(pool.name)
            self.reconcile(pool)

        self._pending_reconciles.add(pool.name)
        latency = self._random.uniform(*self.timings.latency)
        self.engine.after(latency, run_pending)

    def requeue(self, pool: PoolRecord, seconds: float) -> None:
        """Retry a failed reconcile after `seconds`. This replaces a pending retry."""
        due = round(self.engine.elapsed_seconds + seconds, ndigits=3)
        pool.retry_at_second = due

        def retry() -> None:
            if pool.retry_at_second == due:  # otherwise a later call has replaced this retry
                self.reconcile(pool)

        self.engine.after(seconds, retry)

    @property
    def workload_reachable(self) -> bool:
        return self.cluster.contact_lost_at is None

    def is_paused(self, record: ObjectRecord) -> bool:
        return self.cluster.paused or PAUSED_ANNOTATION in record.annotations

    # Records

    def now(self) -> datetime:
        """Return the true simulated time in UTC, which clock jumps do not affect."""
        return self.engine.now()

    def wall_clock(self) -> datetime:
        """Return the management cluster's wall-clock time, which is used for all object timestamps."""
        return self.engine.now() + self.wall_clock_offset

    def make_uid(self, kind: str, name: str) -> str:
        """Return a UID that depends only on the seed, the kind and the name."""
        digest = hashlib.sha256(f"{self.seed}/{kind}/{name}".encode()).digest()
        return str(uuid.UUID(bytes=digest[:16]))

    def new_record(self, kind: str, name: str, labels: dict[str, str]) -> ObjectRecord:
        """Return a new object with a deterministic UID. It is not stored until it is passed to `add`."""
        return ObjectRecord(
            kind=kind, name=name, uid=self.make_uid(kind, name), created_at=self.wall_clock(), labels=dict(labels)
        )

    def next_machine_name(self, pool: PoolRecord) -> str:
        """Return the pool's next machine name, such as homelab-workers-4.

        Real names end in five random characters, but numbers make a timeline easier to read.
        """
        number = self._last_machine_numbers.get(pool.name, 0) + 1
        self._last_machine_numbers[pool.name] = number
        return f"{pool.name}-{number}"

    def default_machine_timings(self, machine: str) -> MachineTimings:
        """Return a machine's durations, from its pool's own timings if it has any. The machine need not exist yet."""
        pool_name = machine.rpartition("-")[0]
        timings = self._timings_by_pool.get(pool_name, self.timings)
        return sample_machine_timings(timings, self.seed, machine)

    def add(self, record: ObjectRecord) -> None:
        self._records.setdefault(record.kind, {})[record.name] = record
        self.touch(record)

    def add_templates(self, pool: PoolRecord) -> None:
        """Create the templates that the pool refers to, unless they exist."""
        names_by_kind = {"MetalMachineTemplate": pool.template.infrastructure}
        if pool.scope == "workers":  # a control plane has its bootstrap configuration inline
            names_by_kind[f"{pool.bootstrap_kind}Template"] = pool.template.config
        for kind, name in names_by_kind.items():
            if self.find(kind, name) is None:
                self.add(self.new_record(kind, name, {}))

    def touch(self, record: ObjectRecord) -> None:
        """Mark the object as changed: assign a new resourceVersion and queue a watch event for its kind."""
        self.latest_resource_version += 1
        record.resource_version = self.latest_resource_version
        self.changed.add(record.kind)

    def remove(self, record: ObjectRecord) -> None:
        if self._records[record.kind].pop(record.name, None) is not None:
            self.changed.add(record.kind)

    def exists(self, record: ObjectRecord) -> bool:
        return self._records.get(record.kind, {}).get(record.name) is record

    def records_of_kind(self, kind: str) -> list[ObjectRecord]:
        """Every record of a kind, in the order of their creation."""
        return list(self._records.get(kind, {}).values())

    def find(self, kind: str, name: str) -> ObjectRecord | None:
        return self._records.get(kind, {}).get(name)

    def machines(self, pool: PoolRecord | None = None) -> list[MachineRecord]:
        """The Machines, deleting ones included, in the order of their creation."""
        machines = cast("list[MachineRecord]", self.records_of_kind("Machine"))
        if pool is None:
            return machines
        return [machine for machine in machines if machine.pool is pool]

    def machine(self, name: str) -> MachineRecord | None:
        record = self.find("Machine", name)
        return record if isinstance(record, MachineRecord) else None

    def pools(self) -> list[PoolRecord]:
        records = [*self.records_of_kind(self.cluster.control_plane_kind), *self.records_of_kind("MachineDeployment")]
        return [pool for pool in records if isinstance(pool, PoolRecord)]

    def pool(self, name: str) -> PoolRecord:
        return next(pool for pool in self.pools() if pool.name == name)


class Servers:
    """Each pool's free servers, identified by address, and the machines waiting for one in arrival order."""

    def __init__(self, power_on: Callable[[MachineRecord], None]) -> None:
        self._power_on = power_on
        self._count = 0
        self._free: dict[str, list[str]] = {}
        self._waiting: dict[str, list[MachineRecord]] = {}
        self._hostname_by_address: dict[str, str] = {}
        self.keeps_hostnames = False
        """True if a reused server keeps its hostname and gets a new address. By default it keeps only its address."""

    def claim(self, machine: MachineRecord) -> None:
        """Power the machine on as soon as there is a server for it."""
        self._waiting.setdefault(machine.pool.name, []).append(machine)
        self._assign(machine.pool.name)

    def release(self, machine: MachineRecord) -> None:
        """Return the machine's wiped server to its pool. Do nothing if it has no server."""
        if machine.server_address:
            address = machine.server_address
            machine.server_address = ""
            if self.keeps_hostnames:
                address = self.allocate_address()
                self._hostname_by_address[address] = machine.hostname
            self._mark_free(machine.pool.name, address)

    def add(self, pool: str) -> None:
        """Add a free server to the pool, as needed for a scale-up."""
        self._mark_free(pool, self.allocate_address())

    def allocate_address(self) -> str:
        block, number = divmod(self._count, 250)
        self._count += 1
        return f"10.90.{block + 1}.{number + 1}"

    def _mark_free(self, pool: str, address: str) -> None:
        self._free.setdefault(pool, []).append(address)
        self._assign(pool)

    def _assign(self, pool: str) -> None:
        """Give the pool's free servers to the machines that have waited longest, and power those on."""
        waiting = self._waiting.get(pool, [])
        free = self._free.get(pool, [])
        while waiting and free:
            machine = waiting.pop(0)
            if machine.deleted is None:
                machine.server_address = machine.address = free.pop(0)
                machine.hostname = self._hostname_by_address.pop(machine.server_address, machine.hostname)
                self._power_on(machine)
