"""Draft a new config file from the chosen Clusters, and create it.

Each Cluster's storage is detected as far as its workload cluster can be reached.
"""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from guards.exits import Exit
from guards.kube.api.client import Client
from guards.kube.errors import KubeError
from guards.kube.ports import Object
from workflows.connect.volumes import detect
from workflows.connect.workload import WorkloadCluster
from workflows.doctor import collect, prerequisites
from workflows.doctor.checks import sync_period
from workflows.init import argo, found, management, text
from workflows.init.found import Cluster, Runs
from workflows.init.text import SCHEMA_FILE
from workflows.site import Image, Site, schema
from workflows.terminal.console import print_message
from workflows.terminal.notes import ClusterNote, merge_notes
from workflows.terminal.options import load_site
from workflows.terminal.problem import CommandError

_MAX_THREADS = 16
_UNREACHABLE_NOTE = "the workload cluster could not be read. `connect` will look for its storage, or say why it cannot"
_WATCH_MODE_ADVICE = (
    "To do without the gate, so that nothing holds a machine, write the config file yourself, with `enforce: false` "
    "(docs/watch-mode.md)."
)
WorkloadAccess = tuple[str | None, str | None]
"""The operator's kubeconfig and context of the workload cluster, in place of Cluster API's kubeconfig."""


@dataclass(frozen=True, slots=True)
class ConfigDraft:
    """The parts of a new config file that come from flags."""

    path: Path
    image: Image
    pull_secrets: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class CreatedConfig:
    """What was written into the file."""

    argo: Runs
    clusters: list[Cluster]
    has_bundle: bool = False  # whether the export will include overlay/install, for one `kubectl apply -k`
    upgrade_steps: str = ""  # numbered, for the controllers that are too old


def create_offline(draft: ConfigDraft, cluster: Cluster, runs_namespace: str) -> CreatedConfig:
    """Write the file for one cluster with default Argo settings, without contacting the management cluster."""
    argo_settings = Runs(runs_namespace)
    content = text.site(argo_settings, [cluster], draft.image, bundle=None, pull_secrets=draft.pull_secrets)
    write_config(draft.path, content)
    return CreatedConfig(argo_settings, [cluster])


def create_from_cluster(
    client: Client, draft: ConfigDraft, cluster_name: str | None, runs_namespace: str | None, *, install_crd: bool
) -> CreatedConfig:
    """Write the file from what the management cluster has. Without a `cluster_name`, it lists every Cluster."""
    controllers = management.list_deployments(client)
    clusters = choose_clusters(client, controllers, cluster_name)
    argo_settings = argo.detect_settings(client, controllers, runs_namespace)
    # kubectl can apply the bundle in one go only if the RolloutPermit CRD exists by then.
    bundle = install_crd or management.is_crd_established(client)
    period = sync_period.detect_sync_period(controllers, [cluster.provider for cluster in clusters])

    content = text.site(
        argo_settings, clusters, draft.image, bundle=bundle or None, sync_period=period, pull_secrets=draft.pull_secrets
    )
    site = load_draft(draft.path, content)
    require_gates(client, site, clusters)
    crd_installer = partial(management.install_permit_crd, client) if install_crd else None
    write_config(draft.path, content, then=crd_installer)
    upgrade_steps = _upgrade_steps(client, site, f"Delete {draft.path}, and repeat this command.")
    return CreatedConfig(argo_settings, clusters, has_bundle=bundle, upgrade_steps=upgrade_steps)


def load_draft(path: Path, content: str) -> Site:
    """Return the config that the file would have. Nothing is written into the user's folder."""
    with TemporaryDirectory() as folder:
        draft_path = Path(folder, path.name)
        draft_path.write_text(content, encoding="utf-8")
        return load_site(draft_path, for_export=True)


def require_gates(client: Client, site: Site, clusters: list[Cluster]) -> None:
    """Raise `CommandError` if a Cluster of a new config file cannot be gated. Only its owner may do without a gate."""
    obstacles = [ClusterNote(str(cluster), text) for cluster in clusters for text in cluster.gate_obstacles]
    if not obstacles:
        return

    lines = ["not every cluster can be gated. Nothing was changed.", *merge_notes(obstacles)]
    if steps := _upgrade_steps(client, site, "Repeat this command."):
        lines.append(f"Next, {steps}")
    else:
        lines.append("Next: provide what is missing, and repeat this command.")
    if not all(cluster.gate_obstacles for cluster in clusters):
        lines.append("Or include only another cluster, with --cluster.")
    lines.append(_WATCH_MODE_ADVICE)
    raise CommandError(Exit.REFUSED, "\n".join(lines))


def _upgrade_steps(client: Client, site: Site, last_step: str) -> str:
    """Return instructions for upgrading the controllers that are too old for the new config file, or ""."""
    facts = collect.collect_stored_objects(client, site)
    upgrades = prerequisites.find_unmet_prerequisites(facts).upgrade_messages
    if not upgrades:
        return ""
    return prerequisites.format_upgrade_steps(site, upgrades, last_step)


def choose_clusters(
    client: Client, controllers: list[Object], cluster_name: str | None, access: WorkloadAccess = (None, None)
) -> list[Cluster]:
    """Return the Clusters to write into the new config file, and print why each other Cluster is left out.

    `access` is the kubeconfig and the context with which to look for storage. The default is Cluster API's kubeconfig.
    """
    clusters = []
    left_out = []
    for cluster in found.discover_clusters(client, controllers):
        if not cluster.machine_kinds:  # an unsupported Cluster, whose only note gives the reason
            left_out.append(ClusterNote(str(cluster), f"left out: {cluster.notes[0]}"))
        elif cluster_name is None or cluster_name in (cluster.name, str(cluster)):
            clusters.append(cluster)
        else:
            left_out.append(ClusterNote(str(cluster), "left out: not selected by --cluster"))

    for note in merge_notes(left_out):
        print_message(note)
    if not clusters:
        subject = f"Cluster {cluster_name}" if cluster_name else "Cluster"
        raise CommandError(Exit.REFUSED, f"found no supported {subject}. Next: check --context and --cluster")
    with ThreadPoolExecutor(_MAX_THREADS) as threads:
        return list(threads.map(partial(_detect_storage, client, access), clusters))


def _detect_storage(management_client: Client, access: WorkloadAccess, cluster: Cluster) -> Cluster:
    """Add the storage systems of a Cluster. If it cannot be reached, only add a note."""
    try:
        with WorkloadCluster(management_client, cluster.namespace, cluster.name).open_client(*access) as client:
            detected = detect(client)
    except KubeError, CommandError:
        return replace(cluster, notes=(*cluster.notes, _UNREACHABLE_NOTE))
    return replace(
        cluster, storage_entries=detected.proposed_entries, notes=(*cluster.notes, *detected.notes(held=True))
    )


def write_config(path: Path, content: str, then: Callable[[], None] | None = None) -> None:
    """Create the config file, and call `then`.

    If the file is invalid or `then` fails, the file is removed, so that the command can be repeated.
    """
    try:
        with path.open("x", encoding="utf-8") as file:
            file.write(content)
    except FileExistsError as error:
        raise CommandError(Exit.REFUSED, f"{path} already exists. Next: edit it, or add --site FILE") from error
    except OSError as error:
        raise CommandError(Exit.REFUSED, f"{path}: cannot be written ({error.strerror})") from error

    try:
        load_site(path)
        if then:
            then()
        # The config file's first line names this schema.
        with suppress(FileExistsError), (path.parent / SCHEMA_FILE).open("x", encoding="utf-8") as file:
            file.write(schema())
    except BaseException:
        path.unlink()
        raise
