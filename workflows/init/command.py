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
    load_site,
    management_cluster,
)

if TYPE_CHECKING:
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
    from workflows.doctor import collect, prerequisites
    from workflows.doctor.checks import sync_period
    from workflows.init import config_file, found, register, text
    from workflows.init.image import pull_secrets

    if machines is not None and install_crd:
        raise Problem(Exit.USAGE, "--machines works offline and cannot be combined with --install-crd")
    if machines is None and provider is not None:
        raise Problem(Exit.USAGE, "--provider needs --machines; otherwise the provider is detected")
    if machines is None:
        warn(
            no_effect(
                "without --machines; use --cluster NAMESPACE/NAME", cluster_namespace=cluster_namespace != "default"
            )
        )
    else:
        warn(no_effect("with --machines, which works offline", kubeconfig=kubeconfig, context=context))
    secrets = pull_secrets(image_pull_secret)
    step_image, upgrades = _image(image), ""
    if machines is not None:
        runs, chosen = found.Runs(namespace or ARGO_NAMESPACE), [_given(cluster, cluster_namespace, machines, provider)]
        bundle = False
        config_file.write(site, text.site(runs, chosen, step_image, bundle=bundle, pull_secrets=secrets))
    else:
        with management_cluster(kubeconfig, context, OFFLINE) as client:
            controllers = found.deployments(client)
            chosen = config_file.clusters(client, controllers, cluster)
            runs = found.runs(client, controllers, namespace)
            bundle = install_crd or register.is_established(client)
            then = (lambda: register.install(client)) if install_crd else None
            period = sync_period.detect(controllers, (each.provider for each in chosen if each.enforce))
            content = text.site(runs, chosen, step_image, bundle=bundle, sync_period=period, pull_secrets=secrets)
            config_file.write(site, content, then)
            written = load_site(site)
            if too_old := prerequisites.unmet(collect.read(client, written)).upgrades:
                again = f"Delete {site}, and repeat this command: it gates a cluster only if the provider allows that."
                upgrades = f"Next, before you apply anything, {prerequisites.in_order(written, too_old, again)}"
    notes = merged(found.notes_of(chosen))
    for note in filter(None, (*notes, *runs.notes, text.BACKSTOP, text.NOBODY, step_image.placeholder_warning)):
        say(note)
    apply = f" && kubectl apply -k {shlex.quote(str(site.parent / 'overlay/install'))}" if bundle else ""
    names = ", ".join(each.name for each in chosen)
    file = f"--site {shlex.quote(str(site))}"
    connects = "".join(f"capi-rollout connect {file} --cluster {each} && " for each in chosen if each.enforce)
    say(f"{site}: {names}. " + (upgrades or f"Next: {connects}capi-rollout export {file}{apply}"))


def _image(given: str | None) -> "Image":
    """Return the `--image` value, or this release's image, or prompt for one. Without a terminal, a placeholder."""
    from workflows.init import image

    if given is not None:
        return image.parse(given)
    if released := image.released():
        return released
    if is_interactive():
        return image.parse(typer.prompt("Step image that you pushed (NAME:TAG)", default=image.EXAMPLE, err=True))
    return image.parse(image.EXAMPLE)


def _given(cluster: str | None, namespace: str, machines: str, provider: str | None) -> "Cluster":
    from guards.kube.capi.control_planes import registry
    from workflows.init.found import Cluster

    version, _, kind = machines.partition("/")
    if cluster is None or not kind:
        raise Problem(Exit.USAGE, "--machines takes a value like v1alpha3/MetalMachine, and needs --cluster NAME")
    prefix, _, name = cluster.rpartition("/")
    notes = () if provider else (ASSUMED,)
    if (provider := provider or registry.DEFAULT) not in registry.PROVIDERS:
        raise Problem(Exit.USAGE, f"--provider is {provider!r}, expected one of {', '.join(registry.PROVIDERS)}")
    adapter, kinds = registry.of_provider(provider), (infrastructure_kind(kind, INFRASTRUCTURE, version),)
    return Cluster(prefix or namespace, name, kinds, adapter is None or adapter.gate is not None, notes, provider)
