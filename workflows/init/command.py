"""The `init` command."""

import shlex
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from guards import __version__
from guards.exits import Exit
from guards.kube.access import INFRASTRUCTURE, infrastructure_kind
from workflows.terminal.confirm import is_interactive
from workflows.terminal.console import Problem, reported, say, warn
from workflows.terminal.no_effect import no_effect
from workflows.terminal.notes import merged
from workflows.terminal.options import (
    ARGO_NAMESPACE,
    SITE,
    Context,
    Kubeconfig,
    Namespace,
    PullSecrets,
    StepImage,
    management_cluster,
)

if TYPE_CHECKING:
    from workflows.init.config_file import Result
    from workflows.init.found import Cluster
    from workflows.site import Image

EXAMPLE_IMAGE = f"registry.example.org/capi-rollout/guards:{__version__}"
OFFLINE = "capi-rollout init --cluster homelab --machines v1alpha3/MetalMachine --provider talos"
EXAMPLES = f"""\b
examples:
  capi-rollout init --image {EXAMPLE_IMAGE} --install-crd
  capi-rollout init --context mgmt --site ~/gitops/rollout.yaml
  {OFFLINE}   offline"""
ASSUMED = (
    "warning: without --provider, controlPlaneProvider is assumed to be talos. With any other provider, the gate would "
    "NOT hold the control plane: correct that key before you export (docs/providers.md)"
)


@reported
def init(  # noqa: PLR0913 - a parameter is a flag
    kubeconfig: Kubeconfig = None,
    context: Context = None,
    namespace: Namespace = None,
    site: Annotated[Path, typer.Option(metavar="FILE", help="Config file to create; it must not exist.")] = SITE,
    cluster: Annotated[
        str | None, typer.Option(metavar="NAME", help="Include only this Cluster: NAME or NAMESPACE/NAME.")
    ] = None,
    cluster_namespace: Annotated[
        str, typer.Option(metavar="NAME", help="With --machines: namespace of the Cluster.")
    ] = "default",
    machines: Annotated[
        str | None,
        typer.Option(metavar="VERSION/KIND", help="Work offline, with this infrastructure kind. Needs --cluster."),
    ] = None,
    provider: Annotated[
        str | None,
        typer.Option(metavar="NAME", help="With --machines: the controlPlaneProvider. [default: talos]"),
    ] = None,
    image: StepImage = None,
    image_pull_secret: PullSecrets = None,
    install_crd: Annotated[
        bool, typer.Option("--install-crd", help="Create the RolloutPermit CRD, so that one kubectl apply is enough.")
    ] = False,
) -> None:
    """Create rollout.yaml from the management cluster, and print the edits that its manifests need.

    Looks for storage in each workload cluster, with Cluster API's kubeconfig. Only --install-crd changes a cluster.
    """
    from workflows.init import config_file, found, text
    from workflows.init.image import pull_secrets

    if machines is None:
        if provider is not None:
            raise Problem(Exit.USAGE, "--provider needs --machines; otherwise the provider is detected")
        has_namespace = cluster_namespace != "default"
        warn(no_effect("without --machines; use --cluster NAMESPACE/NAME", cluster_namespace=has_namespace))
    else:
        if install_crd:
            raise Problem(Exit.USAGE, "--machines works offline and cannot be combined with --install-crd")
        warn(no_effect("with --machines, which works offline", kubeconfig=kubeconfig, context=context))

    secrets = pull_secrets(image_pull_secret)
    draft = config_file.Draft(site, _choose_image(image), secrets)

    if machines is None:
        with management_cluster(kubeconfig, context, OFFLINE) as client:
            result = config_file.create_from_cluster(client, draft, cluster, namespace, install_crd=install_crd)
    else:
        entry = _cluster_from_flags(cluster, cluster_namespace, machines, provider)
        result = config_file.create_offline(draft, entry, namespace or ARGO_NAMESPACE)

    cluster_notes = merged(found.notes_of(result.clusters))
    for note in (*cluster_notes, *result.runs.notes, text.BACKSTOP, text.NOBODY, draft.image.placeholder_warning):
        if note:
            say(note)
    names = ", ".join(entry.name for entry in result.clusters)
    say(f"{site}: {names}. {_next_steps(site, result)}")


def _next_steps(path: Path, result: "Result") -> str:
    if result.upgrades:
        return f"Next, before you apply anything, {result.upgrades}"

    site_flag = f"--site {shlex.quote(str(path))}"
    enforced = [cluster for cluster in result.clusters if cluster.enforce]
    commands = [f"capi-rollout connect {site_flag} --cluster {cluster}" for cluster in enforced]
    commands.append(f"capi-rollout export {site_flag}")
    if result.has_bundle:
        bundle = path.parent / "overlay/install"
        commands.append(f"kubectl apply -k {shlex.quote(str(bundle))}")
    return f"Next: {' && '.join(commands)}"


def _choose_image(reference: str | None) -> "Image":
    """Return the `--image` value, or this release's image, or prompt for one. Without a terminal, a placeholder."""
    from workflows.init import image

    if reference is not None:
        return image.parse(reference)
    if released := image.released():
        return released
    if is_interactive():
        return image.parse(typer.prompt("Step image that you pushed (NAME:TAG)", default=image.EXAMPLE, err=True))
    return image.parse(image.EXAMPLE)


def _cluster_from_flags(cluster: str | None, namespace: str, machines: str, provider: str | None) -> "Cluster":
    from guards.kube.capi.control_planes import registry
    from workflows.init.found import Cluster

    version, _, kind = machines.partition("/")
    if cluster is None or not kind:
        raise Problem(Exit.USAGE, "--machines takes a value like v1alpha3/MetalMachine, and needs --cluster NAME")
    prefix, _, name = cluster.rpartition("/")

    notes = () if provider else (ASSUMED,)
    provider = provider or registry.DEFAULT
    if provider not in registry.PROVIDERS:
        raise Problem(Exit.USAGE, f"--provider is {provider!r}, expected one of {', '.join(registry.PROVIDERS)}")

    adapter = registry.of_provider(provider)
    can_gate = adapter is None or adapter.gate is not None
    kinds = (infrastructure_kind(kind, INFRASTRUCTURE, version),)
    return Cluster(prefix or namespace, name, kinds, enforce=can_gate, notes=notes, provider=provider)
