"""Render the config file that the `init` command writes, with a comment on each key."""

import json
from collections.abc import Iterator, Sequence
from datetime import timedelta

from guards.kube.access import Kind
from guards.kube.capi.control_planes import registry
from guards.probes.bare_metal.hosts import INVENTORY_READERS
from guards.shared.durations import format_duration
from workflows.connect.volumes import format_storage_entry
from workflows.init.found import Cluster, Runs
from workflows.manifests.talosctl_image import format_image_tag
from workflows.site import EventBus, Image

SCHEMA_FILE = "rollout.schema.json"
# The field widths, as in `{namespace:<15}`, align the comments of the written file.
_CONFIG_TEMPLATE = """\
# yaml-language-server: $schema={schema}
# `capi-rollout export` generates overlay/ from this file. `capi-rollout install` also applies it.
# Optional keys: docs/configuration.md. Paths under docs/ are in the repository that you installed from.

argo:
  namespace: {namespace:<15} # of the WorkflowTemplate and its runs
  {instance_line:<26} # of the workflow controller, if it has one: docs/compatibility.md#argo-workflows

image:                       # the step image, which the pods of a run use: docs/install.md
  name: {image.name}
  tag: "{image.tag}"
  {digest_line}
{pull_secrets_section}
enforce: true                # hold each machine until a run permits its removal: docs/how-it-works.md
protect: {protect:<19} # reject deleting a Cluster or a pool, and limit scale-downs: docs/gitops.md#protect-pools
tryHooks: true               # prove that every hook can start before the first machine goes: docs/hooks.md
stopUntilSubmit: true        # after a stop, no commit continues the rollout: docs/stop-and-override.md
{sync_period_line:<28} # the controllers' --sync-period; 1m is recommended: docs/install.md
preconditions:               # verified before each permit: docs/checks.md#preconditions
  references: true           # the referenced templates exist
  localVolumes: true         # no machine has a node-local volume that `storage` does not cover; needs `connect`
  allVolumes: true           # `storage` or `volumes` accounts for every bound volume: docs/storage.md
  workloads: true            # what worked on a replaced Node works again before the next one goes; needs `connect`
  nodeTest: true             # a new Node's pod network and DNS work; `connect` deploys a DaemonSet for that
{hosts_line}\
{talosctl_line}\
  images: true               # the images of a new machine exist; the pods must reach its installer or Metal3 image
  # disruptionBudgets: true  # no budget makes a drain impossible
bundle: {bundle:<20} # true: `install` applies the manifests; false: Argo CD or Flux does

clusters:                    # with Talos, add overlay, controlPlane and workers to export their manifests too
{clusters}
{reboots_section}\
remediation:
  enabled: false             # true: reboot, then delete a stuck machine, within maxRemediations

events:
  enabled: {events_enabled:<17} # start a run when a control plane changes; needs Argo Events
  eventBus: {event_bus:<16} # a name in argo.namespace, or a name and a namespace

backstop: continue           # start missed runs, and continue interrupted ones: docs/install.md#unattended-operation
# backstopPing: capi-rollout-ping  # a Secret whose `url` is requested every ten minutes while all is well
# notify:                    # without it, nobody is told when a rollout fails or waits: docs/alerts.md
#   receiver: ntfy           # or slack, discord, webhook, alertmanager
#   secret: capi-rollout-notify  # in argo.namespace, with the key `url`
"""
BACKSTOP_NOTE = (
    "backstop: continue. Every ten minutes, a CronWorkflow starts a run for a control-plane change of the last seven "
    "days that has had none, and continues a rollout that was interrupted. It undoes no "
    "stop, and starts no run for a worker-only commit."
)
NO_NOTIFY_WARNING = (
    "warning: nobody would be notified when a rollout fails or waits. Set `notify` in the file (docs/alerts.md)."
)
_HOSTS_LINE = (
    "  hosts: true                # each freed host comes back; Sidero needs a ClusterRole: docs/compatibility.md\n"
)
_PULL_SECRETS_SECTION = """\
podTemplate:
  imagePullSecrets: {}  # in argo.namespace
"""
_REBOOTS_SECTION = """\
hosts:
  rebootFreed: false         # true: reboot a freed host without a BMC, so that Sidero wipes it: docs/hosts.md

"""


def site(  # noqa: PLR0913 - a parameter is a part of the file
    argo: Runs,
    clusters: Sequence[Cluster],
    image: Image,
    *,
    bundle: bool,
    sync_period: timedelta | None = None,
    pull_secrets: Sequence[str] = (),
) -> str:
    """Return the text of the config file. Names are quoted, because YAML would read `no` or `2024` as another type."""
    kinds: list[Kind] = []
    cluster_entries = ""
    for cluster in clusters:
        kinds += cluster.machine_kinds
        cluster_entries += "\n".join(_cluster_lines(cluster)) + "\n"
    has_host_inventory = any((kind.group, f"{kind.name}Template") in INVENTORY_READERS for kind in kinds)
    uses_sidero = any(kind.name == "MetalMachine" for kind in kinds)
    is_any_enforced = any(cluster.is_enforced for cluster in clusters)

    # An optional key without a value is written as a comment, which shows the user how to set it.
    instance_line = "# instanceID: NAME"
    if argo.instance_id:
        instance_line = f"instanceID: {json.dumps(argo.instance_id)}"
    digest_line = "# digest: sha256:…         # pin it in production"
    if image.digest:
        digest_line = f"digest: {image.digest}"
    sync_period_line = "# syncPeriod: 1m"
    if sync_period:
        sync_period_line = f"syncPeriod: {format_duration(sync_period)}"

    return _CONFIG_TEMPLATE.format(
        pull_secrets_section=_render_pull_secrets(pull_secrets),
        reboots_section=_REBOOTS_SECTION if uses_sidero else "",
        schema=SCHEMA_FILE,
        hosts_line=_HOSTS_LINE if has_host_inventory else "",
        namespace=json.dumps(argo.namespace),
        instance_line=instance_line,
        image=image,
        digest_line=digest_line,
        protect="strict" if is_any_enforced else "false",
        sync_period_line=sync_period_line,
        talosctl_line=_render_talosctl(clusters),
        bundle=json.dumps(bundle),
        clusters=cluster_entries,
        events_enabled=json.dumps(argo.event_bus is not None),
        event_bus=_render_bus(argo.event_bus or EventBus()),
    )


def _render_pull_secrets(names: Sequence[str]) -> str:
    if not names:
        return ""
    references = [{"name": name} for name in names]
    return _PULL_SECRETS_SECTION.format(json.dumps(references))


def _render_bus(bus: EventBus) -> str:
    if bus.namespace is None:
        return json.dumps(bus.name)
    return f"{{name: {json.dumps(bus.name)}, namespace: {json.dumps(bus.namespace)}}}"


def _render_talosctl(clusters: Sequence[Cluster]) -> str:
    """Return the `talosctl` line with a tag that suits every Talos cluster, or "" if there is none."""
    releases = []
    for cluster in clusters:
        adapter = registry.adapter_for_provider(cluster.provider)
        if adapter and adapter.uses_talos:
            releases.append(cluster.talos_release)
    if not releases:
        return ""
    setting = f"talosctl: {{tag: {format_image_tag(releases)}}}"
    return f"  {setting:<26} # the Talos configuration is valid; `capi-rollout doctor` checks the tag\n"


def _cluster_lines(cluster: Cluster) -> Iterator[str]:
    yield f"  - name: {json.dumps(cluster.name)}"
    yield f"    namespace: {json.dumps(cluster.namespace)}"
    yield f"    controlPlaneProvider: {cluster.provider}  # the gate holds no other: docs/providers.md"
    if cluster.service_account:
        yield f"    controlPlaneServiceAccount: {json.dumps(cluster.service_account)}"
    if not cluster.is_enforced:
        yield "    enforce: false           # cannot be gated"

    yield "    infrastructure:          # machine kinds that a run may read"
    for kind in cluster.machine_kinds:
        api = f"group: {kind.group}, version: {kind.versions[0]}"
        yield f"      - {{{api}, machines: {kind.name}, templates: {kind.name}Template}}"

    if cluster.is_enforced:
        hint = "storage systems on the machines"
        if cluster.storage_entries:
            hint = "detected; choose disks and uncomment"
        yield f"    storage:                 # {hint}: docs/storage.md"
        for entry in cluster.storage_entries:
            yield f"    #   {format_storage_entry(entry)}"
        yield "    volumes:                 # what protects other volumes; `capi-rollout doctor` prints the lines"
