"""The description of a cluster that the `rehearse` command simulates: its pools, machine timings and run parameters.

It contains no machine names, addresses or Secrets, so the `--snapshot` file can be shared.
"""

import re
from collections.abc import Mapping
from datetime import datetime, timedelta
from pathlib import Path
from typing import Annotated, Any

from pydantic import Field, PlainSerializer, PlainValidator, ValidationError

from guards.core.rollout.rules.strategy import resolve
from guards.parameters import DEFAULT_REMEDIATIONS, CanaryText, HooksText, Scope
from guards.shared.canary import pool_key
from guards.shared.check_specs import decode
from guards.shared.durations import format_duration, parse_duration
from guards.simulator.founding import INITIAL
from guards.simulator.simulation import Simulation
from guards.simulator.state import SIDEROLABS
from guards.simulator.timing import METAL
from guards.simulator.world import START
from workflows.site import Cluster, Site
from workflows.site.forms import FORMS, OBJECT_NAME, Part, Provider, Version
from workflows.site.run_values import OF_THE_SITE, RunValues
from workflows.yamls.input_files import OverLimit, parse, read_text
from workflows.yamls.mistakes import mistakes
from workflows.yamls.plain import dump
from workflows.yamls.reading import NotYaml

EXAMPLE_SIZE = 3
"""The number of machines assumed for a pool of unknown size."""
MARK = "# A cluster for rehearsals"
HEAD = f"""\
{MARK}: capi-rollout rehearse --snapshot {{path}}
# Pools, machine start and deletion times, and run parameters. Contains no secrets.
"""


class BadBlueprint(Exception):
    """The snapshot file cannot be used.

    The message names the file and each invalid key, with what was seen and expected.
    """


def _share(value: Any) -> int | str:
    """Validate a Kubernetes IntOrString value: a number of machines or a percentage."""
    whole = isinstance(value, int) and not isinstance(value, bool) and value >= 0
    if whole or (isinstance(value, str) and re.fullmatch(r"\d{1,4}%?", value)):
        found: int | str = value
        return found
    raise ValueError(f"seen {value!r}, expected a number of machines or a percentage")


def _duration(value: Any) -> timedelta:
    return value if isinstance(value, timedelta) else parse_duration(str(value))


Share = Annotated[int | str, PlainValidator(_share)]
Duration = Annotated[timedelta, PlainValidator(_duration), PlainSerializer(format_duration)]
ObjectName = Annotated[str, Field(pattern=OBJECT_NAME)]


class Pool(Part):
    """A control plane or a MachineDeployment."""

    name: ObjectName
    replicas: Annotated[int, Field(ge=1, le=1000)] = EXAMPLE_SIZE
    max_surge: Share = 0
    max_unavailable: Share = 1
    strategy: str = "RollingUpdate"
    starting: Duration | None = None
    """Time from a machine's creation until it is Ready. Defaults to typical bare-metal timings."""
    deleting: Duration | None = None
    """Time from a machine's deletion until it is gone."""
    drain_timeout: Duration | None = None
    """Time after which Cluster API deletes a machine that has not drained. Unlimited if absent."""
    exempt: bool | None = None
    """True if the pool is exempt from the gate: it rolls out without permits, and never makes a run's preflight check
    fail.
    """


class Blueprint(Part):
    """The description of one cluster, whose machines are all healthy at the start."""

    cluster: ObjectName
    namespace: ObjectName = "default"
    version: Version = INITIAL.version
    """The cluster's Kubernetes version."""
    control_plane: Pool
    workers: tuple[Pool, ...] = Field(default=(), strict=False)
    """The MachineDeployments. In enforce mode they are listed in rollout order."""
    enforce: bool | None = None
    control_plane_provider: Provider | None = None
    """The control-plane provider. Absent for the default, `talos`."""
    parameters: RunValues = Field(default={})
    canary: CanaryText | None = None
    """The soak times and approval stops for enforce mode, in the format of the run parameter `canary`."""
    checks: tuple[str, ...] | None = Field(default=None, strict=False)
    """The names of the health checks configured for enforce mode. They are assumed to pass."""
    stable_for: dict[str, Duration] | None = None
    """The `stableFor` of each of those checks."""
    hooks: HooksText | None = None
    """The names of the hooks, in the format of the run parameter `hooks`. They are assumed to succeed."""
    windows: str | None = None
    """The maintenance windows for enforce mode, in the format of the run parameter `windows`.

    They are not simulated.
    """

    def with_values(self, values: Mapping[str, str]) -> "Blueprint":
        """Return a copy of this cluster description with the given run parameters, such as `enforce` or `exempt`,
        applied.
        """
        order = [apart(name, self.control_plane) for name in values.get("workerOrder", "").split(",")]
        update: dict[str, Any] = {"parameters": {name: values[name] for name in OF_THE_SITE if values.get(name)}}
        keys = values.get("exempt", "").split(",")
        names = [apart(key.partition("/")[2], self.control_plane) for key in keys]
        workers = [_exempted(pool, pool.name in names) for pool in self.workers]
        update |= {
            "workers": tuple(workers),
            "control_plane": _exempted(self.control_plane, Scope.CONTROL_PLANE in keys),
        }
        if (provider := values.get("controlPlaneProvider") or SIDEROLABS) != SIDEROLABS:
            update["control_plane_provider"] = provider
        if values.get("enforce") == "true":
            workers.sort(key=lambda pool: ([*order, pool.name].index(pool.name), pool.name))
            update |= {"enforce": True, "workers": tuple(workers), "canary": values.get("canary") or None}
            checks = {check.key: timedelta(seconds=check.stable_seconds) for check in decode(values.get("checks", ""))}
            update |= {"checks": tuple(checks) or None, "stable_for": checks or None}
            update["hooks"] = values.get("hooks") or None
            update["windows"] = values.get("windows") or None
        return self.model_copy(update=update)

    @property
    def pools(self) -> tuple[Pool, ...]:
        return (*self.workers, self.control_plane)

    @property
    def exempt(self) -> str:
        """The value of the run parameter `exempt`, which lists the pools that roll out without permits.

        An example is `control-plane,workers/gpu`.
        """
        workers = [pool_key(Scope.WORKERS, pool.name) for pool in self.workers if pool.exempt]
        return ",".join([Scope.CONTROL_PLANE, *workers] if self.control_plane.exempt else workers)

    def simulation(  # noqa: PLR0913 - those of the simulator
        self,
        seed: int,
        api: str,
        *,
        remediator: bool,
        enforce: bool = False,
        provider: str = SIDEROLABS,
        start: datetime = START,
    ) -> Simulation:
        """Return a new simulation of this cluster in its initial state."""
        paces = {pool.name: METAL.scaled(*map(_seconds, (pool.starting, pool.deleting))) for pool in self.pools}
        found = Simulation(
            seed=seed, api=api, remediator=remediator, cluster=self.cluster, namespace=self.namespace,
            control_plane=self.control_plane.name, control_planes=self.control_plane.replicas,
            workers={pool.name: pool.replicas for pool in self.workers}, paces=paces, version=self.version,
            enforce=enforce, provider=provider, start=start,
        )  # fmt: skip
        for pool in self.pools:
            record = found.pool(pool.name)
            record.max_surge, record.max_unavailable = pool.max_surge, pool.max_unavailable
            record.strategy = pool.strategy
            record.drain_timeout = _seconds(pool.drain_timeout) or record.drain_timeout
            if pool.exempt:
                found.admission.exempt.add(pool.name)
                for _ in range(resolve(pool.max_surge, pool.replicas, 1, up=True) or 0):
                    found.servers.add(pool.name)  # a pool that surges has spare hosts
        return found


def _exempted(pool: Pool, exempt: bool) -> Pool:
    return pool.model_copy(update={"exempt": exempt or None})


def _seconds(duration: timedelta | None) -> float | None:
    return duration.total_seconds() if duration else None


def of_site(site: Site, cluster: Cluster) -> tuple[Blueprint, tuple[str, ...]]:
    """Return the description of a cluster to simulate, built from the config file, and the pool sizes that had to be
    assumed.
    """
    described, workers = cluster.control_plane, worker_sizes(cluster)
    control_plane = (
        Pool(name=described.name, replicas=described.replicas or EXAMPLE_SIZE)
        if described
        else Pool(name=f"{cluster.name}-cp")
    )
    pools = [Pool(name=apart(name, control_plane), replicas=size or EXAMPLE_SIZE) for name, size in workers.items()]
    assumed = [f"{EXAMPLE_SIZE} control-plane machines"] if not (described and described.replicas) else []
    if cluster.workers or len(workers) > 1:
        assumed += [f"{EXAMPLE_SIZE} machines in {name}" for name, size in workers.items() if not size]
    else:
        assumed.append(f"{EXAMPLE_SIZE} workers")
    blueprint = Blueprint(
        cluster=cluster.name,
        namespace=cluster.namespace,
        version=patch_version((described.version or "") if described else ""),
        control_plane=control_plane,
        workers=tuple(pools),
    ).with_values(defaults_of(site, cluster.namespace, cluster.name))
    return blueprint, tuple(assumed)


def worker_sizes(cluster: Cluster) -> dict[str, int | None]:
    """Return the size, if known, of each worker pool that the config file names. If it names none, one is assumed."""
    sizes: dict[str, int | None] = dict.fromkeys(cluster.worker_order or ())
    sizes |= {pool.name: pool.replicas for pool in cluster.workers}
    sizes = sizes or {f"{cluster.name}-workers": None}
    for key in cluster.exempt.keys:
        if key != Scope.CONTROL_PLANE:
            sizes.setdefault(key.partition("/")[2], None)
    return sizes


def defaults_of(site: Site, namespace: str, cluster: str) -> dict[str, str]:
    """Return this cluster's default run parameters from the config file."""
    acting = {"maxRemediations": DEFAULT_REMEDIATIONS} if site.remediation.enabled else {}
    return acting | site.parameters_of(namespace, cluster)


def apart(name: str, control_plane: Pool) -> str:
    """Return a worker pool's name, with a suffix if it equals the control plane's.

    The simulator identifies pools by name alone.
    """
    return f"{name}-workers" if name == control_plane.name else name


def patch_version(version: str) -> str:
    """Return `version` if it has the form vX.Y.Z, which a simulated patch upgrade needs.

    Otherwise return the simulator's default Kubernetes version.
    """
    return version if re.fullmatch(r"v\d+\.\d+\.\d+", version) else INITIAL.version


def save(blueprint: Blueprint, path: Path) -> None:
    """Write the cluster description to a `--snapshot` file.

    Raises BadBlueprint instead of overwriting a file that is not a snapshot. May also raise OSError.
    """
    if path.exists() and not _is_snapshot(path):
        raise BadBlueprint(f"{path} already exists and is not a snapshot")
    document = blueprint.model_dump(mode="json", by_alias=True, exclude_none=True)
    path.write_text(HEAD.format(path=path) + dump(document), encoding="utf-8")


def _is_snapshot(path: Path) -> bool:
    with path.open(encoding="utf-8", errors="replace") as file:
        return file.read(len(MARK)) == MARK


def load(path: Path) -> Blueprint:
    """Read a snapshot file. Raises BadBlueprint."""
    try:
        found = parse(read_text(path), str(path))
    except (OSError, UnicodeDecodeError) as error:
        reason = error.strerror if isinstance(error, OSError) else "not UTF-8 text"
        raise BadBlueprint(f"{path}: cannot be read ({reason})") from error
    except NotYaml as error:
        raise BadBlueprint(f"{path}:{error.place.line}: not YAML: {error}") from error
    except OverLimit as error:
        raise BadBlueprint(f"{path}:{error.place.line}: {error}") from error
    if len(found) != 1:
        raise BadBlueprint(f"{path}: {len(found)} documents, expected one with the keys cluster and controlPlane")
    try:
        return Blueprint.model_validate(found[0].plain())
    except ValidationError as error:
        raise BadBlueprint("\n  ".join(mistakes(found[0], Blueprint, error, FORMS))) from error
