"""The snapshot file, which `rehearse --save` writes and `--snapshot` reads.

It holds a blueprint without anything that can name a machine, an address or a Secret, so it can be shared.
"""

from collections.abc import Callable
from datetime import timedelta
from pathlib import Path
from typing import Annotated

from pydantic import AfterValidator, Field, ValidationError

from guards.parameters import KNOBS, PER_RUN_PARAMETERS, Scope
from guards.shared.argo.hooks import parse_hooks
from guards.shared.canary import parse_canary, pool_key
from guards.shared.check_specs import decode_checks, encode_checks
from guards.shared.preconditions import WORKLOADS_ENTRY
from guards.shared.yaml_reading import InvalidYaml
from guards.simulator.state import SIDEROLABS
from guards.simulator.world import INITIAL_TEMPLATE
from workflows.rehearse.blueprint import Blueprint, Duration, ObjectName, Pool, with_unique_name
from workflows.rehearse.surroundings import simulated_check, simulated_preconditions
from workflows.site.sections.forms import PATTERN_DESCRIPTIONS, ConfigSection, Provider, Version
from workflows.site.sections.run_values import ParameterText, validate_parameters
from workflows.yamls.input_files import InputLimitExceeded, parse, read_text
from workflows.yamls.mistakes import format_validation_errors
from workflows.yamls.plain import dump

_PARAMETERS_WITH_A_FIELD = (
    "enforce", "controlPlaneProvider", "workerOrder", "exempt", "canary", "checks", "hooks", "windows"
)  # fmt: skip
_OTHER_PARAMETERS = tuple(
    spec.name for spec in KNOBS if spec.name not in (*_PARAMETERS_WITH_A_FIELD, *PER_RUN_PARAMETERS)
)
"""The run parameters that a snapshot stores unchanged. A new parameter is one of them."""
_UNSAVED_PARAMETERS = {"siteValues", "notify", "notifySecret", "waive", "volumes"}
"""The run parameters that a snapshot file omits, because they can name hosts, claims, addresses or Secrets."""

_FILE_MARKER = "# A cluster for rehearsals"  # only a file that begins so may be overwritten
_FILE_HEADER = f"""\
{_FILE_MARKER}: capi-rollout rehearse --snapshot {{path}}
# Pools, machine start and deletion times, and run parameters. Contains no secrets.
"""

_OtherParameters = Annotated[
    dict[str, ParameterText], AfterValidator(lambda values: validate_parameters(values, _OTHER_PARAMETERS))
]


def _parses_with(parse: Callable[[str], object]) -> AfterValidator:
    """Return a validator that keeps a run parameter as text, and rejects it if `parse` raises ValueError."""

    def validate(text: str) -> str:
        parse(text)
        return text

    return AfterValidator(validate)


def _check_windows(text: str) -> object:
    return validate_parameters({"windows": text}, ("windows",))


class _SavedPool(Pool):
    exempt: bool | None = None
    """True if the pool rolls out without permits."""


class _Snapshot(ConfigSection):
    """The content of a snapshot file, which omits each key whose value is None."""

    cluster: ObjectName
    namespace: ObjectName = "default"
    version: Version = INITIAL_TEMPLATE.version
    """The cluster's Kubernetes version."""
    control_plane: _SavedPool
    workers: tuple[_SavedPool, ...] = Field(default=(), strict=False)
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
    windows: Annotated[str, _parses_with(_check_windows)] | None = None
    """The maintenance windows of a gated run, in the format of the run parameter `windows`."""


def _to_snapshot(blueprint: Blueprint) -> _Snapshot:
    values = blueprint.parameters
    parameters = {name: values[name] for name in _OTHER_PARAMETERS if values.get(name)}
    for name in (*_UNSAVED_PARAMETERS, "preconditions"):
        parameters.pop(name, None)
    if blueprint.enforce and not simulated_preconditions(values):
        parameters["preconditions"] = ""  # without this entry, the workloads are compared
    if not blueprint.can_remediate:
        parameters["maxRemediations"] = "0"

    control_plane, *workers = (
        _SavedPool(**dict(pool), exempt=blueprint.is_exempt(pool) or None) for pool in blueprint.pools
    )
    checks = decode_checks(values.get("checks", ""))
    stable_for = {check.key: timedelta(seconds=check.stable_seconds) for check in checks}
    return _Snapshot(
        cluster=blueprint.cluster,
        namespace=blueprint.namespace,
        version=blueprint.version,
        control_plane=control_plane,
        workers=tuple(workers),
        enforce=blueprint.enforce,
        control_plane_provider=None if blueprint.provider == SIDEROLABS else blueprint.provider,
        parameters=parameters,
        canary=values.get("canary") or None,
        checks=tuple(stable_for) or None,
        stable_for=stable_for or None,
        hooks=values.get("hooks") or None,
        windows=values.get("windows") or None,
    )


def _to_blueprint(snapshot: _Snapshot) -> Blueprint:
    """Return the cluster that the snapshot describes, with stand-ins for its checks."""
    stable_for = snapshot.stable_for or {}
    checks = [simulated_check(name, stable_for.get(name, timedelta(0))) for name in snapshot.checks or ()]
    exempt = [str(Scope.CONTROL_PLANE)] if snapshot.control_plane.exempt else []
    exempt += [pool_key(Scope.WORKERS, pool.name) for pool in snapshot.workers if pool.exempt]
    values = {
        "preconditions": WORKLOADS_ENTRY,
        **snapshot.parameters,
        "enforce": "true" if snapshot.enforce else "false",
        "workerOrder": ",".join(pool.name for pool in snapshot.workers),
        "exempt": ",".join(exempt),
        "canary": snapshot.canary or "",
        "checks": encode_checks(checks),
        "hooks": snapshot.hooks or "",
        "windows": snapshot.windows or "",
    }
    if snapshot.control_plane_provider:
        values["controlPlaneProvider"] = snapshot.control_plane_provider

    control_plane, *workers = (
        Pool(**{name: getattr(pool, name) for name in Pool.model_fields})
        for pool in (snapshot.control_plane, *snapshot.workers)
    )
    return Blueprint(
        cluster=snapshot.cluster,
        namespace=snapshot.namespace,
        version=snapshot.version,
        control_plane=with_unique_name(control_plane, workers),
        workers=tuple(workers),
        parameters=values,
    )


class BadSnapshot(Exception):
    """The snapshot file cannot be used. The message names it and each invalid key, with what was seen and expected."""


def write_snapshot(blueprint: Blueprint, path: Path) -> None:
    """Raises BadSnapshot instead of overwriting a file that is not a snapshot. May also raise OSError."""
    if path.exists() and not _is_snapshot(path):
        raise BadSnapshot(f"{path} already exists and is not a snapshot")
    document = _to_snapshot(blueprint).model_dump(mode="json", by_alias=True, exclude_none=True)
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
        return _to_blueprint(_Snapshot.model_validate(documents[0].to_python()))
    except ValidationError as error:
        mistakes = format_validation_errors(documents[0], _Snapshot, error, PATTERN_DESCRIPTIONS)
        raise BadSnapshot("\n  ".join(map(str, mistakes))) from error
