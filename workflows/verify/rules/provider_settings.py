"""Tell a provider's settings from its credentials. The Cluster API Operator takes both from one Secret.

The last word of a variable's name says what it holds, and the value must have that form.
"""

import re

_VARIABLE_NAME = re.compile(r"[A-Z][A-Z0-9]*(_[A-Z0-9]+)+")
_CREDENTIAL_NAME = re.compile(r"PASS|PWD|TOKEN|SECRET|KEY|CRED|HOOK|(\b|_)PIN_")
_PROVIDER_PREFIX = re.compile(
    r"(CAPI|CAPM3|CABPT|CACPPT|CONTROL_PLANE|SIDERO|IRONIC|METAL3|TINKERBELL|MAAS|PACKET|HCLOUD|HETZNER"
    r"|VSPHERE|PROXMOX|NUTANIX|HARVESTER|KUBEVIRT|OPENSTACK|CLOUDSTACK|AWS|AZURE|GCP)_"
)

_IP_ADDRESS = r"(\d{1,3}(\.\d{1,3}){3}|([0-9a-fA-F]{0,4}:){2,7}[0-9a-fA-F]{0,4})"
_HOST = rf"({_IP_ADDRESS}|\[{_IP_ADDRESS}\]|[a-z0-9.-]+)"
_PORT = r"\d{1,5}"
_API_ROOT = r"(/(v\d|api\d?|json|sdk|MAAS))*/?"
"""A path such as `/v1/` or `/api2/json`. Any other path may hold a credential, as may a user or a query."""
_ADDRESS_WORDS = ("ADDRESS", "ENDPOINT", "HOST", "IP", "SERVER", "URL")

_GENERAL_FORMS: dict[tuple[str, ...], str] = {
    _ADDRESS_WORDS: rf"(https?://)?{_IP_ADDRESS}(:{_PORT})?{_API_ROOT}",
    ("PORT",): _PORT,
    ("INTERVAL", "TIMEOUT"): r"\d{1,5}|(\d{1,5}(ms|s|m|h))+",
    ("POLICY", "STRATEGY"): r"Recreate|RollingUpdate|OnDelete|Always|IfNotPresent|Never|ClusterFirst(WithHostNet)?",
}
_PROVIDER_FORMS: dict[tuple[str, ...], str] = {
    _ADDRESS_WORDS: rf"(https?://)?{_HOST}?(:{_PORT})?{_API_ROOT}",
    ("METHOD", "MODE", "POLICY", "STRATEGY"): r"[\w-]+",
    ("DATACENTER", "DATASTORE", "FOLDER", "INTERFACE", "NETWORK", "POOL", "REGION", "ZONE"): r"[\w ./*-]+",
}
"""Free text passes only for a known provider. Elsewhere even a host name can be the secret, as in some webhook URLs."""


def is_provider_setting(key: str, value: str) -> bool:
    """Return whether a variable is known not to be a secret, like `CLUSTER_TOPOLOGY=true` or `IRONIC_IP=192.0.2.1`."""
    if not _VARIABLE_NAME.fullmatch(key):
        return False
    value = value.strip().strip("'\"")
    if value.lower() in ("true", "false"):
        return True
    if _CREDENTIAL_NAME.search(key):
        return False

    forms = list(_GENERAL_FORMS.items())
    if _PROVIDER_PREFIX.match(key):
        forms += _PROVIDER_FORMS.items()
    last_word = key.rpartition("_")[2]
    return any(last_word in words and re.fullmatch(pattern, value) for words, pattern in forms)
