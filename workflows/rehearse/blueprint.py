"""The description of a cluster that `rehearse` and `simulate` play: its pools, machine timings and run parameters.

A blueprint comes from the config file (`configured`), a live cluster (`source`) or a snapshot file (`snapshot`).
`upgrade` turns it into a simulated cluster and the parameters of its run.
"""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Annotated

from pydantic import Field, PlainSerializer, PlainValidator

from guards.kube.capi.control_planes.registry import ANY_PROVIDER
from guards.parameters import Scope
from guards.shared.canary import pool_key
from guards.shared.durations import format_duration, parse_duration
from guards.simulator.state import SIDEROLABS
from guards.simulator.world import INITIAL_TEMPLATE
from workflows.site.sections.forms import OBJECT_NAME, ConfigSection

DEFAULT_POOL_SIZE = 3  # assumed for a pool of unknown size


def _validate_int_or_percent(value: object) -> int | str:
    """Validate a Kubernetes IntOrString value: a number of machines or a percentage."""
    if isinstance(value, int) and not isinstance(value, bool) and value >= 0:
        return value
    if isinstance(value, str) and re.fullmatch(r"\d{1,4}%?", value):
        return value
    raise ValueError(f"seen {value!r}, expected a number of machines or a percentage")


def _validate_duration(value: object) -> timedelta:
    return value if isinstance(value, timedelta) else parse_duration(str(value))


ObjectName = Annotated[str, Field(pattern=OBJECT_NAME)]
IntOrPercent = Annotated[int | str, PlainValidator(_validate_int_or_percent)]
Duration = Annotated[timedelta, PlainValidator(_validate_duration), PlainSerializer(format_duration)]


class Pool(ConfigSection):
    """A control plane or a MachineDeployment."""

    name: ObjectName
    replicas: Annotated[int, Field(ge=1, le=1000)] = DEFAULT_POOL_SIZE
    max_surge: IntOrPercent = 0
    max_unavailable: IntOrPercent = 1
    strategy: str = "RollingUpdate"
    starting: Duration | None = None
    """Time from a machine's creation until it is Ready. Defaults to typical bare-metal timings."""
    deleting: Duration | None = None
    """Time from a machine's deletion until it is gone."""
    drain_timeout: Duration | None = None
    """Time after which Cluster API deletes a machine that has not drained. Unlimited if absent."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Blueprint:
    """One cluster, whose machines are all healthy at the start."""

    cluster: str
    namespace: str = "default"
    control_plane: Pool
    workers: tuple[Pool, ...]
    """The MachineDeployments. None has the name of the control plane."""
    version: str = INITIAL_TEMPLATE.version
    """The Kubernetes version of the control plane, and of each pool that `worker_versions` omits."""
    worker_versions: Mapping[str, str] = field(default_factory=dict)
    parameters: Mapping[str, str]
    """The run parameters that the WorkflowTemplate gives this cluster."""
    can_remediate: bool = True
    """False if the pods are known to lack the Talos credential. `maxRemediations` then has no effect."""

    @property
    def enforce(self) -> bool:
        return self.parameters.get("enforce") == "true"

    @property
    def provider(self) -> str:
        """The control-plane provider."""
        provider = self.parameters.get("controlPlaneProvider") or ANY_PROVIDER
        return SIDEROLABS if provider == ANY_PROVIDER else provider

    @property
    def pools(self) -> tuple[Pool, ...]:
        """The control plane, and then the workers. With the gate, that is the order of a rollout."""
        if not self.enforce:
            return (self.control_plane, *self.workers)
        order = self.parameters.get("workerOrder", "").split(",")

        def rollout_position(pool: Pool) -> tuple[int, str]:
            """Sort the pools that `workerOrder` omits last, by name."""
            return order.index(pool.name) if pool.name in order else len(order), pool.name

        return (self.control_plane, *sorted(self.workers, key=rollout_position))

    def pools_in(self, scope: str) -> tuple[Pool, ...]:
        return tuple(pool for pool in self.pools if scope in (Scope.ALL, self._scope_of(pool)))

    def version_of(self, pool: Pool) -> str:
        return self.worker_versions.get(pool.name, self.version)

    def key_of(self, pool: Pool) -> str:
        """Return `control-plane` or `workers/NAME`, by which the run parameters refer to the pool."""
        return pool_key(self._scope_of(pool), pool.name)

    def is_exempt(self, pool: Pool) -> bool:
        """Return whether the pool rolls out without permits."""
        return self.key_of(pool) in self.parameters.get("exempt", "").split(",")

    def _scope_of(self, pool: Pool) -> Scope:
        return Scope.CONTROL_PLANE if pool.name == self.control_plane.name else Scope.WORKERS


def with_unique_name(control_plane: Pool, workers: Iterable[Pool]) -> Pool:
    """Rename a control plane that has the name of a worker pool, because the simulator knows pools by name alone.

    The worker pool keeps its name, by which hooks, checks and soak times refer to it.
    """
    name = control_plane.name
    taken = {pool.name for pool in workers}
    while name in taken:
        name += "-cp"
    return control_plane.model_copy(update={"name": name})


def version_or_default(version: str) -> str:
    """Return `version` if it has the form vX.Y.Z, which a simulated patch upgrade needs, or else the default."""
    if re.fullmatch(r"v\d+\.\d+\.\d+", version):
        return version
    return INITIAL_TEMPLATE.version
