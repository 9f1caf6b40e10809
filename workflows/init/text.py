"""Render the config file that `init` and `install` write.

It has only facts about the site and the user's choices. A safeguard belongs in the defaults, never in this text.
"""

import json
from collections.abc import Iterator, Sequence
from datetime import timedelta

from guards.kube.access import INFRA_GROUP
from guards.shared.durations import format_duration
from workflows.connect.volumes import format_storage_entry
from workflows.init.found import Cluster, Runs
from workflows.manifests.talosctl_image import TESTED_RELEASE
from workflows.site import EventBus, Image
from workflows.site.sections.installation import Argo

SCHEMA_FILE = "rollout.schema.json"
_HEADER = f"""\
# yaml-language-server: $schema={SCHEMA_FILE}
# Every safeguard is on by default. Further keys: docs/configuration.md in the repository that you installed from."""
BACKSTOP_NOTE = (
    "Every ten minutes, the backstop starts a run for a control-plane change that has had none, and continues a "
    "rollout that was interrupted. It undoes no stop, and starts no run for a worker-only commit."
)
NO_NOTIFY_WARNING = (
    "warning: nobody would be notified when a rollout fails or waits. Set `notify` in the file (docs/alerts.md)."
)


def site(  # noqa: PLR0913 - a parameter is a part of the file
    argo: Runs,
    clusters: Sequence[Cluster],
    image: Image,
    *,
    bundle: bool | None,
    sync_period: timedelta | None = None,
    pull_secrets: Sequence[str] = (),
) -> str:
    """Return the text of the config file. Names are quoted, because YAML would read `no` or `2024` as another type."""
    lines = [_HEADER, "image:", f"  name: {image.name}", f'  tag: "{image.tag}"']
    if image.digest:
        lines.append(f"  digest: {image.digest}")
    if pull_secrets:
        references = [{"name": name} for name in pull_secrets]
        lines += ["podTemplate:", f"  imagePullSecrets: {json.dumps(references)}"]
    lines += _argo_lines(argo)
    if bundle:
        lines.append("bundle: true  # `install` applies the manifests, and not Argo CD or Flux")
    elif bundle is False:
        lines.append("bundle: false  # Argo CD or Flux applies the manifests")
    if sync_period:
        lines.append(f"syncPeriod: {format_duration(sync_period)}  # that of Cluster API's controllers")
    releases = [cluster.talos_release for cluster in clusters]
    if max(releases).minor > TESTED_RELEASE.minor:  # the default talosctl does not know that minor release
        tag = max(releases).tag
        lines += ["preconditions:", f"  talosctl: {{tag: {tag}}}  # the newest Talos of the clusters"]

    lines.append("clusters:")
    for cluster in clusters:
        lines += _cluster_lines(cluster)
    return "\n".join(lines) + "\n"


def _argo_lines(argo: Runs) -> Iterator[str]:
    settings = []
    if argo.namespace != Argo().namespace:
        settings.append(f"namespace: {json.dumps(argo.namespace)}")
    if argo.instance_id:
        settings.append(f"instanceID: {json.dumps(argo.instance_id)}")
    if settings:
        yield f"argo: {{{', '.join(settings)}}}"

    if argo.event_bus is None:
        yield "events: {enabled: false}  # there is no EventBus of Argo Events to use"
        yield "backstop: continue  # starts the runs instead"
    elif argo.event_bus != EventBus():
        yield f"events: {{eventBus: {_render_bus(argo.event_bus)}}}"


def _render_bus(bus: EventBus) -> str:
    if bus.namespace is None:
        return json.dumps(bus.name)
    return f"{{name: {json.dumps(bus.name)}, namespace: {json.dumps(bus.namespace)}}}"


def _cluster_lines(cluster: Cluster) -> Iterator[str]:
    yield f"  - name: {json.dumps(cluster.name)}"
    yield f"    namespace: {json.dumps(cluster.namespace)}"
    if cluster.provider:
        yield f"    controlPlaneProvider: {cluster.provider}"

    yield "    infrastructure:"
    for kind in cluster.machine_kinds:
        group = "" if kind.group == INFRA_GROUP else f"group: {kind.group}, "
        yield f"      - {{{group}version: {kind.versions[0]}, machines: {kind.name}, templates: {kind.name}Template}}"

    if cluster.storage_entries:
        yield "    storage:  # detected; choose disks and uncomment: docs/storage.md"
        for entry in cluster.storage_entries:
            yield f"    #   {format_storage_entry(entry)}"
