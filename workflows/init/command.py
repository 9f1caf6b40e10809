"""The `init` command, which creates rollout.yaml.

It normally reads the management cluster. With `--machines` it works offline, and describes one cluster from the flags.

The CLI imports every command at startup, so the modules that are slow to load are imported inside the functions.
"""

import shlex
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from guards import __version__
from guards.exits import Exit
from guards.kube.access import INFRA_GROUP, infrastructure_kind
from guards.shared.naming import ARGO_NAMESPACE
from workflows.terminal.confirm import is_interactive
from workflows.terminal.console import handle_command_errors, print_message, print_warnings
from workflows.terminal.notes import merge_notes
from workflows.terminal.options import (
    DEFAULT_SITE_FILE,
    ContextOption,
    KubeconfigOption,
    NamespaceOption,
    PullSecretsOption,
    StepImageOption,
    connect_management_cluster,
)
from workflows.terminal.problem import CommandError
from workflows.terminal.target import unused_flag_warnings

if TYPE_CHECKING:
    from workflows.init.config_file import CreatedConfig
    from workflows.init.found import Cluster
    from workflows.site import Image

_EXAMPLE_IMAGE = f"registry.example.org/capi-rollout/guards:{__version__}"
_OFFLINE_EXAMPLE = "capi-rollout init --cluster homelab --machines v1alpha3/MetalMachine --provider talos"
EXAMPLES = f"""\b
examples:
  capi-rollout init --image {_EXAMPLE_IMAGE} --install-crd
  capi-rollout init --context mgmt --site ~/gitops/rollout.yaml
  {_OFFLINE_EXAMPLE}   offline"""
_NO_PROVIDER_NOTE = (
    "without --provider, the file names no controlPlaneProvider. The gate holds every supported provider, but Argo "
    "Events starts runs only for Talos (docs/providers.md)"
)


@handle_command_errors
def init(  # noqa: PLR0913 - a parameter is a flag
    kubeconfig: KubeconfigOption = None,
    context: ContextOption = None,
    namespace: NamespaceOption = None,
    site: Annotated[
        Path, typer.Option(metavar="FILE", help="Config file to create; it must not exist.")
    ] = DEFAULT_SITE_FILE,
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
        typer.Option(metavar="NAME", help="With --machines: the controlPlaneProvider."),
    ] = None,
    image: StepImageOption = None,
    image_pull_secret: PullSecretsOption = None,
    install_crd: Annotated[
        bool, typer.Option("--install-crd", help="Create the RolloutPermit CRD, so that one kubectl apply is enough.")
    ] = False,
) -> None:
    """Create rollout.yaml from the management cluster, and print the edits that its manifests need.

    Looks for storage in each workload cluster, with Cluster API's kubeconfig. Only --install-crd changes a cluster.
    """
    from workflows.init import config_file
    from workflows.init.image import validate_pull_secrets

    if machines is None:
        if provider is not None:
            raise CommandError(Exit.USAGE, "--provider needs --machines; otherwise the provider is detected")
        is_flag_given = cluster_namespace != "default"
        print_warnings(
            unused_flag_warnings("without --machines; use --cluster NAMESPACE/NAME", cluster_namespace=is_flag_given)
        )
    else:
        if install_crd:
            raise CommandError(Exit.USAGE, "--machines works offline and cannot be combined with --install-crd")
        print_warnings(
            unused_flag_warnings("with --machines, which works offline", kubeconfig=kubeconfig, context=context)
        )

    secrets = validate_pull_secrets(image_pull_secret)
    draft = config_file.ConfigDraft(site, _choose_image(image), secrets)

    if machines is None:
        with connect_management_cluster(kubeconfig, context, _OFFLINE_EXAMPLE) as client:
            config = config_file.create_from_cluster(client, draft, cluster, namespace, install_crd=install_crd)
    else:
        offline_cluster = _cluster_from_flags(cluster, cluster_namespace, machines, provider)
        config = config_file.create_offline(draft, offline_cluster, namespace or ARGO_NAMESPACE)

    _print_result(site, config, draft.image)


def _print_result(path: Path, config: CreatedConfig, step_image: Image) -> None:
    """Print the notes on the new config file, the clusters that it lists, and what to do next."""
    from workflows.init import found, text

    cluster_notes = merge_notes(found.collect_notes(config.clusters))
    general_notes = (text.BACKSTOP_NOTE, text.NO_NOTIFY_WARNING, step_image.placeholder_warning)
    for note in (*cluster_notes, *config.argo.notes, *general_notes):
        if note:
            print_message(note)
    names = ", ".join(cluster.name for cluster in config.clusters)
    print_message(f"{path}: {names}. {_next_steps(path, config)}")


def _next_steps(path: Path, config: CreatedConfig) -> str:
    """Return the closing advice: the controller upgrades if any are needed, or else the commands that install."""
    if config.upgrade_steps:
        return f"Next, before you apply anything, {config.upgrade_steps}"

    site_flag = f"--site {shlex.quote(str(path))}"
    commands = [f"capi-rollout connect {site_flag} --cluster {cluster}" for cluster in config.clusters]
    commands.append(f"capi-rollout export {site_flag}")
    if config.has_bundle:
        bundle = path.parent / "overlay/install"
        commands.append(f"kubectl apply -k {shlex.quote(str(bundle))}")
    return f"Next: {' && '.join(commands)}"


def _choose_image(reference: str | None) -> Image:
    """Return the `--image` value, or this release's image, or prompt for one. Without a terminal, a placeholder."""
    from workflows.init import image

    if reference is not None:
        return image.parse_image_reference(reference)
    released = image.read_released_image()
    if released:
        return released
    reference = image.EXAMPLE_REFERENCE
    if is_interactive():
        reference = typer.prompt("Step image that you pushed (NAME:TAG)", default=reference, err=True)
    return image.parse_image_reference(reference)


def _cluster_from_flags(cluster: str | None, namespace: str, machines: str, provider: str | None) -> Cluster:
    """Return the config file's only cluster for an offline `init`. Raises CommandError for an invalid flag."""
    from guards.kube.capi.control_planes import registry
    from workflows.init.found import Cluster

    version, _, kind = machines.partition("/")
    if cluster is None or not kind:
        raise CommandError(Exit.USAGE, "--machines takes a value like v1alpha3/MetalMachine, and needs --cluster NAME")
    explicit_namespace, _, name = cluster.rpartition("/")
    if explicit_namespace:  # --cluster NAMESPACE/NAME overrides --cluster-namespace
        namespace = explicit_namespace

    if provider and provider not in registry.PROVIDERS:
        raise CommandError(Exit.USAGE, f"--provider is {provider!r}, expected one of {', '.join(registry.PROVIDERS)}")

    notes = () if provider else (_NO_PROVIDER_NOTE,)
    kinds = (infrastructure_kind(kind, INFRA_GROUP, version),)
    return Cluster(namespace, name, kinds, notes=notes, provider=provider or "")
