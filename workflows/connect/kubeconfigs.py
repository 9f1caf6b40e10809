"""The accounts' kubeconfigs, and the writes that store them in the Secrets that all clusters share. No I/O.

Each account has one Secret in the management cluster, with one key for each Cluster. Users may store kubeconfigs there
too, so `connect` recognizes its own by a comment in the first line. The read-only account's Secret has a second key for
each Cluster, the mark, which tells runs that the Cluster is connected.
"""

import base64
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass, field

from guards.kube.fields import get_dict, get_list
from guards.kube.ports import Object
from guards.shared.naming import KEY_PREFIX, talosconfig_key
from guards.shared.workload_access import KUBECONFIGS_SECRET, connected_key
from workflows.connect.objects import CONNECT_MANAGER, MANAGED_BY, Write, is_managed_by_connect, with_labels
from workflows.manifests.metadata import build_manifest, build_metadata
from workflows.yamls import plain as yamls

STORE_LABEL = f"{KEY_PREFIX}kubeconfigs"
"""The label of each Secret that `connect` has stored a kubeconfig in."""
_FIRST_LINE = b"# Written by capi-rollout connect.\n"


@dataclass(frozen=True, slots=True)
class Credential:
    """The token of a ServiceAccount, and the CA with which to verify its cluster."""

    account: str
    authority: str
    """The cluster's CA certificates, as base64 of PEM."""
    token: str = field(repr=False)

    def to_kubeconfig(self, cluster: str, server: str) -> bytes:
        document = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [
                {"name": cluster, "cluster": {"server": server, "certificate-authority-data": self.authority}}
            ],
            "users": [{"name": self.account, "user": {"token": self.token}}],
            "contexts": [{"name": cluster, "context": {"cluster": cluster, "user": self.account}}],
            "current-context": cluster,
        }
        return _FIRST_LINE + yamls.dump(document).encode()


@dataclass(frozen=True, slots=True)
class KubeconfigStore:
    """One Cluster's view of the Secrets in `argo.namespace` that hold the kubeconfigs."""

    runs_namespace: str
    """The namespace of the Secrets."""
    cluster_namespace: str
    """The namespace of the Cluster."""
    cluster: str
    secrets: Mapping[str, Object] = field(repr=False)

    @property
    def key(self) -> str:
        """The Cluster's key in each Secret, NAMESPACE.CLUSTER. The Secret of the talosconfigs uses the same keys."""
        return talosconfig_key(self.cluster_namespace, self.cluster)

    def kubeconfig(self, secret: str) -> bytes:
        return base64.b64decode(self._data(secret).get(self.key) or "")

    def stored_server(self) -> str:
        """Return the API server URL that the operator last passed with --server, or "" if they never did."""
        mark_key = connected_key(self.cluster_namespace, self.cluster)
        mark = base64.b64decode(self._data(KUBECONFIGS_SECRET).get(mark_key) or "")
        return mark.decode(errors="replace") if mark.startswith(b"https://") else ""

    def warnings(self, secret_names: Iterable[str]) -> Iterator[str]:
        """Yield what the operator must agree to before kubeconfigs are stored in these Secrets."""
        for name in secret_names:
            if self._has_our_kubeconfig(name):
                continue
            subject = f"Secret {self.runs_namespace}/{name}"
            if self.kubeconfig(name):
                yield f"key {self.key} of {subject} was not written by connect, and will be replaced"
            for owner in get_list(self.secrets.get(name, {}), "metadata", "ownerReferences"):
                yield f"{subject} belongs to {owner['kind']} {owner['name']}, which may undo the change"

    def plan_writes(self, kubeconfigs: Mapping[str, bytes], server: str = "") -> Iterator[Write]:
        """Yield the writes that store `kubeconfigs` (by Secret name), and remove the others that `connect` wrote.

        The mark that the Cluster is connected is written together with the read-only kubeconfig. It remembers `server`,
        the address that the operator chose.
        """
        mark_key = connected_key(self.cluster_namespace, self.cluster)
        for name in dict.fromkeys((*kubeconfigs, *self.secrets)):
            dropped = (mark_key, self.key) if self._has_our_kubeconfig(name) else (mark_key,)
            data = {key: value for key, value in self._data(name).items() if key not in dropped}
            if name in kubeconfigs:
                data[self.key] = _encode(kubeconfigs[name])
                if name == KUBECONFIGS_SECRET:
                    data[mark_key] = _encode((server or "true").encode())
            if data != self._data(name):
                yield self._plan_secret_write(name, data)

    def _plan_secret_write(self, name: str, data: Object) -> Write:
        """Return the write that gives a Secret this data. A Secret that `connect` created is deleted once empty."""
        secret = self.secrets.get(name)
        if secret is None:
            new = build_manifest("v1", "Secret", build_metadata(name, self.runs_namespace), data=data)
            return Write("create", with_labels(new, {STORE_LABEL: "true", MANAGED_BY: CONNECT_MANAGER}))
        if not data and is_managed_by_connect(secret):
            return Write("delete", secret)
        return Write("update", with_labels(secret | {"data": data}, {STORE_LABEL: "true"}))

    def _data(self, secret: str) -> Object:
        return get_dict(self.secrets.get(secret, {}), "data")

    def _has_our_kubeconfig(self, secret: str) -> bool:
        return self.kubeconfig(secret).startswith(_FIRST_LINE)


def _encode(value: bytes) -> str:
    return base64.b64encode(value).decode()
