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
from guards.shared.workload_access import KUBECONFIGS_SECRET, connected_marker_key
from workflows.connect.objects import CONNECT_MANAGER, MANAGED_BY, WriteRequest, is_managed_by_connect, with_labels
from workflows.manifests.metadata import build_manifest, build_metadata
from workflows.yamls import plain as yamls

STORE_LABEL = f"{KEY_PREFIX}kubeconfigs"  # on each Secret that `connect` has stored a kubeconfig in
_MARK_WITHOUT_SERVER = "true"
_FIRST_LINE = b"# Written by capi-rollout connect.\n"


@dataclass(frozen=True, slots=True)
class Credential:
    """The token of a ServiceAccount, and the CA with which to verify its cluster."""

    account_name: str
    ca_data: str  # the cluster's CA certificates, as base64 of PEM
    token: str = field(repr=False)

    def to_kubeconfig(self, cluster: str, server: str) -> bytes:
        document = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": cluster, "cluster": {"server": server, "certificate-authority-data": self.ca_data}}],
            "users": [{"name": self.account_name, "user": {"token": self.token}}],
            "contexts": [{"name": cluster, "context": {"cluster": cluster, "user": self.account_name}}],
            "current-context": cluster,
        }
        return _FIRST_LINE + yamls.dump(document).encode()


@dataclass(frozen=True, slots=True)
class KubeconfigStore:
    """One Cluster's view of the Secrets in `argo.namespace` that hold the kubeconfigs."""

    runs_namespace: str  # of the Secrets
    cluster_namespace: str
    cluster_name: str
    secrets: Mapping[str, Object] = field(repr=False)

    @property
    def data_key(self) -> str:
        """The Cluster's key in each Secret, NAMESPACE.CLUSTER. The Secret of the talosconfigs uses the same keys."""
        return talosconfig_key(self.cluster_namespace, self.cluster_name)

    @property
    def _mark_key(self) -> str:
        return connected_marker_key(self.cluster_namespace, self.cluster_name)

    def kubeconfig(self, secret_name: str) -> bytes:
        """Return the Cluster's kubeconfig in this Secret. It is empty if there is none."""
        return self._decode_value(secret_name, self.data_key)

    def stored_server_url(self) -> str:
        """Return the API server URL that the operator last passed with --server, or "" if they never did."""
        mark = self._decode_value(KUBECONFIGS_SECRET, self._mark_key)
        if not mark.startswith(b"https://"):
            return ""
        return mark.decode(errors="replace")

    def warnings(self, secret_names: Iterable[str]) -> Iterator[str]:
        """Yield what the operator must agree to before kubeconfigs are stored in these Secrets."""
        for name in secret_names:
            if self._has_our_kubeconfig(name):
                continue
            subject = f"Secret {self.runs_namespace}/{name}"
            if self.kubeconfig(name):
                yield f"key {self.data_key} of {subject} was not written by connect, and will be replaced"
            for owner in get_list(self.secrets.get(name, {}), "metadata", "ownerReferences"):
                yield f"{subject} belongs to {owner['kind']} {owner['name']}, which may undo the change"

    def plan_writes(self, kubeconfigs: Mapping[str, bytes], server: str = "") -> Iterator[WriteRequest]:
        """Yield the writes that store `kubeconfigs` (by Secret name), and remove the others that `connect` wrote.

        The mark that the Cluster is connected is written together with the read-only kubeconfig. It remembers `server`,
        the address that the operator chose.
        """
        secret_names = dict.fromkeys([*kubeconfigs, *self.secrets])
        for name in secret_names:
            data = self._data_without_our_keys(name)
            if name in kubeconfigs:
                data[self.data_key] = _encode(kubeconfigs[name])
                if name == KUBECONFIGS_SECRET:
                    mark = server or _MARK_WITHOUT_SERVER
                    data[self._mark_key] = _encode(mark.encode())
            if data != self._data(name):
                yield self._plan_secret_write(name, data)

    def _plan_secret_write(self, name: str, data: Object) -> WriteRequest:
        """Return the write that gives a Secret this data. A Secret that `connect` created is deleted once empty."""
        secret = self.secrets.get(name)
        if secret is None:
            manifest = build_manifest("v1", "Secret", build_metadata(name, self.runs_namespace), data=data)
            return WriteRequest("create", with_labels(manifest, {STORE_LABEL: "true", MANAGED_BY: CONNECT_MANAGER}))
        if not data and is_managed_by_connect(secret):
            return WriteRequest("delete", secret)
        return WriteRequest("update", with_labels(secret | {"data": data}, {STORE_LABEL: "true"}))

    def _data(self, secret_name: str) -> Object:
        return get_dict(self.secrets.get(secret_name, {}), "data")

    def _decode_value(self, secret_name: str, key: str) -> bytes:
        return base64.b64decode(self._data(secret_name).get(key) or "")

    def _data_without_our_keys(self, secret_name: str) -> Object:
        """Return a copy of the Secret's data without what `connect` wrote for this Cluster."""
        data = dict(self._data(secret_name))
        data.pop(self._mark_key, None)
        if self._has_our_kubeconfig(secret_name):
            del data[self.data_key]
        return data

    def _has_our_kubeconfig(self, secret_name: str) -> bool:
        return self.kubeconfig(secret_name).startswith(_FIRST_LINE)


def _encode(value: bytes) -> str:
    return base64.b64encode(value).decode()
