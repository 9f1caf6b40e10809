"""Evaluate an expression over the objects of a cluster, one page in memory at a time."""

from collections.abc import Callable
from datetime import datetime
from typing import Protocol

from guards.checks.expression import Expression
from guards.checks.outcome import CheckOutcome, CheckState, summarize_failures
from guards.kube.access import CLUSTER_WIDE, Kind
from guards.kube.api.exchange import ResponseTooLarge
from guards.kube.errors import Forbidden, Invalid, NotFound, NotServed, UnknownApi
from guards.kube.ports import Object
from guards.shared.check_specs import ObjectCheck

NAMESPACE = Kind("Namespace", "", "namespaces", ("v1",))


class ObjectReader(Protocol):
    """The part of an API client that a check uses."""

    def now(self) -> datetime: ...

    def get(self, kind: Kind, namespace: str, name: str) -> Object: ...

    def list[T](self, kind: Kind, namespace: str, labels: str, read: Callable[[Object], T]) -> list[T]: ...


def evaluate(check: ObjectCheck, expression: Expression, client: ObjectReader, namespace: str) -> CheckOutcome:
    """Return a passing outcome if all Kubernetes objects that the check selects satisfy the CEL expression.

    Raise KubeError if they cannot be read.
    """
    group, _, version = check.api_version.rpartition("/")
    kind = Kind(check.kind, group, check.resource, (version,))

    def evaluate_object(manifest: Object) -> CheckOutcome:
        label = f"{check.kind} {_display_name(manifest, namespace)}"
        return _evaluate_object(manifest, label, expression, client.now())

    try:
        if check.name:
            outcomes = [evaluate_object(client.get(kind, namespace, check.name))]
        else:
            outcomes = client.list(kind, namespace, check.selector, evaluate_object)
    except (Invalid, NotFound, NotServed, UnknownApi) as error:
        return CheckOutcome(CheckState.FAILING, str(error))
    except ResponseTooLarge as error:
        return CheckOutcome(CheckState.FAILING, f"{error}, for a single {check.kind}. Next: exclude it with a selector")

    if not outcomes:
        return _outcome_without_objects(check, client, namespace)
    failing = [outcome.message for outcome in outcomes if outcome.state is not CheckState.PASSING]
    if failing:
        return summarize_failures(failing, len(outcomes), "objects")
    if len(outcomes) == 1:
        return outcomes[0]
    return CheckOutcome(CheckState.PASSING, f"all {len(outcomes)} {check.kind} objects")


def _evaluate_object(manifest: Object, label: str, expression: Expression, now: datetime) -> CheckOutcome:
    """Return the outcome for one object, with a message such as `Volume data (status.phase="Degraded")`."""
    manifest["metadata"].pop("managedFields", None)  # often half of the object, and all of it is converted for CEL
    failure = expression.explain_failure(manifest, now)
    if failure is not None:
        return CheckOutcome(CheckState.FAILING, f"{label} ({failure})")
    values = expression.format_values(manifest)
    return CheckOutcome(CheckState.PASSING, f"{label} ({values})" if values else label)


def _display_name(manifest: Object, searched_namespace: str) -> str:
    """Return the object's name, with its namespace if the check searches all namespaces."""
    metadata = manifest["metadata"]
    if metadata.get("namespace") and searched_namespace == CLUSTER_WIDE:
        return f"{metadata['namespace']}/{metadata['name']}"
    return str(metadata["name"])


def _outcome_without_objects(check: ObjectCheck, client: ObjectReader, namespace: str) -> CheckOutcome:
    """Return the outcome of a health check that matches no objects.

    The check passes only if it sets `allowEmpty` and its namespace exists.
    """
    labels = f" with labels {check.selector}" if check.selector else ""
    message = f"no {check.kind}{labels} in {namespace or 'the cluster'}"
    if not check.allow_empty:
        return CheckOutcome(CheckState.FAILING, f"{message}; if that is healthy, set allowEmpty: true")

    # Listing a misspelt namespace also returns no objects, and must not make the check pass for ever.
    try:
        if check.namespace:
            client.get(NAMESPACE, CLUSTER_WIDE, check.namespace)
    except NotFound:
        cause = f"Namespace {check.namespace} does not exist. Next: correct the check's namespace"
        return CheckOutcome(CheckState.FAILING, cause)
    except Forbidden as error:
        cause = f"{message}, but allowEmpty needs get on Namespace {check.namespace}: {error}"
        return CheckOutcome(CheckState.UNKNOWN, cause, lacks_access=True)
    return CheckOutcome(CheckState.PASSING, message)
