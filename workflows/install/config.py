"""The config file of an installation: the one that exists, or the one that `init` would write."""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory

from guards.exits import Exit
from guards.kube.api.client import Client
from guards.kube.errors import KubeError
from guards.kube.ports import Object
from guards.shared.durations import parse_duration
from workflows.doctor.checks import sync_period
from workflows.doctor.checks.gate import namespace_label
from workflows.doctor.checks.providers import control_plane_gap
from workflows.doctor.collect import read
from workflows.doctor.facts import Facts
from workflows.init import config_file, found, image, register, text
from workflows.init.storage import Access
from workflows.install.steps import Step
from workflows.site import Cluster, Image, Site
from workflows.terminal.notes import ClusterNote, Note
from workflows.terminal.options import load_site
from workflows.terminal.problem import Problem

NO_IMAGE = """\
this build has no step image, because it is not a released wheel. Nothing was changed. Next: in a clone, build one
  docker build --platform linux/amd64 -f ci/image/Containerfile -t "$IMAGE" . && docker push "$IMAGE"
and repeat this command with --image "$IMAGE". If the management cluster runs on Arm, build for linux/arm64"""


@dataclass(frozen=True, slots=True)
class Asked:
    """The flags that describe the config file."""

    path: Path
    image: Image | None
    cluster: str | None
    namespace: str | None
    applies: bool
    shortens_sync_period: bool
    access: Access = (None, None)
    pull_secrets: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Config:
    site: Site
    steps: tuple[Step, ...]
    """The step that writes the file, if it is new."""
    notes: tuple[Note, ...]


def new(client: Client, controllers: list[Object], asked: Asked) -> Config:
    step_image = asked.image or image.released()
    if step_image is None:
        raise Problem(Exit.USAGE, NO_IMAGE)
    clusters = config_file.clusters(client, controllers, asked.cluster, asked.access)
    runs = found.runs(client, controllers, asked.namespace)
    period = sync_period.detect(controllers, (each.provider for each in clusters if each.enforce))
    if period and asked.shortens_sync_period and any(each.enforce for each in clusters):
        period = min(period, parse_duration(sync_period.RECOMMENDED))
    bundle = asked.applies or register.is_established(client)
    content = text.site(runs, clusters, step_image, bundle=bundle, sync_period=period, pull_secrets=asked.pull_secrets)
    with TemporaryDirectory() as folder:
        draft = Path(folder, asked.path.name)
        draft.write_text(content, encoding="utf-8")
        site = load_site(draft, for_export=True)
    write = partial(config_file.write, asked.path, content)
    step = Step(f"Write {asked.path}", write, (*_described(read(client, site)), text.BACKSTOP))
    return Config(site, (step,), (*found.notes_of(clusters), *runs.notes))


def _described(facts: Facts) -> Iterator[str]:
    site = facts.site
    for cluster in site.clusters:
        yield f"cluster {cluster.namespace}/{cluster.name}: {site.provider_of(cluster)}, {_mode(facts, cluster)}"
    yield f"runs in namespace {site.argo.namespace}, with the image {site.image.reference}"


def _mode(facts: Facts, cluster: Cluster) -> str:
    if not facts.site.enforces(cluster):
        return "NOT gated (watch mode)"
    try:
        if disabled := next(namespace_label(facts, cluster), None):
            return f"enforce mode, but {disabled.seen}"
        if gap := control_plane_gap(facts, cluster, applied=False):
            return f"enforce mode, but {gap}"
    except KubeError as error:
        return f"enforce mode, but whether the gate can hold it is unknown: {error}"
    return f"gated, except for {', '.join(cluster.exempt.keys)}" if cluster.exempt.keys else "gated"


def existing(client: Client, controllers: list[Object], asked: Asked) -> Config:
    """Return the config file as it is. It is the user's, so a flag that contradicts it is an error."""
    site = load_site(asked.path, for_export=True)
    if contradiction := next(_contradictions(site, asked), None):
        raise Problem(Exit.USAGE, f"{asked.path} {contradiction}")
    listed = {(each.namespace, each.name) for each in site.clusters}
    notes: list[Note] = [f"{asked.path}: {line}" for line in _described(read(client, site))]
    for each in found.clusters(client, controllers, site):
        if (each.namespace, each.name) in listed:
            notes += found.notes_of([each])
        else:
            notes.append(ClusterNote(str(each), f"left out: {asked.path} does not list it"))
    return Config(site, (), tuple(notes))


def _contradictions(site: Site, asked: Asked) -> Iterator[str]:
    released = image.released()
    if asked.image and asked.image.reference != site.image.reference:
        yield f"has the image {site.image.reference}. Next: omit --image, or set {_key(asked.image)}"
    if not asked.image and released and released.name == site.image.name and released.tag != site.image.tag:
        yield f"has the image of release {site.image.tag}, and this is {released.tag}. Next: set {_key(released)}"
    configured = {secret.name for secret in site.pod_template.image_pull_secrets}
    for secret in sorted(set(asked.pull_secrets) - configured):
        yield f'lacks the pull Secret {secret}. Next: add {{name: "{secret}"}} to the list podTemplate.imagePullSecrets'
    names = [name for each in site.clusters for name in (each.name, f"{each.namespace}/{each.name}")]
    if asked.cluster and asked.cluster not in names:
        yield f"does not list the cluster {asked.cluster}. Next: add it to `clusters`, or omit --cluster"
    if asked.namespace and asked.namespace != site.argo.namespace:
        yield f"has argo.namespace {site.argo.namespace}. Next: change that key, or omit --namespace"
    if asked.applies and site.secrets:
        yield "has `secrets`, which kubectl would omit. Next: pass --no-apply, and let Argo CD apply the manifests"
    if asked.applies and not site.bundle:
        yield "lacks `bundle: true`. Next: add it; or, if Argo CD or Flux applies the manifests, pass --no-apply"


def _key(wanted: Image) -> str:
    return f"image: {json.dumps(wanted.model_dump(exclude_none=True))}"
