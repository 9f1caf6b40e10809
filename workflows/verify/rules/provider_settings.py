"""Tell a provider's settings from its credentials. The Cluster API Operator takes both from one Secret."""

import re

_VARIABLE_NAME = re.compile(r"[A-Z][A-Z0-9]*(_[A-Z0-9]+)+")
_KNOWN_SETTING_NAME = re.compile(
    r"(SIDERO|CAPI|CAPM3|CABPT|CACPPT|IRONIC|TINKERBELL)_(\w+_)?"
    r"(ADDRESS|ENDPOINT|INTERVAL|IP|METHOD|POLICY|PORT|STRATEGY|TIMEOUT|URL)"
)
_PLAIN_VALUE = re.compile(r"[\w.:/\[\]-]+")
"""A word, a number or an address. A URL with a user or a query may hold a credential."""


def is_provider_setting(key: str, value: str) -> bool:
    """Return whether a variable is known not to be a secret.

    That is so for any switch, such as `CLUSTER_TOPOLOGY=true`, and for an address or a mode of a known provider, such
    as `IRONIC_IP=192.0.2.1`.
    """
    value = value.strip().strip("'\"")
    if value.lower() in ("true", "false"):
        return bool(_VARIABLE_NAME.fullmatch(key))
    return bool(_KNOWN_SETTING_NAME.fullmatch(key) and _PLAIN_VALUE.fullmatch(value))
