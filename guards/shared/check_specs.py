"""The health checks of `rollout.yaml`, and their encoding as a workflow parameter for the steps."""

import json
import re
from collections.abc import Iterable
from dataclasses import asdict, dataclass
from typing import Any, get_origin, get_type_hints

SECRETS_FOLDER = "/var/run/capi-rollout/checks"
"""The folder in which the Secrets of health checks are mounted: one subfolder per Secret, one file per key."""
_TENANT_ID = r"[A-Za-z0-9!_.*'()-]{1,150}"
TENANT_PATTERN = rf"^{_TENANT_ID}(\|{_TENANT_ID})*$"
"""Mimir's tenant IDs, joined with `|` for a federated query. The value is sent as a header."""
LINSTOR_SERVICE = "linstor-controller:3370"
"""The Service and port of LINSTOR's REST API, as the path of the service proxy and RBAC name them."""


@dataclass(frozen=True, slots=True)
class ObjectCheck:
    """A CEL expression that every selected Kubernetes object must satisfy."""

    api_version: str
    kind: str
    resource: str
    expression: str
    namespace: str = ""
    """The objects' namespace.

    If empty: all namespaces of a workload cluster, or the Cluster's namespace in the management cluster.
    """
    name: str = ""
    selector: str = ""
    secret: str = ""  # has the workload cluster's kubeconfig; empty to read the management cluster
    allow_empty: bool = False
    """Whether the check passes if no objects match it.

    The check still never passes if the namespace, the kind or an object selected by name does not exist.
    """

    def __post_init__(self) -> None:
        if self.kind == "Secret" or self.resource == "secrets":
            raise ValueError("a check never reads Secrets")


@dataclass(frozen=True, slots=True)
class PrometheusCheck:
    """A Prometheus instant query whose samples must all be 1."""

    url: str
    query: str
    secret: str = ""
    """The name of a Secret with the credentials for Prometheus. Empty if none is used.

    The Secret can hold either `token`, or `username` and `password`. It can also hold `ca.crt`. All keys are optional.
    """
    tenant: str = ""  # the value of the header X-Scope-OrgID, which is not sent if this is empty

    def __post_init__(self) -> None:
        if self.tenant and not re.fullmatch(TENANT_PATTERN, self.tenant):
            raise ValueError(f"tenant {self.tenant!r} is not a tenant ID")


@dataclass(frozen=True, slots=True)
class LinstorCheck:
    """The built-in check that counts the replicas of every LINSTOR volume.

    A `linstor` entry under `storage` adds this check. Users cannot list it under `checks`.
    """

    linstor_namespace: str
    secret: str  # has the workload cluster's kubeconfig
    may_be_missing: tuple[str, ...] = ()
    """The volumes of which LINSTOR need not report any replica with a disk, as patterns of names."""


MISSING_VOLUME_PREFIX = "storage-setup/linstor/missing/"
"""The prefix of the entries in `preconditions.waive` that set `LinstorCheck.may_be_missing`.

A wider waiver, such as `storage-setup`, does not set that field. A user who accepts the loss of volumes with a single
replica still relies on the check to pause the rollout after each loss.
"""


@dataclass(frozen=True, slots=True)
class Check:
    """One health check: what it reads, for which pools, and how long it must pass."""

    name: str
    stable_seconds: int  # how long the check must pass without interruption (`stableFor`)
    source: ObjectCheck | PrometheusCheck | LinstorCheck
    pool: str = ""  # `control-plane` or `workers/NAME`; empty if the check applies to all pools
    skip_for_repair: bool = False  # a broken machine may be replaced although this check fails

    @property
    def key(self) -> str:
        """The check's key in the run state. Leases store it, so the format must not change."""
        return f"{self.name} of {self.pool}" if self.pool else self.name

    def __str__(self) -> str:
        return self.key


def admin_secret_name(cluster: str) -> str:
    """Return the name of the Secret in which Cluster API keeps a Cluster's admin kubeconfig."""
    return f"{cluster}-kubeconfig"


def encode_checks(checks: Iterable[Check]) -> str:
    """Serialize the health checks as JSON.

    Optional fields are omitted at their defaults, so that a new field does not change manifests that were already
    generated.
    """
    rows = [asdict(check, dict_factory=_encode_fields) for check in checks]
    return escape_substitutions(json.dumps(rows)) if rows else ""


def escape_substitutions(json_text: str) -> str:
    """Escape `{{` and `$` in the strings of a JSON document, because Argo, kubelet and Flux would substitute them."""

    def to_json_escape(match: re.Match[str]) -> str:
        return f"\\u{ord(match[0]):04x}"

    return re.sub(r"\{(?=\{)|\$", to_json_escape, json_text)


def _encode_fields(pairs: list[tuple[str, object]]) -> dict[str, object]:
    """Join a tuple with commas, and drop what is "" or False. A zero, as in `stable_seconds`, is a real value."""
    fields = {name: ",".join(value) if isinstance(value, tuple) else value for name, value in pairs}
    return {name: value for name, value in fields.items() if value != "" and value is not False}


def decode_checks(text: str) -> tuple[Check, ...]:
    """Parse the JSON that `encode_checks` produces. Raise ValueError if it is invalid."""
    try:
        rows = json.loads(text or "[]")
        return tuple(_decode_check(**row) for row in rows)
    except (TypeError, ValueError) as error:
        raise ValueError(f"not the checks that this release exports ({error})") from error


def _decode_source(fields: dict[str, Any]) -> ObjectCheck | PrometheusCheck | LinstorCheck:
    """Build a check's source. The JSON has no type field, so the class is recognized by its other fields."""
    if "query" in fields:
        return PrometheusCheck(**fields)
    if "linstor_namespace" in fields:
        patterns = fields.get("may_be_missing", "")
        if isinstance(patterns, str):  # `_decode_check` rejects any other type
            patterns = tuple(patterns.split(",")) if patterns else ()
        return LinstorCheck(**{**fields, "may_be_missing": patterns})
    return ObjectCheck(**fields)


def _decode_check(source: dict[str, Any], **other_fields: Any) -> Check:
    """Build a check from its JSON fields. Raise TypeError if a field is unknown or has the wrong type."""
    check = Check(source=_decode_source(source), **other_fields)
    for part in (check, check.source):
        for name, expected_type in get_type_hints(type(part)).items():
            if not isinstance(getattr(part, name), tuple if get_origin(expected_type) is tuple else expected_type):
                raise TypeError(f"{name} of check {check.name} has the wrong type")
    return check
