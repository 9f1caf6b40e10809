"""Carry out a request to connect or disconnect a workload cluster. Shared by the CLI and the Python API."""

import re
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from typing import Any

from guards.exits import Exit
from guards.kube.api.client import Client
from workflows.connect.accounts import Account, describe_grant, required_accounts
from workflows.connect.connection import Connector
from workflows.connect.volumes import detect, list_pool_keys, volume_policy
from workflows.connect.workload import WorkloadCluster
from workflows.site import Cluster, Site
from workflows.terminal.problem import CommandError
from workflows.terminal.target import Target

KubeconfigAndContext = tuple[str | None, str | None]
"""The path of a kubeconfig and the name of a context. Each is None unless the operator gave it."""
_HTTPS_URL = re.compile(r"https://[-\w.:\[\]]+(/[-\w./]*)?", re.ASCII)


def require_url(server: str | None) -> None:
    if server is not None and not _HTTPS_URL.fullmatch(server):
        raise CommandError(Exit.USAGE, "--server is not a URL like https://api.example.org:6443. Next: correct it")


def resolve_workload_access(
    management: str | None, kubeconfig: str | None, context: str | None
) -> KubeconfigAndContext:
    """Return the workload cluster's kubeconfig and context.

    A context that is given without a kubeconfig is looked up in `management`, the management cluster's kubeconfig.
    """
    if context and not kubeconfig:
        return management, context
    return kubeconfig, context


@dataclass(frozen=True, slots=True)
class ConnectRequest:
    """Which cluster to connect or disconnect."""

    site: Site
    runs_namespace: str
    """The namespace of the runs."""
    cluster_namespace: str
    """The namespace of the Cluster."""
    cluster_name: str
    cluster_config: Cluster | None
    """The Cluster's part of the config file. None to undo, which also works once that part is gone."""
    may_lack_hooks: bool = False
    """Whether a Python program has exported the manifests, and may have added hooks that `site` lacks."""

    @classmethod
    def for_target(cls, site: Site, target: Target, *, undo: bool) -> "ConnectRequest":
        """Return the request for the target cluster. Only with `undo` may the config file lack that cluster."""
        namespace = target.parameters.cluster_namespace
        name = target.parameters.cluster_name
        if undo:
            return cls(site, target.namespace, namespace, name, cluster_config=None)

        for cluster in site.clusters:
            if cluster.namespace == namespace and cluster.name == name:
                return cls(site, target.namespace, namespace, name, cluster_config=cluster)

        cause = target.unlisted_cluster_warning or f"{namespace}/{name} is not in the config file"
        cause = cause.rstrip("?")  # the warning may end with "did you mean ...?"
        raise CommandError(Exit.USAGE, f"{cause}. Next: add it to `clusters`, or name another cluster")

    @property
    def _is_undo(self) -> bool:
        return self.cluster_config is None

    @property
    def accounts(self) -> tuple[Account, ...]:
        return required_accounts(self.site, self.cluster_config) if self.cluster_config else ()

    def storage_notes(self, workload: Client) -> list[str]:
        """Return the notes on storage in the workload cluster that the config file does not cover."""
        if self.cluster_config is None or not self.site.enforces(self.cluster_config):
            return []
        detected = detect(workload, volume_policy(self.site, self.cluster_config), list_pool_keys(self.cluster_config))
        return list(detected.notes(held=self.site.preconditions.local_volumes))

    def run(  # noqa: PLR0913 - the flags of the command
        self,
        management: Client,
        access: KubeconfigAndContext,
        server: str | None,
        *,
        store_only: bool,
        confirm: Callable[[list[str]], None],
        report: Callable[[str], None],
    ) -> dict[str, Any]:
        """Connect or disconnect the cluster, and return the document of `-o json`.

        `access` is the operator's kubeconfig and context for the workload cluster, and `server` is the address to store
        for runs. With `store_only`, the workload cluster is not changed. `confirm` receives the warnings, and raises
        unless the operator accepts them. `report` receives each line of progress.
        """
        require_url(server)
        workload = WorkloadCluster(management, self.cluster_namespace, self.cluster_name)
        connector = Connector(
            workload, self.runs_namespace, confirm=confirm, report_progress=report, may_lack_hooks=self.may_lack_hooks
        )

        if self._is_undo:
            self._undo(connector, access, store_only=store_only)
            return self._build_document(connector, server="", notes=[])

        kubeconfig, context = access
        with workload.open_client(kubeconfig, context) as client:
            stored_server = connector.connect(client, self.accounts, server, store_only=store_only)
            notes = self.storage_notes(client)
        for note in notes:
            report(f"{workload}: {note}")
        return self._build_document(connector, stored_server, notes)

    def _build_document(self, connector: Connector, server: str | None, notes: list[str]) -> dict[str, Any]:
        accounts = [_describe_account(account) for account in self.accounts]
        return {
            "cluster": str(connector.workload_cluster),
            "connected": bool(accounts),
            "server": server if accounts else "",
            "accounts": accounts,
            "changes": connector.change_messages,
            "notes": notes,
        }

    @staticmethod
    def _undo(connector: Connector, access: KubeconfigAndContext, *, store_only: bool) -> None:
        if store_only:
            connector.undo(client=None)
            return
        # The hint about --store-only fits a cluster that cannot be reached, but not a deletion that fails.
        with ExitStack() as stack:
            try:
                client = stack.enter_context(connector.workload_cluster.open_client(*access))
            except CommandError as error:
                raise CommandError(error.exit, f"{error}. If the cluster is gone, add --store-only") from error
            connector.undo(client)


def _describe_account(account: Account) -> dict[str, Any]:
    rights = [describe_grant(grant) for grant in account.grants]
    return {"name": account.name, "secret": account.kubeconfig_secret_name, "rights": rights}
