"""The `install` and `uninstall` commands."""

import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from guards.exits import Exit
from workflows.terminal.console import Output, Problem, coloured, emit, reported, say, warn
from workflows.terminal.layout import readable_width
from workflows.terminal.no_effect import no_effect
from workflows.terminal.notes import merged
from workflows.terminal.options import (
    SITE,
    Context,
    Kubeconfig,
    Namespace,
    PullSecrets,
    Server,
    StepImage,
    WorkloadContext,
    WorkloadKubeconfig,
    Yes,
    load_site,
    management_cluster,
)

if TYPE_CHECKING:
    from guards.kube.api.client import Client
    from workflows.install.setup import Setup

INSTALL_EXAMPLES = """\b
examples:
  capi-rollout install
  capi-rollout install --image "$IMAGE"    with a build from source
  capi-rollout install --no-apply          with Argo CD or Flux
  capi-rollout install --cluster lab --workload-context admin@lab"""
UNINSTALL_EXAMPLES = """\b
examples:
  capi-rollout uninstall
  capi-rollout uninstall --no-connect    if a workload cluster cannot be reached"""

Connects = Annotated[bool, typer.Option("--connect/--no-connect", help="Change the accounts in workload clusters.")]


@reported
def install(  # noqa: PLR0913 - a parameter is a flag
    kubeconfig: Kubeconfig = None,
    context: Context = None,
    namespace: Namespace = None,
    site: Annotated[Path, typer.Option(metavar="FILE", help="Config file; created if it does not exist.")] = SITE,
    cluster: Annotated[
        str | None, typer.Option(metavar="[NAMESPACE/]NAME", help="Include only this Cluster in a new config file.")
    ] = None,
    image: StepImage = None,
    image_pull_secret: PullSecrets = None,
    workload_kubeconfig: WorkloadKubeconfig = None,
    workload_context: WorkloadContext = None,
    server: Server = None,
    connects: Connects = True,
    applies: Annotated[bool, typer.Option("--apply/--no-apply", help="Apply the manifests with kubectl.")] = True,
    shortens: Annotated[
        bool, typer.Option("--sync-period/--no-sync-period", help="Set Cluster API's sync period to 1m.")
    ] = True,
    yes: Yes = False,
) -> None:
    """Install the orchestrator: write rollout.yaml, export and apply its manifests, connect the workload clusters,
    shorten Cluster API's sync period, and check the result.

    Shows these changes first, and asks. Repeat it after a failure, and after you change rollout.yaml or a hook.
    """
    from workflows.connect.request import workload_access
    from workflows.init.image import parse, pull_secrets
    from workflows.install import access, config, setup, steps

    if not site.parent.is_dir():
        raise Problem(Exit.USAGE, f"{site.parent} is not a folder. Next: create it, or correct --site")
    route = access.Route(*workload_access(kubeconfig, workload_kubeconfig, workload_context), server)
    if not connects:
        warn(no_effect("with --no-connect", server=server))

    step_image = None if image is None else parse(image)
    flags = config.Asked(
        path=site,
        image=step_image,
        cluster=cluster,
        namespace=namespace,
        applies=applies,
        shortens_sync_period=shortens,
        access=(route.kubeconfig, route.context),
        pull_secrets=pull_secrets(image_pull_secret),
    )

    with management_cluster(kubeconfig, context) as client:
        installation = setup.prepare(client, flags, route if connects else None, kubeconfig)
        if installation.steps:
            steps.carry_out(installation.steps, installation.notes, yes=yes)
        else:
            say("\n".join([*merged(installation.notes), "There is nothing to change."]))
        if applies:
            _run_doctor(client, installation)

    say("Installed. Next:" if applies else "Nothing is gated until the manifests are applied. Next:")
    for number, step in enumerate(_next_steps(installation, site, applies=applies), 1):
        say(f"  {number}. {step}")


def _next_steps(plan: "Setup", path: Path, *, applies: bool) -> Iterator[str]:
    """Yield what the operator should do after `install`. `applies` is false with --no-apply."""
    site_flag = "" if path == SITE else f" --site {shlex.quote(str(path))}"
    for cluster in plan.to_connect:
        yield f"Connect the cluster: capi-rollout connect{site_flag} --cluster {cluster.namespace}/{cluster.name}"
    if applies:
        first = plan.site.clusters[0]
        drill = f"capi-rollout drill{site_flag} --cluster {first.namespace}/{first.name}"
        yield f"Try it in real pods, which replaces nothing: {drill}"
    yield f"Commit the files in {path.parent.absolute()}, without a change to machines."
    if not applies:
        yield f"After the sync, check the installation: capi-rollout doctor{site_flag}"


def _run_doctor(client: "Client", plan: "Setup") -> None:
    """Run the checks of `doctor`, print those that need attention, and raise `Problem` if any has failed."""
    from workflows.doctor.rows import Mark
    from workflows.doctor.table import lines, marked, summary
    from workflows.install import setup

    say("Checking the installation, which may take a minute to start")
    findings = setup.check(client, plan.site, plan.to_connect)
    problems = setup.left_to_show(findings, plan.notes)
    if problems:
        emit(None, Output.TABLE, table=coloured(lines(problems, readable_width())), name="")
    say(summary(findings))

    if failed_checks := marked(findings, Mark.BAD):
        cause = f"the manifests are applied, but these checks failed: {', '.join(failed_checks)}"
        raise Problem(Exit.REFUSED, f"{cause}. Next: the commands above, then repeat this one")


@reported
def uninstall(  # noqa: PLR0913 - a parameter is a flag
    kubeconfig: Kubeconfig = None,
    context: Context = None,
    site: Annotated[Path, typer.Option(metavar="FILE", help="Config file of the installation.")] = SITE,
    workload_kubeconfig: WorkloadKubeconfig = None,
    workload_context: WorkloadContext = None,
    connects: Connects = True,
    yes: Yes = False,
) -> None:
    """Remove the gate and all else that `install` put into the clusters, with the records of past runs.

    Refuses while a run is active, or the gate holds a change. Shows the deletions first, and asks. Your files stay.
    """
    from workflows.connect.request import workload_access
    from workflows.exporter.overlay import BUNDLE, ROOT
    from workflows.init.text import SCHEMA_FILE
    from workflows.install import access, objects, removal, steps

    if not connects:
        warn(no_effect("with --no-connect", workload_kubeconfig=workload_kubeconfig, workload_context=workload_context))

    config = load_site(site)
    route = access.Route(*workload_access(kubeconfig, workload_kubeconfig, workload_context))
    with management_cluster(kubeconfig, context) as client:
        removal_steps = removal.prepare(client, config, route if connects else None)
        steps.carry_out(removal_steps, notes=(), yes=yes)

    say("Uninstalled. Next: remove these from git, except for files that you have added to them:")
    for name in (site.name, SCHEMA_FILE, BUNDLE, *objects.FOLDERS):
        if (site.parent / name).exists():
            say(f"  {site.parent / name}")
    say(f"  {site.parent / ROOT / 'argo-cd'}, unless Argo CD uses its health checks")
