"""Talos credentials for a test cluster, issued from its secrets bundle as `talosctl config new` does."""

import base64
from collections.abc import Iterable
from datetime import timedelta

import yaml

from tests.support.talos import pki
from tests.system.cluster.support.management import Management

DAY = timedelta(days=1)


def authority(management: Management, cluster: str, namespace: str = "default") -> pki.Authority:
    """Return the Talos CA ("os") of a test cluster, from the bundle in Secret `<cluster>-talos`."""
    data = management.get("secret", f"{cluster}-talos", namespace)["data"]
    own = yaml.safe_load(base64.b64decode(data["bundle"]))["certs"]["os"]
    return pki.Authority(pki.Pair(base64.b64decode(own["crt"]), base64.b64decode(own["key"])))


def talosconfig(
    management: Management,
    cluster: str,
    roles: Iterable[str] = ("os:operator",),
    lifetime: timedelta = DAY,
    namespace: str = "default",
) -> str:
    """Return a talosconfig with these roles, valid for `lifetime` from now, or expired if `lifetime` is negative."""
    lab = authority(management, cluster, namespace)
    now = pki.now()
    return pki.talosconfig(lab, client=lab.client(roles, min(now, now + lifetime) - DAY, now + lifetime))
