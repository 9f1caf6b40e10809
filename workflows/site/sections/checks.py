"""The `checks` of the config file."""

from collections.abc import Callable
from contextlib import suppress
from datetime import timedelta
from typing import Annotated
from urllib.parse import urlsplit

from pydantic import AfterValidator, Field, ValidationInfo, model_validator

from guards.checks.expression import CelMissing, find_compile_error
from guards.kube.access import pluralize_kind
from guards.shared.check_specs import TENANT_PATTERN, Check, ObjectCheck, PrometheusCheck
from guards.shared.durations import parse_duration
from guards.shared.workload_access import KUBECONFIGS_SECRET
from workflows.site.sections.check_mistakes import find_object_check_mistakes, validate_query, validate_selector
from workflows.site.sections.forms import (
    CHECKED_CLUSTER,
    GROUP_VERSION,
    NOT_BLANK,
    RESOURCE_NAME,
    ConfigSection,
    Duration,
    Items,
    KindName,
    Name,
    raise_validation_errors,
)

_MAX_EXPRESSION_CHARS = 4000  # also of a query
EXPORT_CONTEXT = {"export": True}
"""The pydantic validation context that `export` passes to reject health checks that can never pass.

Other commands do not pass it, because they must still be able to load a config file with such a check.
"""


def _only_on_export(validate: Callable[[str], str]) -> Callable[[str, ValidationInfo], str]:
    """Return a validator that applies `validate` only when the config file is loaded for `export`."""

    def validator(text: str, info: ValidationInfo) -> str:
        if info.context == EXPORT_CONTEXT:
            return validate(text)
        return text

    return validator


def _validate_length(text: str) -> str:
    if len(text) > _MAX_EXPRESSION_CHARS:
        raise ValueError(f"{len(text)} characters, expected at most {_MAX_EXPRESSION_CHARS}")
    return text


def _validate_expression(text: str) -> str:
    with suppress(CelMissing):  # without CEL, `export` only warns, and the step compiles the expression
        if reason := find_compile_error(text):
            raise ValueError(reason)
    return text


def _validate_url(text: str) -> str:
    parts = urlsplit(text)
    if parts.username is not None:
        raise ValueError("the URL contains a login; put it into a Secret and name that in `secret`")

    # The API's path is appended to the URL, so the URL cannot have a query or a fragment.
    has_space_query_or_fragment = any(character in text for character in " ?#")
    has_safe_characters = text.isascii() and text.isprintable() and not has_space_query_or_fragment
    has_address = bool(parts.hostname) and parts.scheme in ("http", "https")
    if not has_address or parts.port == 0 or not has_safe_characters:
        raise ValueError(f"seen {text!r}, expected a base URL like https://prometheus.example.org:9090")
    if parts.path.rstrip("/").endswith(("/api/v1", "/api/v1/query")):
        raise ValueError(f"seen {text!r}, expected the base URL {text.rpartition('/api/v1')[0]}")
    return text


def _validate_stable_for(text: str) -> str:
    if parse_duration(text) > timedelta(days=1):
        raise ValueError(f"{text!r} is out of range, expected 0s to 24h")
    return text


_Text = Annotated[str, Field(pattern=NOT_BLANK), AfterValidator(_validate_length)]


class Objects(ConfigSection):
    """Kubernetes objects. The check passes if the expression is true for all selected ones."""

    cluster: Annotated[str, Field(pattern=CHECKED_CLUSTER)] = "workload"
    """The cluster that holds the objects: `workload` or `management`."""
    api_version: Annotated[str, Field(pattern=GROUP_VERSION)]
    """API group and version, such as `ceph.rook.io/v1`."""
    kind: KindName
    """Kind of the objects to check. `Secret` is not allowed."""
    resource: Annotated[str, Field(pattern=RESOURCE_NAME)] | None = None
    """Plural resource name, if it is not the regular plural of `kind`."""
    namespace: Name | None = None
    """Namespace of the objects to check.

    If omitted, all namespaces of a workload cluster are read, or the Cluster's own namespace in the management cluster.
    """
    name: _Text | None = None
    """Name of the single object to check. If omitted, all objects of the kind are checked."""
    selector: Annotated[_Text, AfterValidator(_only_on_export(validate_selector))] | None = None
    """Label selector in kubectl's syntax, such as `app=db,tier!=test`."""
    expression: Annotated[_Text, AfterValidator(_validate_expression)]
    """CEL expression that must be true for every selected object. It can use the variables `object` and `now`."""
    secret: Name = KUBECONFIGS_SECRET
    """Name of a Secret in `argo.namespace` whose key `<namespace>.<cluster>` holds the workload cluster's read-only
    kubeconfig.
    """
    allow_empty: bool = False
    """Let the check pass if no object matches.

    The kind and `namespace` must still exist. Cannot be combined with `name`.
    """

    @model_validator(mode="after")
    def _check_consistency(self, info: ValidationInfo) -> Objects:
        if self.name and self.selector:
            raise ValueError("name and selector exclude each other")
        if self.name and self.allow_empty:
            raise ValueError(
                "name and allowEmpty exclude each other, because a misspelled name would always pass; "
                "remove name and test object.metadata.name in the expression"
            )
        if self.cluster == "management" and "secret" in self.model_fields_set:
            raise ValueError("secret is for a workload cluster; the management cluster is read with exported RBAC")

        check = self.spec()  # raises ValueError if the check would read Secrets
        if info.context == EXPORT_CONTEXT:
            raise_validation_errors(((key,), text) for key, text in find_object_check_mistakes(check))
        return self

    def spec(self) -> ObjectCheck:
        """Return the form that the steps evaluate. In it, an empty `secret` selects the management cluster."""
        secret = self.secret if self.cluster == "workload" else ""
        return ObjectCheck(
            api_version=self.api_version,
            kind=self.kind,
            resource=self.resource or pluralize_kind(self.kind),
            expression=self.expression,
            namespace=self.namespace or "",
            name=self.name or "",
            selector=self.selector or "",
            secret=secret,
            allow_empty=self.allow_empty,
        )


class Prometheus(ConfigSection):
    """A health check that runs a Prometheus instant query.

    It passes if the result has at least one sample and every sample is 1.
    """

    url: Annotated[str, AfterValidator(_validate_url)]
    """Base URL that the step pods can reach, without `/api/v1`."""
    query: Annotated[_Text, AfterValidator(_only_on_export(validate_query))]
    """PromQL query whose samples must all be 1.

    Write comparisons with `bool`, such as `max(ceph_health_status) == bool 0`.
    """
    secret: Name | None = None
    """Name of a Secret in `argo.namespace` for connecting to Prometheus.

    It holds credentials (a bearer `token`, or `username` and `password`), a `ca.crt`, or both. Requires an `https` URL.
    """
    tenant: Annotated[str, Field(pattern=TENANT_PATTERN)] | None = None
    """Tenant ID for Mimir or Cortex, sent as the header `X-Scope-OrgID`."""

    @model_validator(mode="after")
    def _secret_needs_tls(self) -> Prometheus:
        if self.secret and urlsplit(self.url).scheme != "https":
            raise ValueError("secret needs an https URL: a credential is never sent unencrypted")
        return self

    def spec(self) -> PrometheusCheck:
        return PrometheusCheck(url=self.url, query=self.query, secret=self.secret or "", tenant=self.tenant or "")


class HealthCheck(ConfigSection):
    """A health check: a condition that must hold before each healthy machine is removed, and again after the last
    machine is replaced.
    """

    name: Name
    """Name of the check in status messages."""
    stable_for: Annotated[Duration, AfterValidator(_validate_stable_for)] = "1m"
    """How long the check must pass without interruption, counted from when the most recent new machine became
    available.
    """
    objects: Objects | None = None
    """A CEL expression over Kubernetes objects. Set this or `prometheus`."""
    prometheus: Prometheus | None = None
    """A Prometheus query. Set this or `objects`."""
    skip_for_repair: bool = False
    """Let a broken machine be replaced even if this check fails.

    All other machines must be available. The check must have passed until that machine broke.
    `--data-exists-elsewhere` postpones any check, whatever this key says.
    """

    @model_validator(mode="after")
    def _require_one_source(self) -> HealthCheck:
        if (self.objects is None) == (self.prometheus is None):
            raise ValueError("expected exactly one of objects and prometheus")
        return self

    def spec(self, pool: str = "") -> Check:
        """Return the check in the form that the steps evaluate. Without a `pool` key, it applies to every pool."""
        source = self.objects or self.prometheus
        assert source is not None
        seconds = int(parse_duration(self.stable_for).total_seconds())
        return Check(
            name=self.name,
            stable_seconds=seconds,
            source=source.spec(),
            pool=pool,
            skip_for_repair=self.skip_for_repair,
        )


Checks = Annotated[Items[HealthCheck], Field(strict=False)]
