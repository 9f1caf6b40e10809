"""The top-level keys of `rollout.yaml`. Attribute docstrings become the schema and the reference page."""

from typing import Annotated, Literal

from pydantic import Field, model_validator

from guards.kube.access import Kind
from guards.kube.capi.control_planes import registry
from guards.kube.capi.control_planes.adapter import Adapter
from guards.parameters import Notify
from workflows.site.migrations import migrate_config
from workflows.site.sections.checks import Checks
from workflows.site.sections.clusters import RUN_PARAMETERS_SCHEMA, Cluster, Protect
from workflows.site.sections.forms import (
    PYTHON_REFERENCE,
    SOPS_FILE_NAME,
    USER_NAME,
    ConfigSection,
    Items,
    Provider,
)
from workflows.site.sections.hooks import Hooks
from workflows.site.sections.installation import (
    Argo,
    Backstop,
    Events,
    Hosts,
    Image,
    OptionalNotification,
    PingSecret,
    Remediation,
    SyncPeriod,
)
from workflows.site.sections.pods import PodTemplate
from workflows.site.sections.preconditions import Preconditions
from workflows.site.sections.run_values import RunValues
from workflows.site.sections.storage import StorageList, VolumesList
from workflows.site.sections.waits import Approval, Soak, WindowText


class SiteKeys(ConfigSection):
    """The keys of a `Site`, and which of their values apply to a cluster."""

    argo: Argo = Argo()
    """Argo Workflows settings."""
    image: Image
    """The container image that the workflow steps run."""
    clusters: Items[Cluster] = Field(strict=False)
    """The workload clusters. At least one is required."""
    enforce: bool = True
    """Hold each machine until a run permits its removal. If false, there is no gate, and runs only watch. See
    docs/watch-mode.md.
    """
    preconditions: Preconditions = Preconditions()
    """Conditions that must hold before a machine is replaced. See docs/checks.md#preconditions."""
    hosts: Hosts = Hosts()
    """Bare-metal hosts without a BMC."""
    protect: Protect = True
    """Reject the deletion of a Cluster, of its Namespace or of a pool that has machines, and a scale-down that exceeds
    the unavailability budget. Hold the scale-down of a pool with a soak, a check, a hook per machine or `localVolumes`
    until a run permits it. Reject a new `NoExecute` taint for the existing Nodes of a pool. `false` turns all that off,
    and `strict` is read as `true`. See docs/gitops.md.
    """
    cluster_api_user: Annotated[str, Field(pattern=USER_NAME)] | None = None
    """The Kubernetes user name of Cluster API's core controller, by which the gate and `protect` recognize it.

    Set it only if that controller does not run as a ServiceAccount named `capi-manager`.
    """
    soak: Soak | None = None
    """Time to wait after each new machine becomes available before the rollout continues, such as `10m`.
    """
    approval: Approval | None = None
    """The points at which a run waits until a person approves."""
    storage: StorageList = ()
    """The storage systems that keep data on the machines' disks. See docs/storage.md."""
    volumes: VolumesList = ()
    """What protects the volumes that no `storage` entry covers. See docs/storage.md."""
    checks: Checks = ()
    """Health checks that must pass before each healthy machine is removed, and after the last machine is
    replaced. See docs/checks.md.
    """
    hooks: Hooks = Hooks()
    """Your own steps to run before and after each rollout and each machine.

    Hooks set on a cluster or pool run after these.
    """
    try_hooks: bool = True
    """Before its first permit, a run proves that its hooks can start, without calling them. Turn it off if one hook
    creates what another needs to start, such as a Secret.
    """
    max_concurrent_clusters: Annotated[int, Field(ge=1)] | None = None
    """How many clusters may roll out at once. No limit by default. See docs/scheduling.md#fleets."""
    control_plane_provider: Provider | None = None
    """The clusters' control-plane provider, or `other` to roll only workers. The gate holds every supported
    one in any case. By default, a run detects it. Pools are then generated for `talos`, and Argo Events watches only
    Talos control planes. See docs/providers.md.
    """
    sync_period: SyncPeriod | None = None
    """The `--sync-period` that the Cluster API controllers run with, used to estimate how long they take
    to act on a permit. `init` detects it.
    """
    parameters: RunValues = Field(default={}, json_schema_extra=RUN_PARAMETERS_SCHEMA)
    """Default parameters for every run, including triggered runs."""
    pod_template: PodTemplate = PodTemplate()
    """Scheduling and resources of all step pods, including those of the backstop."""
    remediation: Remediation = Remediation()
    """Automatic remediation of stuck machines."""
    notify: OptionalNotification = None
    """Notifications about runs. None are sent by default."""
    events: Events = Events()
    """Settings for starting a run through Argo Events when a control plane changes."""
    windows: Items[WindowText] = Field(default=(), strict=False)
    """Maintenance windows, such as `sat,sun 22:00 6h Europe/Berlin`.

    Clusters roll out only during them.
    """
    bundle: bool = False
    """Whether `install` applies the manifests. Write `false` if Argo CD or Flux does. Without the key, `install`
    refuses a cluster that has no gate yet, unless you pass `--no-apply`.

    `true` also generates the kustomization overlay/install, which installs the orchestrator with one
    `kubectl apply -k`. With plain kubectl, install the RolloutPermit CRD first.
    """
    backstop: Backstop | None = None
    """Check every ten minutes, and notify you of what waits. `true` starts only the run of a control-plane change that
    has had none. `continue`, the default, also continues a rollout after a harmless interruption, and starts
    certificate rotations. `all` also starts runs for worker-only commits. With `events.enabled: false`, the default is
    to start no run. See docs/unattended.md#the-backstop.
    """
    backstop_ping: PingSecret | None = None
    """Name of a Secret in `argo.namespace` with the key `url`, and optionally `proxy`. The backstop sends a GET there
    after each pass, unless the pass has failed, or could not notify anybody of what waits.
    """
    service_accounts: Items[Literal["submitter", "guards"]] = Field(default=(), strict=False)
    """ServiceAccounts to generate for your own Workflows: `submitter` for a `rollout()` step, and `guards` for a script
    that calls `guards`. See docs/python.md#serviceaccounts.
    """
    customize: Annotated[str, Field(pattern=PYTHON_REFERENCE)] | None = None
    """A Python function that changes the WorkflowTemplate before it is exported, as `FILE.py:NAME`, relative to this
    file. See docs/python.md#change-the-exported-template.
    """
    monitoring: bool = False
    """Generate Prometheus Operator alerts and a Grafana dashboard."""
    secrets: Items[Annotated[str, Field(pattern=SOPS_FILE_NAME)]] = Field(default=(), strict=False)
    """SOPS-encrypted files next to the WorkflowTemplate. ksops decrypts them when Argo CD builds the overlay."""

    @model_validator(mode="before")
    @classmethod
    def _migrate(cls, config: object) -> object:
        return migrate_config(config)

    @property
    def backstop_mode(self) -> bool | Literal["notify", "continue", "all"]:
        """The `backstop` that applies. Whoever has turned the trigger off gets no run without asking for it."""
        if self.backstop is not None:
            return self.backstop
        return "continue" if self.events.enabled else "notify"

    @property
    def backstop_starts_runs(self) -> bool:
        return self.backstop_mode not in (False, "notify")

    @property
    def namespaces(self) -> tuple[str, ...]:
        """Namespaces that hold Clusters, in the order of the file."""
        return tuple(dict.fromkeys(cluster.namespace for cluster in self.clusters))

    @property
    def notify_secrets(self) -> tuple[str, ...]:
        """Names of the Secrets that hold the notification receivers' URLs."""
        secrets = []
        cluster_notifications = [cluster.notify for cluster in self.clusters]
        for notify in (self.notify, *cluster_notifications):
            if notify and notify.receiver != Notify.NOBODY:
                secrets.append(notify.secret)
        return tuple(dict.fromkeys(secrets))

    def notify_secret_of(self, cluster: Cluster) -> str | None:
        """Return the Secret of a cluster's receiver, or None if nobody is notified."""
        notify = cluster.notify or self.notify
        if not notify or notify.receiver == Notify.NOBODY:
            return None
        return notify.secret

    def enforces(self, cluster: Cluster) -> bool:
        """Return whether a cluster of this site is gated."""
        return self.enforce if cluster.enforce is None else cluster.enforce

    @property
    def enforced(self) -> tuple[Cluster, ...]:
        """The gated clusters."""
        return tuple(filter(self.enforces, self.clusters))

    def reboots_hosts(self, cluster: Cluster) -> bool:
        """Return whether `hosts.rebootFreed` applies to a cluster."""
        return self.hosts.reboot_freed and self.enforces(cluster) and cluster.may_use_sidero

    def preconditions_of(self, cluster: Cluster) -> Preconditions:
        """Return the preconditions of a cluster's runs. A run reboots only a host that the `hosts` probe has found."""
        may_use_talos = any(adapter.uses_talos for adapter in self.adapters_of(cluster))
        derived = {
            "hosts": self.reboots_hosts(cluster) or (self.preconditions.hosts and cluster.may_have_host_inventory),
            "talosctl": may_use_talos and self.preconditions.talosctl,
        }
        return self.preconditions.model_copy(update=derived)

    def waivers_of(self, cluster: Cluster) -> tuple[str, ...]:
        """Return the waivers that the config file gives a cluster: the site's, and then its own."""
        return *self.preconditions.waive, *cluster.preconditions.waive

    def node_test_image_of(self, cluster: Cluster) -> str:
        """Return the image of a cluster's node test, or "" if it is not to have the test."""
        return self.preconditions.node_test_image if self.enforces(cluster) else ""

    def protects(self, cluster: Cluster) -> bool:
        """Return whether the gate protects the pools of a cluster from deletion and large scale-downs."""
        return self.enforces(cluster) and bool(self.protect if cluster.protect is None else cluster.protect)

    def covered_provider_of(self, cluster: Cluster) -> str:
        """Return a cluster's `controlPlaneProvider`, or `any` if the config names none."""
        return cluster.control_plane_provider or self.control_plane_provider or registry.ANY_PROVIDER

    def names_provider(self, cluster: Cluster) -> bool:
        return self.covered_provider_of(cluster) != registry.ANY_PROVIDER

    def adapters_of(self, cluster: Cluster) -> tuple[Adapter, ...]:
        """Return the adapter of each provider that a cluster may have. Its Roles cover them all."""
        return registry.covered_adapters(self.covered_provider_of(cluster))

    def adapters_in(self, namespace: str) -> tuple[Adapter, ...]:
        """Return the distinct adapters that the clusters in this namespace may have."""
        adapters = [adapter for cluster in self.clusters_in(namespace) for adapter in self.adapters_of(cluster)]
        return tuple(dict.fromkeys(adapters))

    def provider_of(self, cluster: Cluster) -> str:
        """Return the provider to assume where only one will do, as for generated pools. Never use it for the gate."""
        return self.covered_provider_of(cluster) if self.names_provider(cluster) else registry.DEFAULT_PROVIDER

    def adapter_of(self, cluster: Cluster) -> Adapter | None:
        """Return the adapter of `provider_of`, or None if the provider is `other`."""
        return registry.adapter_for_provider(self.provider_of(cluster))

    def watched_adapters_in(self, namespace: str) -> tuple[Adapter, ...]:
        """Return the distinct adapters whose control planes the trigger watches in this namespace.

        Unlike a Role or a policy, a watch fails without its CRD. So a cluster that names no provider gets only that of
        TalosControlPlanes, at the API version of Sidero Labs' provider. The backstop starts any other runs.
        """
        return tuple(dict.fromkeys(filter(None, map(self.adapter_of, self.clusters_in(namespace)))))

    @property
    def has_trigger(self) -> bool:
        """Whether an EventSource and a Sensor are exported."""
        if not self.events.enabled:
            return False
        # The trigger watches control planes, so it needs a cluster with a supported provider.
        return any(self.adapter_of(cluster) for cluster in self.clusters)

    @property
    def trigger_namespace(self) -> str:
        """The namespace of the Sensor and the EventSource. Argo Events connects them only to an EventBus there."""
        return self.events.event_bus.namespace or self.argo.namespace

    def untriggered_in(self, namespace: str) -> tuple[str, ...]:
        """Return the names of the namespace's clusters for which neither the Sensor nor the backstop starts a run."""
        return tuple(cluster.name for cluster in self.clusters_in(namespace) if not cluster.trigger)

    def infrastructure_in(self, namespace: str) -> tuple[Kind, ...]:
        """Kinds of infrastructure machines of the clusters in one namespace."""
        kinds = []
        for cluster in self.clusters_in(namespace):
            kinds += [provider.machine_kind for provider in cluster.infrastructure]
        return tuple(dict.fromkeys(kinds))

    def clusters_in(self, namespace: str) -> tuple[Cluster, ...]:
        return tuple(cluster for cluster in self.clusters if cluster.namespace == namespace)

    @property
    def waits(self) -> bool:
        """Whether the config lets a run wait on purpose.

        With `maxConcurrentClusters`, a run can wait for other clusters. With the gate, it can wait for heartbeats,
        which the `connect` command can enable at any time, without a change to the exported manifests.

        If a run can wait, the steps enforce `argo.deadline` instead of Argo, which would also count the waits.
        """
        return bool(self.max_concurrent_clusters or self.enforced)
