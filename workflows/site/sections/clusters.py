"""The entries of `clusters` in the config file: a Cluster, its infrastructure and its exempt pools."""

from collections.abc import Iterator
from typing import Annotated, Any, Literal, NamedTuple

from pydantic import (
    BeforeValidator,
    Field,
    ValidationError,
    ValidationInfo,
    ValidatorFunctionWrapHandler,
    WithJsonSchema,
    field_validator,
    model_validator,
)
from pydantic.config import JsonDict

from guards.kube.access import INFRA_GROUP, Kind, infrastructure_kind, not_infrastructure_reason
from guards.parameters import Scope
from guards.shared.canary import pool_key
from workflows.site.migrations import migrate_cluster, migrate_protect
from workflows.site.sections.checks import Checks
from workflows.site.sections.forms import (
    API_VERSION,
    OBJECT_NAME,
    ConfigSection,
    Items,
    KeyPath,
    KindName,
    Name,
    Provider,
    require_unique,
)
from workflows.site.sections.hooks import Hooks
from workflows.site.sections.installation import OptionalNotification
from workflows.site.sections.pools import ControlPlane, Pool, incomplete_pool_errors
from workflows.site.sections.preconditions import ClusterPreconditions
from workflows.site.sections.run_values import CONFIGURABLE_PARAMETERS, RunValues
from workflows.site.sections.storage import ClusterStorageList, VolumesList
from workflows.site.sections.waits import Approval, Soak, WindowText
from workflows.yamls.mistakes import describe_value

RESERVED_OVERLAYS = ("argo-workflows", "capi-rollout", "argo-cd")
"""The folder names under overlay/management that `export` uses for the orchestrator's own manifests, so a cluster's
`overlay` cannot use them.
"""


class Infrastructure(ConfigSection):
    """The machine and machine template kinds of an infrastructure provider."""

    group: str = INFRA_GROUP
    """API group of the provider."""
    version: Annotated[str, Field(pattern=API_VERSION)]
    """API version of the provider, such as `v1alpha3`."""
    machines: KindName
    """Kind of the infrastructure provider's machines, such as `MetalMachine`."""
    templates: KindName
    """Kind of the infrastructure provider's machine templates, such as `MetalMachineTemplate`."""

    @model_validator(mode="after")
    def _validate_kinds(self) -> Infrastructure:
        """Validate the API group and the kinds, because the generated Role grants access to them."""
        if reason := not_infrastructure_reason(self.group, self.machines):
            raise ValueError(reason)
        if self.templates != f"{self.machines}Template":
            mismatch = f"templates is {self.templates!r}, expected '{self.machines}Template'"
            raise ValueError(f"{mismatch} because machines is {self.machines!r}; correct one of them")
        return self

    @property
    def machine_kind(self) -> Kind:
        return infrastructure_kind(self.machines, self.group, self.version)


_SIDERO_MACHINE = "MetalMachine"
_METAL3_MACHINE = "Metal3Machine"
_KNOWN_VERSIONS = {
    _SIDERO_MACHINE: "v1alpha3",
    _METAL3_MACHINE: "v1beta1",
    "TinkerbellMachine": "v1beta1",
    "DevMachine": "v1beta2",
    "DockerMachine": "v1beta2",
}
_KNOWN_INFRASTRUCTURE = tuple(
    Infrastructure(version=version, machines=kind, templates=f"{kind}Template")
    for kind, version in _KNOWN_VERSIONS.items()
)
"""The kinds of a cluster that names none. They only end up in Roles, which need neither the CRD nor its version."""


def _wrap_single_mapping(value: object) -> object:
    """Accept one mapping in place of a list of mappings."""
    return [value] if isinstance(value, dict) else value


def _validate_protect(value: object) -> object:
    if not (isinstance(value, bool) or value == "strict"):
        raise ValueError(f"seen {describe_value(value)}, expected true or false")
    return migrate_protect(value)


_Strict = Annotated[Literal["strict"], WithJsonSchema({"type": "string", "enum": ["strict"]})]
Protect = Annotated[bool | _Strict, BeforeValidator(_validate_protect)]

RUN_PARAMETERS_SCHEMA: JsonDict = {"propertyNames": {"enum": list(CONFIGURABLE_PARAMETERS)}}
"""The part of the JSON schema that limits the keys of `parameters` to the configurable run parameters."""


class Exempt(ConfigSection):
    """The pools that Cluster API may roll out without permits, such as a cloud pool that can add spare machines."""

    control_plane: bool = False
    """Let the control plane roll out without permits. Workers still wait for it to finish."""
    machine_deployments: Items[Annotated[str, Field(pattern=OBJECT_NAME)]] = Field(default=(), strict=False)
    """Names of the MachineDeployments that roll out without permits.

    Runs ignore their machines and do not count them against the unavailability budget.
    """

    @property
    def keys(self) -> tuple[str, ...]:
        """The pools that are exempt from the gate, each as `control-plane` or `workers/NAME`.

        The run parameter `exempt` uses this format.
        """
        keys = [str(Scope.CONTROL_PLANE)] if self.control_plane else []
        keys += [pool_key(Scope.WORKERS, name) for name in self.machine_deployments]
        return tuple(keys)


class Cluster(ConfigSection):
    """The config of one workload cluster."""

    name: Name
    """Name of the Cluster."""
    namespace: Name = "default"
    """Namespace of the Cluster."""
    overlay: Name | None = None
    """Folder under overlay/management into which `export` writes this cluster's control-plane and worker manifests.

    Omit it if you maintain those yourself.
    """
    control_plane: ControlPlane | None = None
    """The cluster's control plane.

    If `overlay` is set, it is required and a TalosControlPlane is generated from it. Otherwise only its rollout
    settings, such as `soak` and `checks`, apply.
    """
    workers: Items[Pool] = Field(default=(), strict=False)
    """The cluster's MachineDeployments, or `[]` if it has none.

    If `overlay` is set, the key is required and their manifests are generated. Otherwise only their rollout
    settings, such as `soak` and `checks`, apply.
    """
    infrastructure: Annotated[
        Items[Infrastructure],
        Field(strict=False),
        BeforeValidator(
            _wrap_single_mapping,
            json_schema_input_type=Infrastructure | tuple[Infrastructure, ...],
        ),
    ] = _KNOWN_INFRASTRUCTURE
    """The kinds of this cluster's machines, which runs may read. The default is those of Sidero Metal, Metal3,
    Tinkerbell and Cluster API's Docker provider.

    If `overlay` is set, it is required, and the generated manifests use the first.
    """
    parameters: RunValues = Field(default={}, json_schema_extra=RUN_PARAMETERS_SCHEMA)
    """Overrides the top-level `parameters` for this cluster."""
    notify: OptionalNotification = None
    """Overrides the top-level `notify` for this cluster."""
    enforce: bool | None = None
    """Overrides the top-level `enforce` for this cluster."""
    protect: Protect | None = None
    """Overrides the top-level `protect` for this cluster."""
    trigger: bool = True
    """If false, neither Argo Events nor the backstop starts a run for this cluster. Every change is then
    held until you, or a Workflow of yours, submit one.
    """
    windows: Items[WindowText] | None = Field(default=None, strict=False)
    """Maintenance windows for this cluster's runs, replacing the top-level `windows`.

    `[]` allows rollouts at any time.
    """
    preconditions: ClusterPreconditions = ClusterPreconditions()
    """Precondition failures to ignore (waive) for this cluster, in addition to those waived at the top level."""
    soak: Soak | None = None
    """Overrides the top-level `soak` for this cluster."""
    approval: Approval | None = None
    """Where this cluster's runs wait for a person's approval.

    Each key set here overrides the same key of the top-level `approval`.
    """
    storage: ClusterStorageList = ()
    """Storage systems of this cluster, in addition to the top-level `storage`.

    An entry replaces a top-level one of the same kind and namespace.
    """
    volumes: VolumesList = ()
    """Lines for this cluster's volumes. Each replaces a top-level one with the same `driver` and `storageClass`."""
    checks: Checks = ()
    """Health checks for this cluster, in addition to the top-level `checks`."""
    hooks: Hooks = Hooks()
    """Hooks for this cluster. They run after the top-level `hooks`."""
    worker_order: Items[Annotated[str, Field(pattern=OBJECT_NAME)]] = Field(default=(), strict=False)
    """The order in which a run rolls out MachineDeployments, by name.

    Unlisted ones follow alphabetically. Defaults to the order of the `workers` entries that set `replicas`.
    """
    control_plane_provider: Provider | None = None
    """Overrides the top-level `controlPlaneProvider` for this cluster."""
    exempt: Exempt = Exempt()
    """Pools that roll out with no gate: Cluster API replaces their machines without permits.

    A run's preflight check never fails because of how these pools are configured.
    """

    @field_validator("control_plane", "workers", mode="wrap")
    @classmethod
    def _require_complete_pools(cls, value: Any, validate: ValidatorFunctionWrapHandler, info: ValidationInfo) -> Any:
        """Require all manifest fields of every pool if the cluster sets `overlay`.

        Leaving an incomplete pool out of the generated manifests would make the GitOps tool delete it.
        """
        errors: list[Any] = []
        if info.data.get("overlay"):
            errors += incomplete_pool_errors(value)
        if not errors:
            return validate(value)

        # Report the pools' other errors together with the missing keys.
        try:
            validate(value)
        except ValidationError as error:
            errors = [*error.errors(), *errors]
        raise ValidationError.from_exception_data("Cluster", errors)

    @model_validator(mode="before")
    @classmethod
    def _migrate(cls, entry: object) -> object:
        return migrate_cluster(entry)

    @model_validator(mode="after")
    def _check_consistency(self) -> Cluster:
        if not self.infrastructure:
            raise ValueError("infrastructure: empty, expected at least one")
        if self.overlay in RESERVED_OVERLAYS:
            raise ValueError(f"overlay {self.overlay!r} is reserved for the orchestrator; choose another folder")
        if self.overlay and not (self.control_plane and self.lists_workers):
            raise ValueError(
                "an overlay needs controlPlane and workers; for a cluster without any, write `workers: []`"
            )
        if self.overlay and not self.names_infrastructure:
            raise ValueError(
                "an overlay needs infrastructure, because the generated pools name the kind of their machines; for "
                "Sidero Metal, add `infrastructure: {version: v1alpha3, machines: MetalMachine, templates: "
                "MetalMachineTemplate}`"
            )

        require_unique("workers", [pool.name for pool in self.workers])
        require_unique("workerOrder", self.worker_order)
        require_unique("exempt.machineDeployments", self.exempt.machine_deployments)
        return self

    @model_validator(mode="after")
    def _reject_safeguards_on_exempt_pools(self) -> Cluster:
        """Reject settings that work by withholding a permit, because an exempt pool needs no permits."""
        exempt_pools = [pool for pool in self.workers if pool.name in self.exempt.machine_deployments]
        if self.control_plane and self.exempt.control_plane:
            exempt_pools.append(self.control_plane)
        for pool in exempt_pools:
            if pool.soak or pool.approval or pool.checks:
                raise ValueError(f"pool {pool.name} is exempt, so its soak, approval and checks would not hold it")
            if pool.hooks:
                raise ValueError(
                    f"pool {pool.name} is exempt, so its hooks would never run; "
                    "remove the hooks, or remove the pool from exempt"
                )
        return self

    @property
    def lists_workers(self) -> bool:
        """Whether the config has the key `workers`. Without it, the workers are unknown."""
        return "workers" in self.model_fields_set

    @property
    def names_infrastructure(self) -> bool:
        """Whether the config says which kinds of machine the cluster has. Otherwise only a run finds that out."""
        return self.infrastructure != _KNOWN_INFRASTRUCTURE

    @property
    def may_have_host_inventory(self) -> bool:
        """Whether the cluster can have machines whose bare-metal hosts a run can read."""
        return any(provider.machines in (_SIDERO_MACHINE, _METAL3_MACHINE) for provider in self.infrastructure)

    @property
    def may_use_sidero(self) -> bool:
        """Whether the cluster can be on Sidero Metal. Permissions and checks follow from this."""
        return any(provider.machines == _SIDERO_MACHINE for provider in self.infrastructure)

    @property
    def uses_sidero(self) -> bool:
        """Whether the cluster is known to be on Sidero Metal. Statements about its hosts follow from this."""
        return self.names_infrastructure and self.may_use_sidero


class PoolEntry(NamedTuple):
    """A pool that the config file lists, with its position in the file and its key in the run parameters."""

    key_path: KeyPath  # where the pool is within its cluster's entry
    key: str  # `control-plane` or `workers/NAME`
    pool: Pool


def iter_pool_entries(cluster: Cluster) -> Iterator[PoolEntry]:
    """Yield the pools that the config file lists for a cluster, the control plane first."""
    if cluster.control_plane:
        yield PoolEntry(("controlPlane",), str(Scope.CONTROL_PLANE), cluster.control_plane)
    for index, pool in enumerate(cluster.workers):
        yield PoolEntry(("workers", index), pool_key(Scope.WORKERS, pool.name), pool)
