"""`protect` rejects a taint that would evict the pods of all of a pool's Nodes at once.

These tests evaluate the exported CEL. `tests/system/cluster/policies/test_gate_protection.py` asks a real API server.
"""

from typing import Any

import pytest

from workflows.manifests.admission import protection

EVICTING = {"key": "dedicated", "effect": "NoExecute", "propagation": "Always"}
NEW_NODES_ONLY = EVICTING | {"propagation": "OnInitialization"}
PLACES = {
    "workers": ("machinedeployments", "template.spec"),
    "kubeadm": ("kubeadmcontrolplanes", "machineTemplate.spec"),
    "kubeadm at v1beta1": ("kubeadmcontrolplanes", "machineTemplate"),
}


def pool(place: str, taints: list[dict], machines: int) -> dict:
    spec: dict = {"taints": taints} if taints else {}
    for name in reversed(place.split(".")):
        spec = {name: spec}
    return {"metadata": {"name": "a"}, "spec": spec | {"replicas": 3}, "status": {"replicas": machines}}


def rejection(old: list[dict], new: list[dict], kind: str = "workers", machines: int = 3, **permit: dict) -> str:
    """Return the message with which the policy rejects this change of a pool's taints, or "" if it admits it."""
    from cel_expr_python import cel  # here, so that the file can be collected without it
    from cel_expr_python.ext import ext_optional, ext_strings

    resource, place = PLACES[kind]
    metadata = {"name": "capi-rollout-lab", "annotations": permit.get("annotations", {})}
    data: dict[str, Any] = {
        "request": {"operation": "UPDATE", "resource": {"resource": resource}, "kind": {"kind": kind}},
        "oldObject": pool(place, old, machines),
        "object": pool(place, new, machines),
        "params": {"metadata": metadata, "status": {"overrides": permit.get("overrides", {})}},
        "variables": {},
    }
    extensions = [ext_optional.ExtOptional(), ext_strings.ExtStrings()]
    environment = cel.NewEnv(variables=dict.fromkeys(data, cel.Type.DYN), extensions=extensions)

    def evaluate(expression: str) -> Any:
        result = environment.compile(expression).eval(data=data)
        assert result.type() != cel.Type.ERROR, f"{expression}: {result.value()}"
        return result.plain_value()

    spec = protection.policy_spec("argo", "default", ["lab"])
    for variable in spec["variables"]:
        if variable["name"] not in ("budget", "settled", "dropped", "teardown"):  # no rule reads them here
            data["variables"][variable["name"]] = evaluate(variable["expression"])
    failed = [rule for rule in spec["validations"] if not evaluate(rule["expression"])]
    return evaluate(failed[0]["messageExpression"]) if failed else ""


@pytest.mark.thorough
@pytest.mark.parametrize("kind", PLACES)
@pytest.mark.parametrize(
    "old",
    [[], [NEW_NODES_ONLY], *([EVICTING | {name: "NoSchedule"}] for name in ("effect", "key", "value"))],
    ids=["added", "new propagation", "new effect", "new key", "new value"],
)
def test_taint_that_would_evict_from_existing_nodes_is_rejected(kind: str, old: list[dict]) -> None:
    message = rejection(old, [NEW_NODES_ONLY | {"key": "other"}, EVICTING], kind)
    assert "taint dedicated" in message
    assert "OnInitialization" in message
    assert "capi-rollout gate open --pool a " in message


@pytest.mark.thorough
@pytest.mark.parametrize("kind", PLACES)
@pytest.mark.parametrize(
    ("old", "new"),
    [
        ([], []),
        ([EVICTING], [EVICTING]),
        ([EVICTING], []),
        ([], [NEW_NODES_ONLY]),
        ([], [EVICTING | {"effect": "NoSchedule"}]),
    ],
    ids=["none", "kept", "removed", "new Nodes only", "NoSchedule"],
)
def test_change_that_evicts_nothing_is_admitted(kind: str, old: list[dict], new: list[dict]) -> None:
    assert rejection(old, new, kind) == ""


@pytest.mark.thorough
@pytest.mark.parametrize(
    "state",
    [
        {"machines": 0},
        {"annotations": {protection.EXEMPT_ANNOTATION: "workers/a"}},
        {"overrides": {"MachineDeployment/a": {"expiresAt": "2026-01-01T00:00:00Z", "untilRemoved": True}}},
    ],
    ids=["empty", "exempt", "open"],
)
def test_pool_that_is_empty_exempt_or_open_may_get_any_taint(state: dict) -> None:
    assert rejection([], [EVICTING], **state) == ""
