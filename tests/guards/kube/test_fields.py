"""Strict field parsing: a wrong type is an error that names the object and path, and absent fields are not guessed."""

import json
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from guards.kube import fields
from guards.kube.capi.clusters import parse_cluster
from guards.kube.capi.health_checks import parse_health_check
from guards.kube.capi.machines import parse_machine
from guards.kube.capi.rows import (
    parse_control_plane,
    parse_deployment,
    parse_infrastructure_machine,
    parse_machine_set,
    parse_talos_config,
)
from guards.kube.errors import Malformed
from guards.parameters import parse_required_conditions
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


def test_null_entry_of_a_list_has_no_fields() -> None:
    assert (fields.get_str(None, "name"), fields.get_list(None, "spec", "steps")) == ("", [])


@pytest.mark.parametrize(
    ("reader", "value"),
    [
        (fields.get_str, 1), (fields.get_str, ["a"]), (fields.get_bool, "true"), (fields.get_bool, 1),
        (fields.get_int, "3"),
        (fields.get_int, True), (fields.get_int, 3.0), (fields.get_replicas, -1), (fields.get_replicas, 10_001),
        (fields.get_replicas, "3"), (fields.get_int_or_str, True), (fields.get_int_or_str, 1.5),
        (fields.get_list, {"a": 1}),
        (fields.get_list, ["a"]), (fields.get_time, "yesterday"), (fields.get_time, "2026-01-01T00:00:00"),
        (fields.get_time, 1767225600), (fields.require_str, ""), (fields.get_time, "2026-02-45T00:00:00Z"),
        (fields.get_time, "0001-01-01T00:00:00+14:00"), (fields.get_duration, -1), (fields.get_duration, 2**31),
        (fields.get_str_list, "a"), (fields.get_str_list, [1]), (fields.get_str_dict, {"a": 1}),
        (fields.get_str_dict, {"a": None}),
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
    "Cluster": (cluster, parse_cluster),
    "MachineHealthCheck": (health_check, parse_health_check),
    "MetalMachine": (metal, parse_infrastructure_machine),
    "TalosConfig": (config, parse_talos_config),
    "Machine": (machine, lambda item, version: parse_machine(item, version, parse_required_conditions("Settled"))),
    "MachineDeployment": (deployment, parse_deployment),
    "MachineSet": (machine_set, parse_machine_set),
    "TalosControlPlane": (control_plane, lambda item, _version: parse_control_plane(item)),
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
