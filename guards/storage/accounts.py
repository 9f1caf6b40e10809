"""The storage step's clients for the workload cluster, from the kubeconfigs that `connect` stores.

`capi-rollout connect` creates a read-only account, and a separate one for each storage system that a step must change.
Each account has a Secret, with one kubeconfig for each cluster.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from itertools import product
from pathlib import Path

from guards.checks.credentials import SecretReader
from guards.checks.kubeconfig import endpoint_from_kubeconfig
from guards.checks.outcome import UnusableCredential
from guards.kube.api.client import Client
from guards.kube.api.endpoint import Connection
from guards.shared.cli_hints import cli_hint
from guards.shared.naming import talosconfig_key
from guards.shared.workload_access import AccessRule
from guards.storage.steps import Refused


@dataclass(frozen=True, slots=True)
class WorkloadClientFactory:
    """Opens clients for one workload cluster, and verifies their permissions."""

    hook_inputs: Mapping[str, str]
    """The values that the run passes to a hook. `cluster` and `namespace` select the kubeconfig."""
    secret_reader: SecretReader
    certificate_dir: Path
    """Where the certificates are written."""
    sleep: Callable[[float], None]

    def open_client(self, secret: str) -> Client:
        """Return a client for this cluster's kubeconfig in a Secret. Raises Refused if it is missing or invalid."""
        source = self._describe_source(secret)
        folder = self.certificate_dir / secret
        folder.mkdir(exist_ok=True)

        try:
            kubeconfig = self.secret_reader(secret, self._kubeconfig_key)
            if not kubeconfig:
                raise UnusableCredential(f"{source} is missing")
            endpoint = endpoint_from_kubeconfig(kubeconfig, source, folder)
        except UnusableCredential as error:
            raise self.make_refusal(str(error)) from error

        # The connection needs no default namespace, because every request of a storage step names its own.
        return Client(Connection(self._kubeconfig_key, "", lambda: endpoint), sleep=self.sleep)

    def require_permissions(self, client: Client, secret: str, access_rules: Iterable[AccessRule]) -> None:
        """Raise Refused unless the client's account has all of these permissions, apart from advisory ones."""
        for rule in access_rules:
            if rule.advisory:
                continue
            names = rule.names or ("",)  # the empty name asks about every object
            for resource, verb, name in product(rule.resources, rule.verbs, names):
                if not client.allowed(verb, rule.group, resource, rule.namespace, name):
                    location = rule.namespace or "the cluster"
                    raise self.make_refusal(f"{self._describe_source(secret)} may not {verb} {resource} in {location}")

    def make_refusal(self, cause: str) -> Refused:
        """Return an error that ends the step without retries, and tells the user to connect the cluster again."""
        connect = cli_hint("connect", self.hook_inputs["cluster"], self.hook_inputs["namespace"])
        return Refused(cause, final=True, command=connect)

    @property
    def _kubeconfig_key(self) -> str:
        """The cluster's key in a Secret. Kubeconfigs are stored under the same key as talosconfigs."""
        return talosconfig_key(self.hook_inputs["namespace"], self.hook_inputs["cluster"])

    def _describe_source(self, secret: str) -> str:
        return f"key {self._kubeconfig_key} of Secret {secret}"
