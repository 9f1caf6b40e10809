"""Offline detection of configuration mistakes that invert a health check, or keep it from ever passing.

Only definite mistakes are reported: an unknown resource kind, for example, may be valid.
"""

import operator
import re
from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

from guards.checks.expression import CelMissing, Expression
from guards.shared.check_specs import ObjectCheck
from guards.shared.located import YamlNode
from workflows.yamls.mistakes import Mistake

_CORE_GROUP = ""
_NAMESPACED_RESOURCES = {
    _CORE_GROUP: "configmaps endpoints events limitranges persistentvolumeclaims pods podtemplates "
    "replicationcontrollers resourcequotas serviceaccounts services",
    "apps": "controllerrevisions daemonsets deployments replicasets statefulsets",
    "autoscaling": "horizontalpodautoscalers",
    "batch": "cronjobs jobs",
    "policy": "poddisruptionbudgets",
    "ceph.rook.io": "cephblockpools cephclusters cephfilesystems cephobjectstores",
    "cluster.x-k8s.io": "clusters machinedeployments machines machinesets",
    "coordination.k8s.io": "leases",
    "discovery.k8s.io": "endpointslices",
    "longhorn.io": "nodes replicas volumes",
    "postgresql.cnpg.io": "backups clusters",
}
"""Well-known namespaced resources, as space-separated names by API group."""
_CLUSTER_SCOPED_RESOURCES = {
    _CORE_GROUP: "componentstatuses namespaces nodes persistentvolumes",
    "admissionregistration.k8s.io": "mutatingwebhookconfigurations validatingadmissionpolicies "
    "validatingadmissionpolicybindings validatingwebhookconfigurations",
    "apiextensions.k8s.io": "customresourcedefinitions",
    "apiregistration.k8s.io": "apiservices",
    "certificates.k8s.io": "certificatesigningrequests",
    "metal.sidero.dev": "environments serverclasses servers",
    "metrics.k8s.io": "nodes",
    "networking.k8s.io": "ingressclasses ipaddresses servicecidrs",
    "node.k8s.io": "runtimeclasses",
    "rbac.authorization.k8s.io": "clusterrolebindings clusterroles",
    "scheduling.k8s.io": "priorityclasses",
    "snapshot.storage.k8s.io": "volumesnapshotclasses volumesnapshotcontents",
    "storage.k8s.io": "csidrivers csinodes storageclasses volumeattachments",
}
"""Well-known cluster-scoped resources, as space-separated names by API group.

The lists must be complete for Kubernetes' own groups without a dot, such as the core group. A health check on an
unknown resource of such a group is reported as a mistake.
"""

# The grammar of a Kubernetes label selector. A word has at most 63 characters, and a key's DNS prefix 253.
_WORD = r"[A-Za-z0-9](?:[\w.-]{0,61}[A-Za-z0-9])?"
_KEY = rf"(?:[a-z0-9](?:[a-z0-9.-]{{0,251}}[a-z0-9])?/)?{_WORD}"
_VALUE = rf"\s*(?:{_WORD}\s*)?"
_EQUALITY_TEST = rf"(?:==?|!=){_VALUE}"  # as in tier!=web
_NUMBER_TEST = r"[<>]\s*\d+\s*"  # as in size>3
_SET_TEST = rf"(?<=\s)(?:in|notin)\s*\({_VALUE}(?:,{_VALUE})*\)\s*"  # as in app in (db,cache)
_OPERATOR_AND_VALUE = f"{_EQUALITY_TEST}|{_NUMBER_TEST}|{_SET_TEST}"
# A requirement is `!key`, `key`, or a key with one of the tests above.
_REQUIREMENT = rf"\s*(?:!\s*{_KEY}\s*|{_KEY}\s*(?:{_OPERATOR_AND_VALUE})?)"

_NEVER_BOOLEAN = re.compile(r"\s*object\.(apiVersion|kind|spec|status(\.(conditions|phase))?|metadata(\.\w+)*)\s*")
"""Matches a CEL expression that only names a text, list or map field, such as `object.status.phase`."""
_TIME_LITERAL = re.compile(r"""(?<![\w.'"])(?:duration|timestamp)\(\s*(?:'[^'\\]*'|"[^"\\]*")\s*\)""")
"""Matches a CEL call with a constant argument, such as `duration('24h')`."""

_COMPARISONS = {
    "==": operator.eq,
    "!=": operator.ne,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}
_TRAILING_COMPARISON = re.compile(r"([=!<>]=|[<>])\s*(\d+(?:\.\d+)?)\s*$")
"""Matches the end of a query such as `up == 0`, and captures the operator and the number."""
_WEAKER_THAN_A_COMPARISON = re.compile(r"\b(and|or|unless|default|if|ifnot)\b|#", re.IGNORECASE)
"""Regex for the PromQL and MetricsQL operators that bind more weakly than a comparison, and for a comment.

If it matches, a trailing comparison may not be the query's outermost operator.
"""


class _Mistake(NamedTuple):
    key: str
    cause: str
    fix: str


def find_lost_negations(node: YamlNode) -> Iterator[Mistake]:
    """Yield an error for each unquoted CEL expression or label selector that starts with `!`.

    YAML reads the `!` as a tag and drops it, which can turn a check into its opposite.
    """
    for key, child in node.entries().items():
        if child.tag and key in ("expression", "selector"):
            yield Mistake(child.place, f"{key}: YAML drops the leading {child.tag!r}; quote the {key}")
    for child in (*node.entries().values(), *node.items()):
        yield from find_lost_negations(child)


def validate_selector(text: str) -> str:
    """Return `text` if it is a label selector that the API server can parse, and raise ValueError otherwise."""
    if not re.fullmatch(rf"{_REQUIREMENT}(?:,{_REQUIREMENT})*", text, re.ASCII):
        raise ValueError(f"seen {text!r}, expected a label selector like app=db,tier!=test or app in (db,cache)")
    return text


def validate_query(text: str) -> str:
    """Return the PromQL query unchanged, or raise ValueError if it can never pass as a health check.

    A check passes only if the query returns samples with the value 1. For example, a query that ends in `== 0` returns
    only samples with the value 0, so it must use `== bool 0`.
    """
    comparison = _TRAILING_COMPARISON.search(text)
    if comparison is None or _WEAKER_THAN_A_COMPARISON.search(text):
        return text
    symbol, number = comparison.groups()
    compare = _COMPARISONS[symbol]
    keeps_passing_samples = compare(1, float(number))
    if not keeps_passing_samples:
        raise ValueError(
            f"`{comparison[0].strip()}` keeps no sample that is 1, so the check can never pass; "
            f"write `{symbol} bool {number}`"
        )
    return text


def find_object_check_mistakes(check: ObjectCheck) -> Iterator[tuple[str, str]]:
    """Yield the config key and the error for each mistake that keeps a check of objects from ever passing."""
    mistakes = list(_request_mistakes(check))
    with suppress(CelMissing):  # `export` warns separately that CEL is not installed
        mistakes += _expression_mistakes(check)
    for key, cause, fix in mistakes:
        yield key, f"{cause}, so the check can never pass; {fix}"


def _request_mistakes(check: ObjectCheck) -> Iterator[_Mistake]:
    """Yield the mistakes that would make the check's request to the API server fail."""
    group = check.api_version.rpartition("/")[0]
    is_namespaced = check.resource in _NAMESPACED_RESOURCES.get(group, "").split()
    is_cluster_scoped = check.resource in _CLUSTER_SCOPED_RESOURCES.get(group, "").split()
    is_builtin_group = "." not in group
    reads_workload_cluster = bool(check.secret)  # the Secret holds that cluster's kubeconfig
    is_name_without_namespace = bool(check.name) and not check.namespace

    if is_builtin_group and not (is_namespaced or is_cluster_scoped):
        cause = f"Kubernetes serves no {check.resource} in {check.api_version}"
        yield _Mistake("apiVersion", cause, "see `kubectl api-resources` for apiVersion, kind and resource")
    elif is_cluster_scoped and not reads_workload_cluster:
        cause = f"{check.kind} is cluster-scoped and the management cluster is read with a namespaced Role"
        yield _Mistake("cluster", cause, "check a namespaced kind, or use a workload cluster's kubeconfig")
    elif is_cluster_scoped and check.namespace:
        yield _Mistake("namespace", f"{check.kind} is cluster-scoped", "remove namespace")
    elif is_namespaced and reads_workload_cluster and is_name_without_namespace:
        yield _Mistake("name", f"a {check.kind} cannot be read by its name alone", "add namespace")

    if re.search(r"[/%]", check.name):  # Kubernetes forbids both, because a name is a segment of a URL path
        yield _Mistake("name", f"no object can be named {check.name!r}", "give the name without its kind or namespace")


def _expression_mistakes(check: ObjectCheck) -> Iterator[_Mistake]:
    """Yield the first mistake that keeps the check's CEL expression from ever being true."""
    text = check.expression
    for literal in _TIME_LITERAL.findall(text):
        # A valid literal equals itself. An invalid one, such as duration('1d'), makes the comparison fail.
        if Expression(f"{literal} == {literal}").is_never_true():
            fix = "write duration('24h') or timestamp('2030-01-31T12:00:00Z')"
            yield _Mistake("expression", f"{literal} is invalid", fix)
            return

    if check.allow_empty:
        return  # it passes while no such object exists
    if _NEVER_BOOLEAN.fullmatch(text):
        yield _Mistake("expression", f"{text.strip()} is not a boolean", "compare it with a value")
    elif Expression(text).is_never_true():
        fix = "to require that no object exists, set allowEmpty: true"
        yield _Mistake("expression", "the expression is never true", fix)
