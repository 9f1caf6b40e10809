"""Strict field parsing: a wrong type is an error that names the object and path, and absent fields are not guessed."""

import json
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from guards.kube import fields
from guards.kube.capi.health_checks import health_check_row
from guards.kube.capi.rows import (
    cluster_row,
    control_plane_row,
    deployment_row,
    infrastructure_row,
    machine_row,
    machine_set_row,
    talos_config_row,
)
from guards.kube.errors import Malformed
from tests.support.kube.wire import (
    cluster,
    control_plane,
    deployment,
    infrastructure_machine,
    machine,
    machine_set,
    metadata,
    talos_config,
)

NAMED = {"kind": "Machine", "metadata": {"namespace": "default", "name": "w-1"}}


@pytest.mark.parametrize(
    ("reader", "value"),
    [
        (fields.text, 1), (fields.text, ["a"]), (fields.flag, "true"), (fields.flag, 1), (fields.whole, "3"),
        (fields.whole, True), (fields.whole, 3.0), (fields.replicas, -1), (fields.replicas, 10_001),
        (fields.replicas, "3"), (fields.int_or_text, True), (fields.int_or_text, 1.5), (fields.items, {"a": 1}),
        (fields.items, ["a"]), (fields.instant, "yesterday"), (fields.instant, "2026-01-01T00:00:00"),
        (fields.instant, 1767225600), (fields.required, ""), (fields.instant, "2026-02-45T00:00:00Z"),
        (fields.instant, "0001-01-01T00:00:00+14:00"), (fields.seconds, -1), (fields.seconds, 2**31),
        (fields.texts, "a"), (fields.texts, [1]), (fields.strings, {"a": 1}), (fields.strings, {"a": None}),
    ],
)  # fmt: skip
def test_reading_a_field_with_a_wrong_type_or_value_raises_malformed_error(reader, value) -> None:  # type: ignore[no-untyped-def]
    with pytest.raises(Malformed, match=r"Machine default/w-1: spec\.x"):
        reader({**NAMED, "spec": {"x": value}}, "spec", "x")


JSON = st.recursive(
    st.none()
    | st.booleans()
    | st.integers()
    | st.floats(allow_nan=False)
    | st.text(max_size=5)
    | st.sampled_from(["2026-99-99T99:99:99Z", "0001-01-01T00:00:00+14:00", "9" * 40 + "h"])
    | st.integers(2**31, 2**80),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=3), inner, max_size=3),
    max_leaves=5,
)


def health_check(version: str = "v1beta2") -> dict[str, Any]:
    timeout = (
        {"checks": {"nodeStartupTimeoutSeconds": 600}} if version == "v1beta2" else {"nodeStartupTimeout": "10m0s"}
    )
    rule = {"key": "pool", "operator": "In", "values": ["a"]}
    selector = {"matchLabels": {"a": "b"}, "matchExpressions": [rule]}
    spec = {"clusterName": "homelab", "selector": selector, **timeout}
    return {"kind": "MachineHealthCheck", "metadata": metadata("MachineHealthCheck", "mhc"), "spec": spec}


def metal(version: str = "") -> dict[str, Any]:
    return infrastructure_machine("cp-1-metal")


def config(version: str = "") -> dict[str, Any]:
    return talos_config("cp-1-config")


READERS: dict[str, tuple[Any, Any]] = {
    "Cluster": (cluster, cluster_row),
    "MachineHealthCheck": (health_check, health_check_row),
    "MetalMachine": (metal, infrastructure_row),
    "TalosConfig": (config, talos_config_row),
    "Machine": (machine, lambda item, version: machine_row(item, version, ("Settled",))),
    "MachineDeployment": (deployment, deployment_row),
    "MachineSet": (machine_set, machine_set_row),
    "TalosControlPlane": (control_plane, control_plane_row),
}


@pytest.mark.thorough
@pytest.mark.parametrize("kind", READERS)
@given(data=st.data())
def test_fuzzed_object_parses_or_raises_malformed_but_never_crashes(kind: str, data: st.DataObject) -> None:
    build, read = READERS[kind]
    version = data.draw(st.sampled_from(["v1beta1", "v1beta2"]))
    wire = json.loads(json.dumps(build(version)))
    spots = list(_spots(wire))
    parent, key = data.draw(st.sampled_from(spots))
    parent[key] = data.draw(JSON)
    try:
        read(wire, version)
    except Malformed as error:
        assert str(error)  # noqa: PT017 - any other exception fails the test


def _spots(value):  # type: ignore[no-untyped-def]
    for key in list(value) if isinstance(value, dict) else range(len(value)):
        yield value, key
        if isinstance(value[key], dict | list):
            yield from _spots(value[key])
