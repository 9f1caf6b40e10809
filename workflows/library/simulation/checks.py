"""The public function `evaluate_check`, with which users test a health check's CEL expression on sample objects."""

import json
import os
import re
from collections.abc import Callable, Collection, Mapping, Sequence
from datetime import datetime
from typing import Any

from guards.checks import objects as object_checks
from guards.checks.expression import CelMissing, Expression
from guards.checks.outcome import MAX_OUTCOME_LENGTH, CheckState
from guards.core.verdict import Wait
from guards.exits import Exit
from guards.kube.access import Kind
from guards.kube.api.clock import ServerClock
from guards.kube.errors import NotFound
from guards.kube.fields import get_dict, get_str
from guards.kube.ports import Object
from guards.library.results import Finding, GuardError, Result
from guards.library.sources import flatten_objects
from guards.shared.check_specs import Check, ObjectCheck
from guards.shared.labels import meets_host_requirement
from guards.shared.messages.text import printable
from workflows.library.arguments import resolve_target
from workflows.library.errors import RunError, translate_errors
from workflows.library.simulation.arguments import find_cluster_entry, require_utc_time, select_checks
from workflows.site import Site
from workflows.site.model import as_exportable_site
from workflows.site.sections.check_mistakes import validate_selector

_SELECTOR_TERM = re.compile(
    r"(?P<negation>!?)\s*"
    r"(?P<key>[\w./-]+)\s*"
    r"(?P<operator>!=|==?|<|>|in|notin|)\s*"
    r"\(?(?P<operand>.*?)\)?",
    re.DOTALL,
)
"""One term of a label selector. The operator is empty if the term only tests whether the label exists."""
_OPERATOR_NAMES = {"<": "lt", ">": "gt"}
_TERM_SEPARATOR = re.compile(r",(?![^(]*\))")  # a comma outside parentheses


def evaluate_check(
    site: Site | str | os.PathLike[str],
    name: str,
    objects: Mapping[str, Any] | Sequence[Any],
    *,
    cluster: str | None = None,
    at: datetime | None = None,
) -> Result:
    """Evaluate a CEL check of the config once, and return a `guards.Result` with the message of a run.

    The check selects among the objects by API version, kind, namespace, name and labels. An object without a namespace
    counts as being in the check's. `stableFor` does not apply.

    Args:
        site: The configuration, or the path of its file.
        name: The name of the check. If several pools use that name, `NAME of workers/POOL`.
        objects: A Kubernetes object, a list of them, or the parsed output of `kubectl get -o json`.
        cluster: The Cluster, as `NAME` or `NAMESPACE/NAME`. Optional if the config file has only one.
        at: The expression's `now`, with a time zone. Default: the present.

    Raises:
        RunError: The cluster has no such CEL check, or an argument is invalid.
    """
    with translate_errors():
        site = as_exportable_site(site)
        parameters = resolve_target(site, cluster, parameters=None, namespace=None).parameters
        cluster_entry = find_cluster_entry(site, parameters)
        check, object_check = _find_cel_check(name, parameters.checks)

        now = ServerClock().now() if at is None else require_utc_time("at", at)
        client = _SuppliedObjects(objects, now)
        namespace = _namespace_to_search(object_check, cluster_entry.namespace)
        try:
            outcome = object_checks.evaluate(object_check, Expression(object_check.expression), client, namespace)
        except (CelMissing, ValueError) as error:
            raise RunError(f"check {check}: {error}") from error

    detail = printable(outcome.message, MAX_OUTCOME_LENGTH)
    if outcome.state is CheckState.PASSING:
        return Result(int(Exit.DONE), f"check {check} passes: {detail}")
    # A run waits for a failing check, so use the text of that wait.
    message = Wait("check", f"check {check} does not pass", detail).text
    return Result(int(Exit.REFUSED), message, findings=(Finding(rule="check", subject="", text=message),))


def _find_cel_check(name: str, checks: Collection[Check]) -> tuple[Check, ObjectCheck]:
    """Return the check that `name` selects, and its query. Raise RunError if it is ambiguous or has no expression."""
    matches = select_checks(name, checks)
    check = matches[0]
    object_check = check.source
    if any(other.source != object_check for other in matches[1:]):
        raise RunError(f"{name} means several checks. Next: pass one of {', '.join(map(str, matches))}")
    if not isinstance(object_check, ObjectCheck):
        raise RunError(f"check {check} has no CEL expression, so it needs its server. Next: capi-rollout drill")
    return check, object_check


def _namespace_to_search(object_check: ObjectCheck, cluster_namespace: str) -> str:
    """Return the check's namespace. Only in the management cluster does it default to that of the Cluster."""
    reads_management_cluster = not object_check.secret  # any other cluster needs a kubeconfig Secret
    if reads_management_cluster and not object_check.namespace:
        return cluster_namespace
    return object_check.namespace


class _SuppliedObjects:
    """A fake API client that answers `get` and `list` from the objects that a test has supplied."""

    def __init__(self, objects: object, at: datetime) -> None:
        try:
            # A YAML parser turns timestamps into datetimes. The round trip through JSON makes them strings again.
            as_json = json.dumps(flatten_objects(objects), default=datetime.isoformat)
            self._objects: list[Object] = json.loads(as_json)
        except (GuardError, TypeError) as error:
            raise RunError("objects: expected Kubernetes objects as JSON, each with apiVersion and kind") from error
        if not all(get_str(resource, "metadata", "name") for resource in self._objects):
            raise RunError("objects: expected metadata.name in each object")
        self._objects.sort(key=_namespace_and_name)
        self._at = at

    def now(self) -> datetime:
        return self._at

    def get(self, kind: Kind, namespace: str, name: str) -> Object:
        for resource in self.list(kind, namespace, labels="", read=lambda resource: resource):
            if resource["metadata"]["name"] == name:
                return resource
        if kind is object_checks.NAMESPACE:  # `allowEmpty` asks for it, and a test need not supply it
            return {}
        raise NotFound(f'{kind.resource} "{name}" not found')

    def list[T](self, kind: Kind, namespace: str, labels: str, read: Callable[[Object], T]) -> list[T]:
        api_version = f"{kind.group}/{kind.versions[0]}".removeprefix("/")  # the core group has no name
        terms = _TERM_SEPARATOR.split(validate_selector(labels)) if labels else []

        results = []
        for resource in self._objects:
            if (resource["apiVersion"], resource["kind"]) != (api_version, kind.name):
                continue
            # An empty namespace asks for all of them, and a sample object may omit its own.
            if namespace and get_str(resource, "metadata", "namespace") not in ("", namespace):
                continue
            resource_labels = get_dict(resource, "metadata", "labels")
            if all(_matches_term(resource_labels, term) for term in terms):
                results.append(read(resource))
        return results


def _namespace_and_name(resource: Object) -> tuple[str, str]:
    return get_str(resource, "metadata", "namespace"), get_str(resource, "metadata", "name")


def _matches_term(labels: Mapping[str, str], term: str) -> bool:
    """Evaluate one term of a selector in kubectl's syntax, such as `!app` or `tier in (web, db)`."""
    match = _SELECTOR_TERM.fullmatch(term.strip())
    assert match, "the selector has been validated"
    negation, key, operator, operand = match.groups()
    label = str(labels[key]) if key in labels else None

    # Metal3's host selectors have the same operators as kubectl's selectors, so their evaluation is reused.
    if not operator:
        existence_operator = "!" if negation else "exists"
        return meets_host_requirement(label, existence_operator, values=())
    values = tuple(value.strip() for value in operand.split(","))
    return meets_host_requirement(label, _OPERATOR_NAMES.get(operator, operator), values)
