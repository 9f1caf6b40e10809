"""Evaluate an expression over the objects of a cluster, one page in memory at a time."""

from collections.abc import Callable
from datetime import datetime
from typing import Protocol, TypeVar

from guards.checks.expression import Expression
from guards.checks.outcome import CheckOutcome, CheckState, summarize_failures
from guards.kube.access import CLUSTER_WIDE, Kind
from guards.kube.api.transport import ResponseTooLarge
from guards.kube.errors import Forbidden, Invalid, NotFound, NotServed
from guards.kube.ports import Object
from guards.shared.check_specs import ObjectCheck

NAMESPACE = Kind("Namespace", "", "namespaces", ("v1",))
T = TypeVar("T")


class ObjectReader(Protocol):
    """The part of an API client that a check uses."""

    def now(self) -> datetime: ...

    def get(self, kind: Kind, namespace: str, name: str) -> Object: ...

    def list(self, kind: Kind, namespace: str, labels: str, read: Callable[[Object], T]) -> "list[T]": ...


def kind_of(check: ObjectCheck) -> Kind:
    group, _, version = check.api_version.rpartition("/")
    return Kind(check.kind, group, check.resource, (version,))


def evaluate(check: ObjectCheck, expression: Expression, client: ObjectReader, namespace: str) -> CheckOutcome:
    """Return a passing outcome if all Kubernetes objects that the check selects satisfy the CEL expression.

    Raise KubeError if they cannot be read.
    """

    def evaluate_object(manifest: Object) -> CheckOutcome:
        metadata = manifest["metadata"]
        metadata.pop("managedFields", None)  # often half of the object, and all of it is converted for CEL
        failure = expression.explain_failure(manifest, client.now())

        name = metadata["name"]
        if metadata.get("namespace") and namespace == CLUSTER_WIDE:
            name = f"{metadata['namespace']}/{name}"
        message = f"{check.kind} {name}"
        details = failure or expression.format_values(manifest)
        if details:
            message += f" ({details})"
        state = CheckState.PASSING if failure is None else CheckState.FAILING
        return CheckOutcome(state, message)

    try:
        if check.name:
            outcomes = [evaluate_object(client.get(kind_of(check), namespace, check.name))]
        else:
            outcomes = client.list(kind_of(check), namespace, check.selector, evaluate_object)
    except (Invalid, NotFound, NotServed) as error:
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
        return CheckOutcome(CheckState.UNKNOWN, cause)
    return CheckOutcome(CheckState.PASSING, message)
