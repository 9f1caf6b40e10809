"""The config file of an installation: the one that exists, or the one that `init` would write.

`prepare_new` and `load_existing` both return a `PreparedConfig`, and neither changes the user's files or the cluster.
Their argument `controllers` lists the Deployments of the management cluster.
"""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from guards.exits import Exit
from guards.kube.api.client import Client
from guards.kube.errors import KubeError
from guards.kube.ports import Object
from guards.shared.durations import parse_duration
from guards.shared.messages.layout import lay_out_error
from guards.shared.messages.remedies import command_remedy, safe_remedy
from workflows.doctor.checks import sync_period
from workflows.doctor.checks.gate import check_namespace_label
from workflows.doctor.checks.provider_gaps import find_control_plane_gap, find_provider_controllers
from workflows.doctor.checks.sync_period import RECOMMENDED_PERIOD
from workflows.doctor.collect import collect_stored_objects
from workflows.doctor.facts import DoctorFacts
from workflows.holding.deployments import describe_unknown_credentials
from workflows.init import argo, config_file, found, image, text
from workflows.init.config_file import WorkloadAccess
from workflows.install.steps import InstallStep
from workflows.safeguards import describe_disabled_safeguards
from workflows.site import Cluster, Image, Site
from workflows.terminal.notes import ClusterNote, Note
from workflows.terminal.options import load_site
from workflows.terminal.problem import CommandError

_NO_IMAGE_MESSAGE = """\
no step image is known. Nothing was changed. Next: in a clone, build one \
for the architectures of the management cluster's Nodes (docs/install.md), and repeat this command with --image"""


@dataclass(frozen=True, slots=True)
class InstallFlags:
    """The flags of `install` that determine a new config file, or that an existing file must agree with."""

    config_path: Path
    image: Image | None
    cluster_name: str | None
    namespace: str | None
    applies_manifests: bool | None  # None without --apply or --no-apply
    shortens_sync_period: bool
    workload_access: WorkloadAccess = (None, None)
    pull_secrets: tuple[str, ...] = ()

    def applies(self, site: Site) -> bool:
        """Return whether to apply the manifests. Without a flag, only a config file with a bundle asks for that."""
        return site.bundle if self.applies_manifests is None else self.applies_manifests


@dataclass(frozen=True, slots=True)
class PreparedConfig:
    """The config to install, with the notes that the operator sees before agreeing."""

    facts: DoctorFacts  # the site, and the objects that it concerns
    steps: tuple[InstallStep, ...]  # the step that writes the file, if it is new
    notes: tuple[Note, ...]
    may_have_pending_rollout: bool


def prepare_new(client: Client, controllers: list[Object], flags: InstallFlags) -> PreparedConfig:
    """Return the config that `init` would write, with the step that writes it."""
    step_image = flags.image or image.read_released_image()
    if step_image is None:
        raise CommandError(Exit.USAGE, _NO_IMAGE_MESSAGE)

    clusters = config_file.choose_clusters(client, controllers, flags.cluster_name, flags.workload_access)
    argo_settings = argo.detect_settings(client, controllers, flags.namespace)

    period = sync_period.detect_sync_period(controllers, [cluster.provider for cluster in clusters])
    if period and flags.shortens_sync_period:
        # The file states the period that the controllers will have after the installation.
        period = min(period, parse_duration(RECOMMENDED_PERIOD))

    bundle = flags.applies_manifests is not False  # so that a later `install` without the flag does as this one
    content = text.site(
        argo_settings, clusters, step_image, bundle=bundle, sync_period=period, pull_secrets=flags.pull_secrets
    )

    site = config_file.load_draft(flags.config_path, content)
    config_file.require_gates(client, site, clusters)

    write = partial(config_file.write_config, flags.config_path, content)
    facts = collect_stored_objects(client, site)
    details = (*_summarize_config(facts), text.BACKSTOP_NOTE)
    step = InstallStep(f"Write {flags.config_path}", write, details)
    notes: tuple[Note, ...] = (*found.collect_notes(clusters), *argo_settings.notes)
    return PreparedConfig(facts, (step,), notes, any(cluster.may_have_pending_rollout for cluster in clusters))


def load_existing(client: Client, controllers: list[Object], flags: InstallFlags) -> PreparedConfig:
    """Return the config file as it is. It is the user's, so a flag that contradicts it is an error."""
    site = load_site(flags.config_path, for_export=True)
    if conflict := next(_find_conflicts(site, flags), None):
        raise CommandError(Exit.USAGE, f"{flags.config_path} {conflict}")

    listed_clusters = {(cluster.namespace, cluster.name) for cluster in site.clusters}
    facts = collect_stored_objects(client, site)
    notes: list[Note] = [f"{flags.config_path}: {line}" for line in _summarize_config(facts)]
    notes += describe_disabled_safeguards(site)
    if flags.applies_manifests is None and not site.bundle:
        cause = f"`bundle` is off in {flags.config_path}, so the manifests are left for Argo CD or Flux to apply"
        notes.append(f"note: {cause}. To apply them with kubectl, set `bundle: true`")
    may_have_pending_rollout = False
    for cluster in found.discover_clusters(client, controllers, site):
        if (cluster.namespace, cluster.name) in listed_clusters:
            notes += [ClusterNote(str(cluster), f"cannot be gated: {text}") for text in cluster.gate_obstacles]
            notes += found.collect_notes([cluster])
            may_have_pending_rollout |= cluster.may_have_pending_rollout
        else:
            notes.append(ClusterNote(str(cluster), f"left out: {flags.config_path} does not list it"))
    return PreparedConfig(facts, steps=(), notes=tuple(notes), may_have_pending_rollout=may_have_pending_rollout)


def _find_conflicts(site: Site, flags: InstallFlags) -> Iterator[str]:
    """Yield how the file conflicts with the flags or this release, as the text that follows its path in an error."""
    yield from _find_image_and_pull_secret_conflicts(site, flags)

    cluster_names = []
    for cluster in site.clusters:
        cluster_names += [cluster.name, f"{cluster.namespace}/{cluster.name}"]
    if flags.cluster_name and flags.cluster_name not in cluster_names:
        yield f"does not list the cluster {flags.cluster_name}. Next: add it to `clusters`, or omit --cluster"
    if flags.namespace and flags.namespace != site.argo.namespace:
        yield f"has argo.namespace {site.argo.namespace}. Next: change that key, or omit --namespace"

    if flags.applies(site) and site.secrets:
        yield "has `secrets`, which kubectl would omit. Next: pass --no-apply, and let Argo CD apply the manifests"
    if flags.applies(site) and not site.bundle:
        yield "lacks `bundle: true`. Next: add it; or, if Argo CD or Flux applies the manifests, pass --no-apply"


def _find_image_and_pull_secret_conflicts(site: Site, flags: InstallFlags) -> Iterator[str]:
    released_image = image.read_released_image()
    if flags.image:
        if flags.image.reference != site.image.reference:
            yield f"has the image {site.image.reference}. Next: omit --image, or set {_format_image_key(flags.image)}"
    elif released_image and released_image.name == site.image.name and released_image.tag != site.image.tag:
        cause = f"has the image of release {site.image.tag}, and this is {released_image.tag}"
        yield f"{cause}. Next: set {_format_image_key(released_image)}"

    configured_secrets = {secret.name for secret in site.pod_template.image_pull_secrets}
    for secret in sorted(set(flags.pull_secrets) - configured_secrets):
        yield f'lacks the pull Secret {secret}. Next: add {{name: "{secret}"}} to the list podTemplate.imagePullSecrets'


def _format_image_key(expected_image: Image) -> str:
    return f"image: {json.dumps(expected_image.model_dump(exclude_none=True))}"


def find_gate_faults(facts: DoctorFacts) -> Iterator[str]:
    """Yield the lines of each reason why the gate would not work for a cluster as the file says, with its remedy."""
    for cluster in facts.site.enforced:
        name = f"{cluster.namespace}/{cluster.name}"
        try:
            for row in check_namespace_label(facts, cluster):
                yield from lay_out_error(row.message, [command_remedy(row.next_command)])
            gap = find_control_plane_gap(facts, cluster, applied=False)
        except KubeError as error:
            yield f"{name}: whether the gate can hold it is unknown: {error}"
        else:
            if gap and gap.contradicts_config:
                yield from lay_out_error(f"{name}: {gap}", [safe_remedy(gap.fix_message)])


def _summarize_config(facts: DoctorFacts) -> Iterator[str]:
    """Yield one line for each cluster, with its provider and mode, and one line for the runs."""
    site = facts.site
    for cluster in site.clusters:
        mode = _describe_mode(facts, cluster)
        yield f"cluster {cluster.namespace}/{cluster.name}: {site.provider_of(cluster)}, {mode}"
    yield f"runs in namespace {site.argo.namespace}, with the image {site.image.reference}"


def _describe_mode(facts: DoctorFacts, cluster: Cluster) -> str:
    """Return whether the gate will hold the cluster's machines, as a phrase such as "gated"."""
    if not facts.site.enforces(cluster):
        return "NOT gated (watch mode)"
    try:
        if opt_out := next(check_namespace_label(facts, cluster), None):
            return f"NOT fully gated: {opt_out.message}"
        if gap := find_control_plane_gap(facts, cluster, applied=False):
            return str(gap) if gap.is_about_runs else f"NOT fully gated: {gap}"
        if adapter := facts.adapter_of(cluster):
            controllers = find_provider_controllers(facts, cluster, adapter)
            if credentials := describe_unknown_credentials(adapter, controllers):
                return f"whether the gate can hold it is unknown: that depends on {credentials}"
    except KubeError as error:
        return f"whether the gate can hold it is unknown: {error}"
    if cluster.exempt.keys:
        return f"gated, except for {', '.join(cluster.exempt.keys)}"
    return "gated"
