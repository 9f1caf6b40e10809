"""The `connect` command."""

from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Annotated, Any

import typer

from guards.exits import Exit
from workflows.terminal.confirm import confirm
from workflows.terminal.console import (
    OutputFormat,
    OutputOption,
    handle_command_errors,
    print_message,
    print_output,
    print_warnings,
)
from workflows.terminal.options import (
    DEFAULT_SITE_FILE,
    ContextOption,
    KubeconfigOption,
    NamespaceOption,
    ServerOption,
    SiteOption,
    WorkloadContextOption,
    WorkloadKubeconfigOption,
    YesOption,
    connect_management_cluster,
    load_site,
)
from workflows.terminal.problem import CommandError
from workflows.terminal.target import build_target, unused_flag_warnings
from workflows.yamls.header import was_exported_by_a_program

if TYPE_CHECKING:
    from workflows.connect.connection import ConnectRequest

EXAMPLES = """\b
examples:
  capi-rollout connect
  capi-rollout connect --cluster lab --workload-context admin@lab
  capi-rollout connect --print > access.yaml   for GitOps; once it is applied:
  capi-rollout connect --store-only
  capi-rollout connect --undo"""


@handle_command_errors
def connect(  # noqa: PLR0913 - a parameter is a flag
    kubeconfig: KubeconfigOption = None,
    context: ContextOption = None,
    namespace: NamespaceOption = None,
    site: SiteOption = None,
    cluster: Annotated[
        str | None,
        typer.Option(metavar="[NAMESPACE/]NAME", help="The Cluster. [default: the only cluster in the config file]"),
    ] = None,
    cluster_namespace: Annotated[
        str | None, typer.Option(metavar="NAME", help="Namespace of the Cluster. [default: from the config file]")
    ] = None,
    workload_kubeconfig: WorkloadKubeconfigOption = None,
    workload_context: WorkloadContextOption = None,
    server: ServerOption = None,
    print_only: Annotated[
        bool, typer.Option("--print", help="Print the workload cluster's objects; contact no cluster.")
    ] = False,
    store_only: Annotated[
        bool, typer.Option("--store-only", help="Change only the stored kubeconfigs, not the workload cluster.")
    ] = False,
    undo: Annotated[
        bool, typer.Option("--undo", help="Remove the accounts, their kubeconfigs and the node test.")
    ] = False,
    yes: YesOption = False,
    output: OutputOption = OutputFormat.TABLE,
) -> None:
    """Create the workload cluster's ServiceAccounts with the least rights that rollout.yaml needs, and store their
    kubeconfigs for the runs. With preconditions.nodeTest, also deploy the node test.

    Repeat it when you change checks, storage, preconditions or hooks: it also removes what is no longer needed. Asks
    before it deploys the node test, grants a right that amounts to admin, or replaces a kubeconfig that it did
    not write.
    """
    from workflows.connect.connection import ConnectRequest, resolve_workload_access

    if print_only and (undo or store_only):
        raise CommandError(Exit.USAGE, "--print changes nothing. Next: pass it without --undo and --store-only")

    config_path = site or DEFAULT_SITE_FILE
    config = load_site(config_path)
    parameters = {}
    if cluster:
        parameters["clusterName"] = cluster
    if cluster_namespace:
        parameters["clusterNamespace"] = cluster_namespace
    target = build_target(config, namespace, parameters)

    request = ConnectRequest.for_target(config, target, undo=undo)
    # A Python program can export hooks that the config file lacks, and they may need accounts too.
    request = replace(request, may_lack_hooks=was_exported_by_a_program(config_path.parent))

    if print_only:
        warnings = unused_flag_warnings(
            "with --print", workload_kubeconfig=workload_kubeconfig, workload_context=workload_context, server=server
        )
        print_warnings(warnings)
        _print_manifests(request, output)
        return

    access = resolve_workload_access(kubeconfig, workload_kubeconfig, workload_context)
    with connect_management_cluster(kubeconfig, context) as client:
        confirm_warnings = partial(_confirm_warnings, yes=yes)
        result = request.run(
            client, access, server, store_only=store_only, confirm=confirm_warnings, report=print_message
        )

    names = "\n".join(account.name for account in request.accounts)
    print_output(result, output, table="\n".join(_table_lines(result)), name=names)


def _confirm_warnings(warnings: list[str], *, yes: bool) -> None:
    print_warnings(warnings)
    confirm(yes=yes)


def _print_manifests(request: ConnectRequest, output: OutputFormat) -> None:
    from workflows.connect import objects
    from workflows.yamls import plain as yamls

    print_warnings(objects.admin_warnings(request.accounts, live={}))

    manifests = objects.build_objects(request.accounts, request.node_test_image)
    names = "\n".join(str(objects.object_ref(manifest)) for manifest in manifests)
    document = {"apiVersion": "v1", "kind": "List", "items": manifests}
    yaml_text = yamls.dump_all(manifests).rstrip("\n")
    print_output(document, output, table=yaml_text, name=names, verbatim=True)
    print_message(
        "Next: apply this to the workload cluster, then run the same command with --store-only instead of --print"
    )


def _table_lines(result: dict[str, Any]) -> list[str]:
    """List each account with its rights, and then the state of the cluster."""
    lines = []
    for account in result["accounts"]:
        lines.append(account["name"])
        lines += [f"  {right}" for right in account["rights"]]

    state = f"connected at {result['server']}" if result["connected"] else "not connected"
    if not result["changes"]:
        state += "; nothing was changed"
    return [*lines, f"{result['cluster']} is {state}"]
