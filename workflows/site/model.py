"""The model of the config file, `rollout.yaml`. Attribute docstrings become the schema and the reference page."""

import json
import os
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Annotated

from pydantic import (
    Field,
    PrivateAttr,
    ValidationError,
    model_validator,
)

from guards.kube.access import TALOS_CONTROL_PLANE, Kind
from guards.kube.capi.control_planes import registry
from guards.kube.capi.control_planes.adapter import Adapter, DeleteGate
from guards.kube.capi.control_planes.talos_community import TALOS_COMMUNITY
from guards.parameters import Notify, Scope
from guards.shared.canary import parse_canary, pool_key
from guards.shared.check_specs import encode
from guards.shared.hooks import Phase
from guards.shared.storage import encode_storage
from workflows.site.canary import Approval, Level, Soak, canary_parameter
from workflows.site.check_mistakes import lost_negations
from workflows.site.checks import FOR_EXPORT, Checks, checks_of, require_valid_checks
from workflows.site.clusters import (
    OF_RUNS,
    Cluster,
    Defaults,
    OptionalNotification,
    Pool,
    Protect,
    WindowText,
)
from workflows.site.enforce_only import require_enforce
from workflows.site.forms import (
    ENCRYPTED,
    FORMS,
    USER_NAME,
    Part,
    Provider,
    ServiceAccount,
    require_unique,
)
from workflows.site.hook_levels import HookFiles, as_hook, changes, hooks_parameter, in_order, require_valid_hooks
from workflows.site.hooks import Hook, Hooks
from workflows.site.image_factory import sets_installer_image
from workflows.site.installation import Argo, Events, Image, Remediation, SyncPeriod
from workflows.site.patch_source import PatchSource, PatchSources
from workflows.site.pods import PodTemplate
from workflows.site.preconditions import Preconditions
from workflows.site.run_values import OF_THE_SITE, RunValues
from workflows.site.shorthand import written_out
from workflows.site.storage import StorageList, entries_of, require_no_overlap
from workflows.site.storage_expansion import storage_hooks, storage_waivers
from workflows.yamls.input_files import OverLimit, parse, read_text
from workflows.yamls.located import Node
from workflows.yamls.mistakes import mistakes
from workflows.yamls.reading import NotYaml


class SiteError(Exception):
    """The config file is unreadable or invalid. The message lists each error with its line, key and expected value."""


class Site(Part):
    """The validated configuration of one installation. Read it from rollout.yaml with `Site.load`."""

    argo: Argo = Argo()
    """Argo Workflows settings."""
    image: Image
    """The container image that the workflow steps run."""
    clusters: tuple[Cluster, ...] = Field(strict=False)
    """The workload clusters. At least one is required."""
    enforce: bool = False
    """Block each machine's removal until a run permits it. If false, runs only monitor. See docs/how-it-works.md."""
    preconditions: Preconditions = Preconditions()
    """Conditions that must hold before a machine is replaced. See docs/checks.md#preconditions."""
    protect: Protect = False
    """In enforce mode, reject the deletion of a pool that still has machines, and any scale-down that exceeds the
    unavailability budget. `strict` also rejects deleting a Cluster, and holds the scale-down of a pool with a soak, a
    check, a hook per machine or `localVolumes` until a run permits it. See docs/gitops.md.
    """
    cluster_api_user: Annotated[str, Field(pattern=USER_NAME)] | None = None
    """The Kubernetes user name of Cluster API's core controller, which `protect` allows to delete pools.

    Set it only if that controller does not run as a ServiceAccount named `capi-manager`.
    """
    soak: Soak | None = None
    """Enforce mode: time to wait after each new machine becomes available before the rollout
    continues, such as `10m`.
    """
    approval: Approval | None = None
    """Enforce mode: the points at which a run waits until a person approves."""
    storage: StorageList = ()
    """Enforce mode: the storage systems that keep data on the machines' disks. See docs/storage.md."""
    checks: Checks = ()
    """Enforce mode: health checks that must pass before each healthy machine is removed, and after the last machine is
    replaced. See docs/checks.md.
    """
    hooks: Hooks = Hooks()
    """Enforce mode: your own steps to run before and after each rollout and each machine.

    Hooks set on a cluster or pool run after these.
    """
    try_hooks: bool = False
    """Enforce mode: before its first permit, a run proves that its hooks can start, without calling them."""
    max_concurrent_clusters: Annotated[int, Field(ge=1)] | None = None
    """Enforce mode: how many clusters may roll out at once. No limit by default. See docs/scheduling.md#fleets."""
    control_plane_provider: Provider = registry.DEFAULT
    """The clusters' control-plane provider, or `other` to roll only workers. See docs/providers.md."""
    control_plane_service_account: ServiceAccount | None = None
    """Enforce mode: the ServiceAccount of the control-plane provider's controller, as `NAMESPACE/NAME`.

    Set it only if it differs from the provider's default.
    """
    sync_period: SyncPeriod | None = None
    """Enforce mode: the `--sync-period` that the Cluster API controllers run with, used to estimate how long they take
    to act on a permit. `init` detects it.
    """
    parameters: RunValues = Field(default={}, json_schema_extra=OF_RUNS)
    """Default parameters for every run, including triggered runs."""
    pod_template: PodTemplate = PodTemplate()
    """Scheduling and resources of all step pods, including those of the periodic resync."""
    remediation: Remediation = Remediation()
    """Automatic remediation of stuck machines."""
    notify: OptionalNotification = None
    """Notifications about runs. None are sent by default."""
    events: Events = Events()
    """Settings for starting a run through Argo Events when a control plane changes."""
    windows: tuple[WindowText, ...] = Field(default=(), strict=False)
    """Maintenance windows, such as `sat,sun 22:00 6h Europe/Berlin`.

    Clusters in enforce mode roll out only during them.
    """
    bundle: bool = False
    """Generate the kustomization overlay/install, which installs the orchestrator with one `kubectl apply -k`.

    In enforce mode, the RolloutPermit CRD must be installed first.
    """
    backstop: bool = False
    """Generate a periodic resync: a CronWorkflow that starts a run if its trigger event was lost."""
    monitoring: bool = False
    """Generate Prometheus Operator alerts and a Grafana dashboard."""
    secrets: tuple[Annotated[str, Field(pattern=ENCRYPTED)], ...] = Field(default=(), strict=False)
    """SOPS-encrypted files next to the WorkflowTemplate. ksops decrypts them when Argo CD builds the overlay."""
    _patch_sources: PatchSources = PrivateAttr(default_factory=PatchSources)
    _hook_files: HookFiles = PrivateAttr(default_factory=HookFiles)
    _export_error: str = PrivateAttr(default="")

    @model_validator(mode="after")
    def _some_and_no_twins(self) -> "Site":
        if not self.clusters:
            raise ValueError("clusters: empty, expected at least one")
        require_unique("clusters", [f"{cluster.namespace}/{cluster.name}" for cluster in self.clusters])
        require_unique("overlays", [cluster.overlay for cluster in self.clusters if cluster.overlay])
        require_unique("secrets", self.secrets)
        require_enforce(self)
        require_no_overlap(self)
        require_valid_checks(self)
        require_valid_hooks(self)
        return self

    @model_validator(mode="after")
    def _providers_fit(self) -> "Site":
        for cluster in self.clusters:
            adapter = self.adapter_of(cluster)
            has = f"cluster {cluster.name}: controlPlaneProvider is {self.provider_of(cluster)}"
            if cluster.overlay and not (adapter and adapter.kind.name == TALOS_CONTROL_PLANE.name):
                raise ValueError(f"{has}, but only Talos manifests are generated; remove overlay")
            if cluster.control_plane_service_account and not self.service_account_of(cluster):
                raise ValueError(f"{has}, whose gate needs no account; remove controlPlaneServiceAccount")
            if adapter and not adapter.remediable and int(cluster.parameters.get("maxRemediations", "0")):
                raise ValueError(f"{has}, but remediation needs Talos; remove maxRemediations")
        if self.remediation.enabled and not any(
            each and each.remediable for each in map(self.adapter_of, self.clusters)
        ):
            raise ValueError("remediation.enabled: remediation needs Talos, which no cluster uses; remove the key")
        if self.backstop and not any(map(self.adapter_of, self.clusters)):
            raise ValueError("backstop: no cluster has a supported control plane to look at; remove backstop")
        inheriting = (c for c in self.clusters if self.service_account_of(c) and not c.control_plane_service_account)
        providers = sorted(set(map(self.provider_of, inheriting)))
        if self.control_plane_service_account and len(providers) != 1:
            seen = " and ".join(providers) or "no cluster"
            raise ValueError(f"controlPlaneServiceAccount applies to {seen}; set it on the clusters that need it")
        return self

    @model_validator(mode="after")
    def _image_factory_is_supported(self) -> "Site":
        for cluster in self.clusters:
            for pool in filter(None, (cluster.control_plane, *cluster.workers)):
                if not (pool.image_factory and pool.image_factory.spec):
                    continue
                subject = f"cluster {cluster.name}, pool {pool.name}: imageFactory"
                if self.adapter_of(cluster) is not TALOS_COMMUNITY:
                    raise ValueError(
                        f"{subject} needs controlPlaneProvider: {TALOS_COMMUNITY.provider}, not "
                        f"{self.provider_of(cluster)}. Set that key if you run the community providers, or remove "
                        "imageFactory; `imageFactory: {}` in a pool overrides `defaults`"
                    )
                if sets_installer_image(pool.strategic_patches):
                    raise ValueError(
                        f"{subject} and a strategic patch both set machine.install.image, and only one can apply. "
                        "Remove the image from the patch; talosVersion selects the version of the factory's image"
                    )
        return self

    @classmethod
    def load(cls, path: str | os.PathLike[str]) -> "Site":
        """Read and validate a config file, usually `rollout.yaml`.

        Raises:
            SiteError: The file cannot be read, is not YAML, or is invalid. The message lists every mistake.
        """
        return load(path)

    def with_hooks(  # noqa: PLR0913 - one for each phase
        self,
        *,
        before_rollout: Sequence[object] = (),
        before_machine: Sequence[object] = (),
        after_machine: Sequence[object] = (),
        after_rollout: Sequence[object] = (),
        cluster: str | None = None,
        pool: str | None = None,
    ) -> "Site":
        """Return a copy of the config with hooks added.

        Pass the copy to `export`, `hera_workflow_template` or `workflow_template`. Each hook is a `Hook`, a `@script`
        function or a Hera template; the last two give the hook their own name. Added hooks run after those already set
        at the same level (top level, cluster or pool).

        CLI commands read only `rollout.yaml`, so `capi-rollout export` would remove these hooks. Export from your
        program.

        Args:
            cluster: `NAME` or `NAMESPACE/NAME`. Default: all enforced clusters.
            pool: `control-plane`, or the name of a pool that the cluster lists. Default: all pools.

        Raises:
            SiteError: The cluster or pool is unknown or not enforced, or a name is invalid or already defined.
        """
        given = dict(zip(Phase, (before_rollout, before_machine, after_machine, after_rollout), strict=True))
        try:
            if wrong := [each for each in given.values() if not isinstance(each, list | tuple)]:
                raise ValueError(f"seen {wrong[0]!r}, expected a list of hooks")
            hooks = Hooks.model_validate(
                {phase.value: tuple(map(as_hook, entries)) for phase, entries in given.items()}
            )
            site = self.model_copy(update=changes(self, hooks, cluster, pool))
            require_enforce(site)
            require_valid_hooks(site)
        except ValidationError as error:
            found = (f"{'.'.join(map(str, each['loc']))}: {each['msg']}".removeprefix(": ") for each in error.errors())
            raise SiteError(f"with_hooks: {'; '.join(found).replace('Value error, ', '')}") from error
        except ValueError as error:
            raise SiteError(f"with_hooks: {error}") from error
        return site

    def hooks_in(self, phase: Phase) -> tuple[Hook, ...]:
        """Return the hooks of all levels for one phase, each once, in the order in which they run.

        The storage steps come last: they record the latest state, and discard nothing that a hook may bring back.
        """
        return (*in_order(self, phase), *storage_hooks(self, phase))

    @property
    def hook_accounts(self) -> tuple[str, ...]:
        """The distinct ServiceAccount names that hooks set in `serviceAccountName`."""
        named = (hook.service_account_name for phase in Phase for hook in self.hooks_in(phase))
        return tuple(dict.fromkeys(filter(None, named)))

    @property
    def has_hooks(self) -> bool:
        return any(hooks_parameter(self, each) for each in self.enforced)

    @property
    def hook_files(self) -> HookFiles:
        return self._hook_files

    def without_imports(self) -> "Site":
        """Return a copy of this config that does not import the code of `python` hooks.

        A WorkflowTemplate built from the copy has placeholders for those hooks. It is only for comparison, so it is
        built even if the config file cannot be exported.
        """
        site = self.model_copy()
        site._export_error = ""
        site._hook_files = replace(self._hook_files, importable=False)
        return site

    @property
    def namespaces(self) -> tuple[str, ...]:
        """Namespaces that hold Clusters, in the order of the file."""
        return tuple(dict.fromkeys(cluster.namespace for cluster in self.clusters))

    @property
    def notify_secrets(self) -> tuple[str, ...]:
        """Names of the Secrets that hold the notification receivers' URLs."""
        found = (self.notify, *(cluster.notify for cluster in self.clusters))
        return tuple(dict.fromkeys(each.secret for each in found if each and each.receiver != Notify.NOBODY))

    def patch_sources(self, cluster: Cluster, pool: Pool) -> list[PatchSource]:
        """Return a pool's patches as written in the config file. Empty for a Site that was built in Python."""
        return self._patch_sources.by_pool.get((cluster.namespace, cluster.name, pool.name), [])

    def enforces(self, cluster: Cluster) -> bool:
        """Return whether a cluster of this site is in enforce mode."""
        return self.enforce if cluster.enforce is None else cluster.enforce

    @property
    def enforced(self) -> tuple[Cluster, ...]:
        """The clusters in enforce mode."""
        return tuple(filter(self.enforces, self.clusters))

    def protects(self, cluster: Cluster) -> bool:
        """Return whether the gate protects the pools of a cluster from deletion and large scale-downs."""
        return bool(self._protection_of(cluster))

    def is_strict(self, cluster: Cluster) -> bool:
        """Return whether `protect: strict` applies to a cluster."""
        return self._protection_of(cluster) == "strict"

    def _protection_of(self, cluster: Cluster) -> Protect:
        return self.enforces(cluster) and (self.protect if cluster.protect is None else cluster.protect)

    def provider_of(self, cluster: Cluster) -> str:
        """Return a cluster's `controlPlaneProvider`."""
        return cluster.control_plane_provider or self.control_plane_provider

    def adapter_of(self, cluster: Cluster) -> Adapter | None:
        """Return the adapter for a cluster's configured control-plane provider, or None if the provider is `other`
        (unsupported).
        """
        return registry.of_provider(self.provider_of(cluster))

    def adapters_in(self, namespace: str) -> tuple[Adapter, ...]:
        """Return the adapter for each control-plane provider that the clusters in this namespace use, without
        duplicates.
        """
        return tuple(dict.fromkeys(filter(None, map(self.adapter_of, self.clusters_in(namespace)))))

    def service_account_of(self, cluster: Cluster) -> str | None:
        """Return the control-plane provider's ServiceAccount, as NAMESPACE/NAME, if the gate works by blocking that
        account's Machine deletions.

        Return None for providers that are gated another way or not at all.
        """
        adapter = self.adapter_of(cluster)
        if adapter is None or not isinstance(adapter.gate, DeleteGate):
            return None
        given = cluster.control_plane_service_account or self.control_plane_service_account
        return given or adapter.gate.service_account

    @property
    def has_trigger(self) -> bool:
        """Whether an EventSource and a Sensor are exported."""
        return self.events.enabled and any(map(self.adapter_of, self.clusters))

    def asked_parameters(self, cluster: Cluster) -> dict[str, str]:
        """Return the `parameters` that the config file sets for this cluster.

        If remediation is enabled at the top level but the cluster's provider does not support it, `maxRemediations` is
        set to 0.
        """
        adapter = self.adapter_of(cluster)
        inherits = self.remediation.enabled or "maxRemediations" in self.parameters
        return cluster.parameters | (
            {"maxRemediations": "0"} if inherits and adapter and not adapter.remediable else {}
        )

    def own_parameters(self, cluster: Cluster) -> dict[str, str]:
        """Return the run parameters that are specific to this cluster.

        `enforce` is set per cluster even if the config file sets it at the top level. As a global default it would also
        apply to clusters that are not in the config file, which have no gate.
        """
        provider = self.provider_of(cluster)
        own = self.asked_parameters(cluster) | (
            {} if provider == registry.DEFAULT else {"controlPlaneProvider": provider}
        )
        if cluster.windows is not None:
            own["windows"] = "; ".join(cluster.windows)
        if cluster.exempt.keys:
            own["exempt"] = ",".join(cluster.exempt.keys)
        if waived := (*self.preconditions.waive, *cluster.preconditions.waive, *storage_waivers(self, cluster)):
            own["waive"] = ",".join(waived)
        if not self.enforces(cluster):
            return own
        if probes := self.preconditions.probes_with(storage=bool(entries_of(self, cluster))):
            own["preconditions"] = probes
        order = ",".join(cluster.worker_order or (pool.name for pool in cluster.workers if pool.replicas))
        if canary := self._canary_of(cluster):
            own["canary"] = canary
        if checks := checks_of(self, cluster):
            own["checks"] = encode(checks)
        if hooks := hooks_parameter(self, cluster):
            own["hooks"] = hooks
        if entries := entries_of(self, cluster):
            own["storage"] = encode_storage(entries)
        if self.sync_period:
            own["syncPeriod"] = self.sync_period
        return own | {"enforce": "true"} | ({"workerOrder": order} if order else {})

    def _canary_of(self, cluster: Cluster) -> str:
        pools: dict[str, Level] = {Scope.CONTROL_PLANE: cluster.control_plane} if cluster.control_plane else {}
        pools |= {pool_key(Scope.WORKERS, pool.name): pool for pool in cluster.workers}
        return canary_parameter(self, cluster, pools)

    @property
    def has_checks(self) -> bool:
        """Whether a health check applies to any enforced cluster."""
        return any(checks_of(self, each) for each in self.enforced)

    @property
    def soaks(self) -> bool:
        """Whether a soak time applies to any enforced cluster."""
        return any(each.soak for cluster in self.enforced for each in parse_canary(self._canary_of(cluster)).values())

    @property
    def suspends(self) -> bool:
        """Whether this config can ever cause a run's Workflow to be suspended.

        A run is suspended while it waits for an approval or a maintenance window. With `maxConcurrentClusters`, it is
        also suspended during other long waits, so that another cluster can roll out meanwhile.
        """
        settings = (each for cluster in self.enforced for each in parse_canary(self._canary_of(cluster)).values())
        windows = any(self.windows if each.windows is None else each.windows for each in self.enforced)
        yields = bool(self.max_concurrent_clusters and self.enforced)
        return windows or yields or any(each.after_first_machine or each.before_workers for each in settings)

    @property
    def waits(self) -> bool:
        """Whether the config lets a run wait on purpose.

        Any run can wait for `maxConcurrentClusters`, and any enforced one for heartbeats, because `connect` needs no
        new export. Then the steps enforce `argo.deadline` instead of Argo, which would count the waiting time too.
        """
        return bool(self.max_concurrent_clusters or self.enforced)

    def parameters_of(self, namespace: str, name: str) -> dict[str, str]:
        """Return a cluster's default run parameters. An unlisted cluster gets the top-level ones."""
        own = (self.own_parameters(cluster) for cluster in self.clusters_in(namespace) if cluster.name == name)
        return self.windows_of_runs | self.parameters | next(own, {})

    @property
    def windows_of_runs(self) -> dict[str, str]:
        """The `windows` run parameter, built from the config file's top-level maintenance windows.

        Empty if it has none.
        """
        return {"windows": "; ".join(self.windows)} if self.windows else {}

    def infrastructure_in(self, namespace: str) -> tuple[Kind, ...]:
        """Kinds of infrastructure machines of the clusters in one namespace."""
        kinds = (each.machine_kind for cluster in self.clusters_in(namespace) for each in cluster.infrastructure)
        return tuple(dict.fromkeys(kinds))

    def clusters_in(self, namespace: str) -> tuple[Cluster, ...]:
        return tuple(cluster for cluster in self.clusters if cluster.namespace == namespace)


class SiteFile(Site):
    """rollout.yaml: the config file of capi-rollout."""

    defaults: Defaults = Field(default=Defaults(), exclude=True)
    """Default values for every pool of every cluster."""


def schema() -> str:
    """Return the JSON schema of the config file."""
    draft = {"$schema": "https://json-schema.org/draft/2020-12/schema"}
    return json.dumps(draft | SiteFile.model_json_schema(), indent=2) + "\n"


def load(path: str | os.PathLike[str], *, for_export: bool = False) -> Site:
    """Read and validate a config file; see `Site.load`. `for_export` also rejects a check that can never pass."""
    path = Path(path)
    found: list[str] = []
    sources = PatchSources()
    root = written_out(_read(path), path.parent, found, sources)
    try:
        site = SiteFile.model_validate(root.plain(), context=FOR_EXPORT if for_export else None)
    except ValidationError as error:
        found += mistakes(root, SiteFile, error, FORMS, dict.fromkeys(OF_THE_SITE, "parameters"))
    negations = list(lost_negations(root))
    if found:
        raise SiteError(_listed(path, negations + found))
    site._export_error = _listed(path, negations) if negations else ""
    site._patch_sources = sources
    site._hook_files = HookFiles(path.absolute().parent)
    return site


def as_site(site: Site | str | os.PathLike[str]) -> Site:
    """Return the Site, loading it if it is given as a path. Raises SiteError."""
    if not isinstance(site, Site | str | os.PathLike):
        raise SiteError(f"site is {site!r}, expected a Site or the path of a config file")
    return site if isinstance(site, Site) else load(site)


def exportable(site: Site | str | os.PathLike[str]) -> Site:
    """Return the Site like `as_site`. Also raises SiteError if its manifests would contain an inverted check."""
    site = as_site(site)
    if site._export_error:
        raise SiteError(site._export_error)
    return site


def _listed(path: Path, errors: list[str]) -> str:
    return "\n  ".join([f"{path}: {len(errors)} {'error' if len(errors) == 1 else 'errors'}", *errors])


def _read(path: Path) -> Node:
    try:
        found = parse(read_text(path), str(path))
    except (OSError, UnicodeDecodeError) as error:
        reason = error.strerror if isinstance(error, OSError) else "not UTF-8 text"
        raise SiteError(f"{path}: cannot be read ({reason})") from error
    except NotYaml as error:
        raise SiteError(f"{path}:{error.place.line}: not YAML: {error}") from error
    except OverLimit as error:
        raise SiteError(f"{path}:{error.place.line}: {error} (docs/configuration.md)") from error
    if len(found) != 1:
        raise SiteError(f"{path}: {len(found)} documents, expected one with the keys image and clusters")
    return found[0]
