"""The description of a cluster that the `rehearse` command simulates: its pools, machine timings and run parameters.

It contains no machine names, addresses or Secrets, so a snapshot file (`--save`, `--snapshot`) can be shared.

A blueprint comes from a live cluster (see `source`), from the config file or from a snapshot file. The first two
describe the pools, and then call `with_run_parameters` to add the run's settings. `create_simulation` turns the result
into a simulated cluster.

The config file need not list a cluster's pools or their sizes. What it leaves out is assumed: a cluster that has only
a name gets three control-plane machines and one pool of three workers.
"""

import re
from collections.abc import Callable, Mapping
from datetime import datetime, timedelta
from pathlib import Path
from typing import Annotated

from pydantic import AfterValidator, Field, PlainSerializer, PlainValidator, ValidationError

from guards.core.rollout.rules.strategy import resolve_machine_count
from guards.kube.capi.control_planes.registry import ANY_PROVIDER
from guards.parameters import KNOBS, PER_RUN_PARAMETERS, Scope
from guards.shared.argo.hooks import parse_hooks
from guards.shared.canary import parse_canary, pool_key
from guards.shared.check_specs import decode_checks, encode_checks
from guards.shared.durations import format_duration, parse_duration
from guards.shared.preconditions import WORKLOADS_ENTRY
from guards.shared.yaml_reading import InvalidYaml
from guards.simulator.simulation import Simulation
from guards.simulator.state import SIDEROLABS
from guards.simulator.timing import METAL
from guards.simulator.world import INITIAL_TEMPLATE, START_TIME
from workflows.rehearse.surroundings import simulated_check, simulated_preconditions
from workflows.site import Cluster, Site
from workflows.site.sections.forms import OBJECT_NAME, PATTERN_DESCRIPTIONS, ConfigSection, Provider, Version
from workflows.site.sections.run_values import ParameterText, validate_parameters
from workflows.yamls.input_files import InputLimitExceeded, parse, read_text
from workflows.yamls.mistakes import format_validation_errors
from workflows.yamls.plain import dump

DEFAULT_POOL_SIZE = 3  # assumed for a pool of unknown size

ObjectName = Annotated[str, Field(pattern=OBJECT_NAME)]

_PARAMETERS_WITH_A_FIELD = (
    "enforce", "controlPlaneProvider", "workerOrder", "exempt", "canary", "checks", "hooks", "windows"
)  # fmt: skip
_OTHER_PARAMETERS = tuple(
    spec.name for spec in KNOBS if spec.name not in (*_PARAMETERS_WITH_A_FIELD, *PER_RUN_PARAMETERS)
)
"""The run parameters that a blueprint passes on unchanged. A new parameter is one of them."""
_UNSAVED_PARAMETERS = {"siteValues", "notify", "notifySecret", "waive", "volumes"}
"""The run parameters that a snapshot file omits, because they can name hosts, claims, addresses or Secrets."""

_FILE_MARKER = "# A cluster for rehearsals"  # only a file that begins so may be overwritten
_FILE_HEADER = f"""\
{_FILE_MARKER}: capi-rollout rehearse --snapshot {{path}}
# Pools, machine start and deletion times, and run parameters. Contains no secrets.
"""


def _validate_int_or_percent(value: object) -> int | str:
    """Validate a Kubernetes IntOrString value: a number of machines or a percentage."""
    if isinstance(value, int) and not isinstance(value, bool) and value >= 0:
        return value
    if isinstance(value, str) and re.fullmatch(r"\d{1,4}%?", value):
        return value
    raise ValueError(f"seen {value!r}, expected a number of machines or a percentage")


def _validate_duration(value: object) -> timedelta:
    return value if isinstance(value, timedelta) else parse_duration(str(value))


IntOrPercent = Annotated[int | str, PlainValidator(_validate_int_or_percent)]
Duration = Annotated[timedelta, PlainValidator(_validate_duration), PlainSerializer(format_duration)]
_OtherParameters = Annotated[
    dict[str, ParameterText], AfterValidator(lambda values: validate_parameters(values, _OTHER_PARAMETERS))
]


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
    exempt: bool | None = None
    """True if the pool is exempt from the gate: it rolls out without permits, and never fails a run's preflight."""


def _parses_with(parse: Callable[[str], object]) -> AfterValidator:
    """Return a validator that keeps a run parameter as text, and rejects it if `parse` raises ValueError."""

    def validate(text: str) -> str:
        parse(text)
        return text

    return AfterValidator(validate)


class Blueprint(ConfigSection):
    """The description of one cluster, whose machines are all healthy at the start."""

    cluster: ObjectName
    namespace: ObjectName = "default"
    version: Version = INITIAL_TEMPLATE.version
    """The cluster's Kubernetes version."""
    control_plane: Pool
    workers: tuple[Pool, ...] = Field(default=(), strict=False)
    """The MachineDeployments. With the gate, they are listed in rollout order."""
    enforce: bool = True
    """False for a cluster in watch mode."""
    control_plane_provider: Provider | None = None
    """The control-plane provider. Absent for the default, `talos`."""
    parameters: _OtherParameters = Field(default={})
    canary: Annotated[str, _parses_with(parse_canary)] | None = None
    """The soak times and approval stops of a gated run, in the format of the run parameter `canary`."""
    checks: tuple[str, ...] | None = Field(default=None, strict=False)
    """The names of the health checks configured for a gated run. They are assumed to pass."""
    stable_for: dict[str, Duration] | None = None
    """The `stableFor` of each of those checks."""
    hooks: Annotated[str, _parses_with(parse_hooks)] | None = None
    """The names of the hooks, in the format of the run parameter `hooks`. They are assumed to succeed."""
    windows: str | None = None
    """The maintenance windows of a gated run, in the format of the run parameter `windows`. Not simulated."""

    def with_run_parameters(self, values: Mapping[str, str]) -> Blueprint:
        """Return a copy to which these run parameters, such as `enforce` or `exempt`, are applied."""
        # A key is `control-plane` or `workers/NAME`.
        exempt_keys = values.get("exempt", "").split(",")
        exempt_worker_names = [unique_pool_name(_pool_name_from_key(key), self.control_plane) for key in exempt_keys]
        enforce = values.get("enforce") == "true"
        parameters = {name: values[name] for name in _OTHER_PARAMETERS if values.get(name) and name != "preconditions"}
        if enforce and not simulated_preconditions(values):
            parameters["preconditions"] = ""  # without this entry, the workloads are compared
        update: dict[str, object] = {
            "enforce": enforce,
            "parameters": parameters,
            "workers": tuple(_with_exemption(pool, pool.name in exempt_worker_names) for pool in self.workers),
            "control_plane": _with_exemption(self.control_plane, Scope.CONTROL_PLANE in exempt_keys),
        }
        provider = values.get("controlPlaneProvider")
        if provider and provider not in (SIDEROLABS, ANY_PROVIDER):  # a snapshot file omits the default provider
            update["control_plane_provider"] = provider

        blueprint = self.model_copy(update=update)
        return blueprint._with_gate(values) if enforce else blueprint

    def _with_gate(self, values: Mapping[str, str]) -> Blueprint:
        """Return a copy with the parameters that only a gated run has, and with the workers in rollout order."""
        ordered_names = values.get("workerOrder", "").split(",")
        order = [unique_pool_name(name, self.control_plane) for name in ordered_names]

        def rollout_position(pool: Pool) -> tuple[int, str]:
            """Sort the pools that `workerOrder` omits last, by name."""
            index = order.index(pool.name) if pool.name in order else len(order)
            return index, pool.name

        checks = decode_checks(values.get("checks", ""))
        stable_for = {check.key: timedelta(seconds=check.stable_seconds) for check in checks}
        # An empty value becomes None, which a snapshot file omits.
        update: dict[str, object] = {
            "workers": tuple(sorted(self.workers, key=rollout_position)),
            "checks": tuple(stable_for) or None,
            "stable_for": stable_for or None,
        }
        for name in ("canary", "hooks", "windows"):
            update[name] = values.get(name) or None
        return self.model_copy(update=update)

    def run_parameters(self) -> dict[str, str]:
        """Return what `with_run_parameters` was given, as far as it can be simulated, with stand-ins for the checks."""
        stable_for = self.stable_for or {}
        checks = [simulated_check(name, stable_for.get(name, timedelta(0))) for name in self.checks or ()]
        values = {
            "clusterName": self.cluster,
            "clusterNamespace": self.namespace,
            "preconditions": WORKLOADS_ENTRY,
            **self.parameters,
            "enforce": "true" if self.enforce else "false",
            "workerOrder": ",".join(pool.name for pool in self.workers),
            "exempt": self.exempt,
            "canary": self.canary or "",
            "checks": encode_checks(checks),
            "hooks": self.hooks or "",
        }
        if self.control_plane_provider:
            values["controlPlaneProvider"] = self.control_plane_provider
        return values

    @property
    def pools(self) -> tuple[Pool, ...]:
        return (*self.workers, self.control_plane)

    @property
    def exempt(self) -> str:
        """The run parameter `exempt`: the pools that roll out without permits, as in `control-plane,workers/gpu`."""
        keys = [pool_key(Scope.WORKERS, pool.name) for pool in self.workers if pool.exempt]
        if self.control_plane.exempt:
            keys.insert(0, Scope.CONTROL_PLANE)
        return ",".join(keys)

    def create_simulation(  # noqa: PLR0913 - it passes on the simulator's options
        self,
        seed: int,
        api: str,
        *,
        remediator: bool,
        enforce: bool = False,
        provider: str = SIDEROLABS,
        start: datetime = START_TIME,
    ) -> Simulation:
        """Return a new simulation of this cluster in its initial state.

        `api` is the Cluster API version, such as `v1beta2`. `remediator` enables the remediation of unhealthy machines.
        """
        # Scale the typical bare-metal timings to each pool's own.
        paces = {pool.name: METAL.scaled(_seconds(pool.starting), _seconds(pool.deleting)) for pool in self.pools}
        simulation = Simulation(
            seed=seed,
            api=api,
            remediator=remediator,
            cluster=self.cluster,
            namespace=self.namespace,
            control_plane=self.control_plane.name,
            control_planes=self.control_plane.replicas,
            workers={pool.name: pool.replicas for pool in self.workers},
            paces=paces,
            version=self.version,
            enforce=enforce,
            provider=provider,
            start=start,
        )
        for pool in self.pools:
            _configure_pool(simulation, pool)
        return simulation


def _configure_pool(simulation: Simulation, pool: Pool) -> None:
    """Copy the pool's rollout strategy and exemption into the simulation."""
    simulated_pool = simulation.pool(pool.name)
    simulated_pool.max_surge = pool.max_surge
    simulated_pool.max_unavailable = pool.max_unavailable
    simulated_pool.strategy = pool.strategy
    if pool.drain_timeout:
        simulated_pool.drain_timeout = pool.drain_timeout.total_seconds()

    if pool.exempt:
        simulation.admission.exempt_pool_names.add(pool.name)
        # An exempt pool may surge, and is assumed to have the spare hosts for that.
        spare_hosts = resolve_machine_count(pool.max_surge, pool.replicas, default=1, up=True) or 0
        for _ in range(spare_hosts):
            simulation.servers.add(pool.name)


def _pool_name_from_key(key: str) -> str:
    """Return `gpu` for the key `workers/gpu`."""
    _, _, name = key.partition("/")
    return name


def _with_exemption(pool: Pool, exempt: bool) -> Pool:
    return pool.model_copy(update={"exempt": exempt or None})  # a snapshot file omits None


def _seconds(duration: timedelta | None) -> float | None:
    return duration.total_seconds() if duration else None


def unique_pool_name(name: str, control_plane: Pool) -> str:
    """Add a suffix to a worker pool's name that equals the control plane's. The simulator knows pools by name alone."""
    return f"{name}-workers" if name == control_plane.name else name


def version_or_default(version: str) -> str:
    """Return `version` if it has the form vX.Y.Z, which a simulated patch upgrade needs, or else the default."""
    if re.fullmatch(r"v\d+\.\d+\.\d+", version):
        return version
    return INITIAL_TEMPLATE.version


# From the config file


def blueprint_from_site(site: Site, cluster: Cluster) -> tuple[Blueprint, tuple[str, ...]]:
    """Return the blueprint of a cluster in the config file, and the pool sizes that had to be assumed."""
    configured = cluster.control_plane
    if configured:
        control_plane = Pool(name=configured.name, replicas=configured.replicas or DEFAULT_POOL_SIZE)
        version = version_or_default(configured.version or "")
    else:
        control_plane = Pool(name=f"{cluster.name}-cp")
        version = INITIAL_TEMPLATE.version

    workers = []
    for name, size in worker_sizes(cluster).items():
        workers.append(Pool(name=unique_pool_name(name, control_plane), replicas=size or DEFAULT_POOL_SIZE))

    blueprint = Blueprint(
        cluster=cluster.name,
        namespace=cluster.namespace,
        version=version,
        control_plane=control_plane,
        workers=tuple(workers),
    )
    values = simulated_run_parameters(site, cluster.namespace, cluster.name)
    return blueprint.with_run_parameters(values), _assumed_sizes(cluster)


def _assumed_sizes(cluster: Cluster) -> tuple[str, ...]:
    """Return a phrase, such as "3 workers", for each pool whose size the config file does not give."""
    assumed = []
    if not (cluster.control_plane and cluster.control_plane.replicas):
        assumed.append(f"{DEFAULT_POOL_SIZE} control-plane machines")
    sizes = worker_sizes(cluster)
    if cluster.workers or len(sizes) > 1:
        assumed += [f"{DEFAULT_POOL_SIZE} machines in {name}" for name, size in sizes.items() if not size]
    else:
        assumed.append(f"{DEFAULT_POOL_SIZE} workers")
    return tuple(assumed)


def worker_sizes(cluster: Cluster) -> dict[str, int | None]:
    """Return the size, if known, of each worker pool that the config file names. If it names none, one is assumed."""
    sizes: dict[str, int | None] = dict.fromkeys(cluster.worker_order or ())
    sizes |= {pool.name: pool.replicas for pool in cluster.workers}
    if not sizes:
        sizes[f"{cluster.name}-workers"] = None
    for key in cluster.exempt.keys:
        if key != Scope.CONTROL_PLANE:
            sizes.setdefault(_pool_name_from_key(key), None)
    return sizes


def simulated_run_parameters(
    site: Site, namespace: str, cluster: str, arguments: Mapping[str, str] | None = None
) -> dict[str, str]:
    """Return the cluster's run parameters, with the two limits that Argo and the pods' mounts put on a real run."""
    values = site.parameters_of(namespace, cluster) | dict(arguments or {})
    values["deadline"] = site.argo.deadline  # where the export leaves it to Argo, the simulated steps apply it
    if not site.remediation.enabled:
        values["maxRemediations"] = "0"  # the pods have no talosconfig then, whatever the parameter says
    return values


# Snapshot files


class BadSnapshot(Exception):
    """The snapshot file cannot be used. The message names it and each invalid key, with what was seen and expected."""


def write_snapshot(blueprint: Blueprint, path: Path) -> None:
    """Raises BadSnapshot instead of overwriting a file that is not a snapshot. May also raise OSError."""
    if path.exists() and not _is_snapshot(path):
        raise BadSnapshot(f"{path} already exists and is not a snapshot")
    document = blueprint.model_dump(
        mode="json", by_alias=True, exclude_none=True, exclude={"parameters": _UNSAVED_PARAMETERS}
    )
    path.write_text(_FILE_HEADER.format(path=path) + dump(document), encoding="utf-8")


def _is_snapshot(path: Path) -> bool:
    with path.open(encoding="utf-8", errors="replace") as file:
        return file.read(len(_FILE_MARKER)) == _FILE_MARKER


def read_snapshot(path: Path) -> Blueprint:
    """Raises BadSnapshot."""
    try:
        documents = parse(read_text(path), str(path))
    except OSError as error:
        raise BadSnapshot(f"{path}: cannot be read ({error.strerror})") from error
    except InvalidYaml as error:
        raise BadSnapshot(f"{path}:{error.place.line}: not YAML: {error}") from error
    except InputLimitExceeded as error:
        raise BadSnapshot(f"{path}:{error.place.line}: {error}") from error

    if len(documents) != 1:
        raise BadSnapshot(f"{path}: {len(documents)} documents, expected one with the keys cluster and controlPlane")
    try:
        return Blueprint.model_validate(documents[0].to_python())
    except ValidationError as error:
        mistakes = format_validation_errors(documents[0], Blueprint, error, PATTERN_DESCRIPTIONS)
        raise BadSnapshot("\n  ".join(map(str, mistakes))) from error
