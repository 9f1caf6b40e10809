"""The policy of `protect: true` that keeps a Namespace while it has Machines, on a real API server."""

from collections.abc import Iterator
from contextlib import ExitStack
from threading import Event

import pytest

from tests.system.cluster.support.admission import Answer, Gate, gated, path_of, until
from tests.system.cluster.support.management import Management
from workflows.manifests.admission import namespaces

pytestmark = pytest.mark.cluster("capi")

KEPT = "has machines of Cluster"
FINALIZER = {"metadata": {"finalizers": ["example.org/keep"]}}


@pytest.fixture
def gate(management: Management) -> Iterator[Gate]:
    with gated(management, a={"protect": "strict"}) as gate:
        until(lambda: delete(gate), KEPT)
        yield gate


def where(gate: Gate) -> str:
    return f"/api/v1/namespaces/{gate.namespace}"


def delete(gate: Gate, *, dry_run: bool = True) -> Answer:
    return gate.send("DELETE", where(gate), {"dryRun": ["All"] if dry_run else []})


def remove_machine(gate: Gate, name: str) -> None:
    gate.send("DELETE", gate.capi(f"machines/{name}"))
    until(lambda: gate.send("PATCH", gate.capi(f"machines/{name}"), {"metadata": {"finalizers": None}}), 404)


def test_namespace_is_kept_until_its_last_machine_is_gone(gate: Gate, management: Management) -> None:
    """The last one is of a cluster in watch mode, and is being deleted. Another Namespace has Machines throughout."""
    assert delete(gate, dry_run=False).code == 403
    gate.must("PATCH", gate.capi("machines/watched"), FINALIZER)
    gate.must("DELETE", gate.capi("machines/watched"))
    with gated(management, a={"protect": False}) as other:
        assert delete(other).code == 200
        for name in ("a", "b"):
            remove_machine(gate, name)
        until(lambda: delete(gate), f"kubectl -n {gate.namespace} delete clusters.cluster.x-k8s.io watched")
        remove_machine(gate, "watched")
        until(lambda: delete(gate), 200)


def test_policy_needs_no_rollout_permit_and_sees_new_machines_after_it_is_bound_again(gate: Gate) -> None:
    """The API server can keep a frozen copy of a parameter of a built-in kind."""
    _, binding = (
        each for each in gate.protection if each["metadata"]["name"] == namespaces.policy_name(gate.namespace)
    )
    for name in ("a", "b", "watched"):
        remove_machine(gate, name)
    gate.must("DELETE", path_of(binding))
    gate.create("Machine", "first", "watched")
    until(lambda: delete(gate), 200)
    gate.delete_protected(gate.permits[0])
    gate.apply(binding)
    until(lambda: delete(gate), KEPT)
    remove_machine(gate, "first")
    until(lambda: delete(gate), 200)
    gate.create("Machine", "second", "watched")
    until(lambda: delete(gate), KEPT)


def test_last_resort_label_admits_the_deletion_and_a_terminating_namespace_stays_admitted(
    management: Management,
) -> None:
    with ExitStack() as afterwards, gated(management, a={"protect": "strict"}) as gate:
        for target in (gate.capi("machines/watched"), where(gate)):
            gate.must("PATCH", target, FINALIZER)
        afterwards.callback(gate.must, "PATCH", where(gate), {"metadata": {"finalizers": None}})
        until(lambda: delete(gate), KEPT)
        gate.label("disabled")
        until(lambda: delete(gate, dry_run=False), 200)
        gate.label(None)
        Event().wait(2)  # for admission's cache of Namespaces
        # The API server consults admission again only after the Namespace's own finalizer is gone.
        until(lambda: gate.send("PUT", f"{where(gate)}/finalize", gate.must("GET", where(gate)) | {"spec": {}}), 200)
        answer = delete(gate)
        assert answer.code == 200, answer.message
