"""The `install` and `uninstall` commands."""

import shlex
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from guards.core.wording.phrases import join_truncated
from guards.exits import Exit
from guards.shared.messages.layout import COMMAND_INDENT
from guards.shared.messages.remedies import Step
from workflows.terminal.console import (
    OutputFormat,
    colour_lines,
    handle_command_errors,
    print_message,
    print_output,
    print_warnings,
)
from workflows.terminal.layout import readable_width
from workflows.terminal.notes import merge_notes
from workflows.terminal.options import (
    DEFAULT_SITE_FILE,
    ContextOption,
    KubeconfigOption,
    NamespaceOption,
    PullSecretsOption,
    ServerOption,
    StepImageOption,
    WorkloadContextOption,
    WorkloadKubeconfigOption,
    YesOption,
    connect_management_cluster,
    load_site,
)
from workflows.terminal.problem import CommandError
from workflows.terminal.target import unused_flag_warnings

if TYPE_CHECKING:
    from guards.kube.api.client import Client
    from workflows.install.setup import InstallPlan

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

ConnectOption = Annotated[
    bool, typer.Option("--connect/--no-connect", help="Change the accounts in workload clusters.")
]


@handle_command_errors
def install(  # noqa: PLR0913 - a parameter is a flag
    invocation: typer.Context,
    kubeconfig: KubeconfigOption = None,
    context: ContextOption = None,
    namespace: NamespaceOption = None,
    site: Annotated[
        Path, typer.Option(metavar="FILE", help="Config file; created if it does not exist.")
    ] = DEFAULT_SITE_FILE,
    cluster: Annotated[
        str | None,
        typer.Option(metavar="[NAMESPACE/]NAME", help="If the config file is created, list only this Cluster."),
    ] = None,
    image: StepImageOption = None,
    image_pull_secret: PullSecretsOption = None,
    workload_kubeconfig: WorkloadKubeconfigOption = None,
    workload_context: WorkloadContextOption = None,
    server: ServerOption = None,
    connects: ConnectOption = True,
    applies: Annotated[
        bool,
        typer.Option(
            "--apply/--no-apply", help="Apply the manifests with kubectl; by default not if the config's bundle is off."
        ),
    ] = True,
    shortens_sync_period: Annotated[
        bool, typer.Option("--sync-period/--no-sync-period", help="Set Cluster API's sync period to 1m.")
    ] = True,
    yes: YesOption = False,
) -> None:
    """Install the orchestrator: write rollout.yaml, export its manifests, connect the workload clusters, apply the
    manifests, shorten Cluster API's sync period, and check the result.

    Shows these changes first, and asks. Repeat it after a failure, and after you change rollout.yaml or a hook.
    """
    from workflows.connect.connection import resolve_workload_access
    from workflows.init.image import parse_image_reference, validate_pull_secrets
    from workflows.install import access, config, setup, steps

    if not site.parent.is_dir():
        raise CommandError(Exit.USAGE, f"{site.parent} is not a folder. Next: create it, or correct --site")
    route_kubeconfig, route_context = resolve_workload_access(kubeconfig, workload_kubeconfig, workload_context)
    route = access.WorkloadRoute(route_kubeconfig, route_context, server)
    if not connects:
        print_warnings(unused_flag_warnings("with --no-connect", server=server))

    step_image = None if image is None else parse_image_reference(image)
    source = invocation.get_parameter_source("applies")
    is_apply_given = source is not None and source.name == "COMMANDLINE"
    flags = config.InstallFlags(
        config_path=site,
        image=step_image,
        cluster_name=cluster,
        namespace=namespace,
        applies_manifests=applies if is_apply_given else None,
        shortens_sync_period=shortens_sync_period,
        workload_access=(route.kubeconfig, route.context),
        pull_secrets=validate_pull_secrets(image_pull_secret),
    )

    with connect_management_cluster(kubeconfig, context) as client:
        plan = setup.plan_install(client, flags, route if connects else None, kubeconfig)
        if plan.steps:
            steps.confirm_and_run(plan.steps, plan.notes, yes=yes)
        else:
            print_message("\n".join([*merge_notes(plan.notes), "There is nothing to change."]))
        if plan.applies_manifests:
            _run_doctor(client, plan)
            _require_working_gates(plan)
            print_message("Installed. Next:")
        else:
            _require_working_gates(plan)
            print_message(f"{_describe_unapplied(client, plan)} Next:")

    for number, step in enumerate(_next_steps(plan, site), 1):
        print_message(f"  {number}. {step.text}")
        if step.command:
            print_message(COMMAND_INDENT + step.command)


def _require_working_gates(plan: InstallPlan) -> None:
    """Raise `CommandError` if a gate is faulty. The steps come first, because a part of a gate is better than none."""
    if plan.gate_faults:
        lines = ["the gate does not work for every cluster. Change no machines until it does:", *plan.gate_faults]
        raise CommandError(Exit.REFUSED, "\n  ".join(lines))


def _describe_unapplied(client: Client, plan: InstallPlan) -> str:
    """Return a sentence on what is gated after an `install` that has applied nothing."""
    from workflows.install.gates import find_gated_clusters

    if not plan.site.enforced:
        return "This config file gates nothing (watch mode)."
    gated = find_gated_clusters(client, plan.site)
    if not gated:
        return "Nothing is gated until the manifests are applied."
    ungated = [cluster for cluster in plan.site.enforced if (cluster.namespace, cluster.name) not in gated]
    if ungated:
        names = join_truncated(f"{cluster.namespace}/{cluster.name}" for cluster in ungated)
        return f"There is no gate for {names} until the manifests are applied."
    return "The gate is installed already. Any change to the manifests takes effect once they are applied."


def _next_steps(plan: InstallPlan, path: Path) -> Iterator[Step]:
    """Yield what the operator should do after `install`."""
    from workflows.init.pending import GUIDE

    site_flag = "" if path == DEFAULT_SITE_FILE else f" --site {shlex.quote(str(path))}"
    for cluster in plan.unconnected_clusters:
        connect = f"capi-rollout connect{site_flag} --cluster {cluster.namespace}/{cluster.name}"
        yield Step("Connect the cluster:", connect)
    if plan.applies_manifests:
        first_cluster = plan.site.clusters[0]
        drill = f"capi-rollout drill{site_flag} --cluster {first_cluster.namespace}/{first_cluster.name}"
        yield Step("Try it in real pods, which replaces nothing:", drill)
    yield Step(f"Commit the files in {path.parent.absolute()}, without a change to machines.")
    if not plan.applies_manifests:
        yield Step("After the sync, check the installation:", f"capi-rollout doctor{site_flag}")
    if plan.may_have_pending_rollout:
        yield Step(f"Only then edit the pools of the pending rollout: {GUIDE}")


def _run_doctor(client: Client, plan: InstallPlan) -> None:
    """Run the checks of `doctor`, print those that need attention, and raise `CommandError` if any has failed."""
    from workflows.doctor.rows import Severity
    from workflows.doctor.table import checks_with_severity, format_summary, render_table
    from workflows.install import setup

    print_message("Checking the installation, which may take a minute to start")
    findings = setup.check_installation(client, plan.site, plan.unconnected_clusters)
    problems = setup.select_rows_to_show(findings, plan.notes)
    if problems:
        table = colour_lines(render_table(problems, readable_width()))
        print_output(None, OutputFormat.TABLE, table=table, name="")
    print_message(format_summary(findings))

    if failed_checks := checks_with_severity(findings, Severity.BAD):
        cause = f"the manifests are applied, but these checks failed: {', '.join(failed_checks)}"
        raise CommandError(Exit.REFUSED, f"{cause}. Next: the commands above, then repeat this one")


@handle_command_errors
def uninstall(  # noqa: PLR0913 - a parameter is a flag
    kubeconfig: KubeconfigOption = None,
    context: ContextOption = None,
    site: Annotated[Path, typer.Option(metavar="FILE", help="Config file of the installation.")] = DEFAULT_SITE_FILE,
    workload_kubeconfig: WorkloadKubeconfigOption = None,
    workload_context: WorkloadContextOption = None,
    connects: ConnectOption = True,
    yes: YesOption = False,
) -> None:
    """Remove the gate and all else that `install` put into the clusters, with the records of past runs.

    Refuses while a run is active, or the gate holds a change. Shows the deletions first, and asks. Your files stay.
    """
    from workflows.connect.connection import resolve_workload_access
    from workflows.exporter.overlay import BUNDLE_FOLDER, OVERLAY_ROOT
    from workflows.init.text import SCHEMA_FILE
    from workflows.install import access, objects, removal, steps

    if not connects:
        workload_flags = {"workload_kubeconfig": workload_kubeconfig, "workload_context": workload_context}
        print_warnings(unused_flag_warnings("with --no-connect", **workload_flags))

    config = load_site(site)
    route_kubeconfig, route_context = resolve_workload_access(kubeconfig, workload_kubeconfig, workload_context)
    route = access.WorkloadRoute(route_kubeconfig, route_context)
    with connect_management_cluster(kubeconfig, context) as client:
        removal_steps = removal.plan_uninstall(client, config, route if connects else None)
        steps.confirm_and_run(removal_steps, notes=(), yes=yes)

    print_message("Uninstalled. Next: remove these from git, except for files that you have added to them:")
    for name in (site.name, SCHEMA_FILE, BUNDLE_FOLDER, *objects.INSTALLED_FOLDERS):
        if (site.parent / name).exists():
            print_message(f"  {site.parent / name}")
    print_message(f"  {site.parent / OVERLAY_ROOT / 'argo-cd'}, unless Argo CD uses its health checks")
