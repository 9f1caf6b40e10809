"""A machine counts as outdated for the same changes that make the Talos provider or Cluster API replace it."""

import json
import re
from typing import Any

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from guards.kube.capi.fingerprints import find_empty_field_mismatches, talos_config_differences, talos_fingerprints
from guards.kube.capi.templates import parse_machine_template, read_source_template, template_differences
from guards.shared.yaml_reading import parse_documents
from tests.support.kube.wire import BOOTSTRAP, INFRASTRUCTURE, deployment, infrastructure_machine
from workflows.gitops.edits.effect import Effect, predict_consequences
from workflows.gitops.objects import Object

BASE = {"generateType": "controlplane"}


def patch(value: Any) -> dict[str, Any]:
    return {**BASE, "configPatches": [{"op": "add", "path": "/machine", "value": value}]}


NO_VALUE = {**BASE, "configPatches": [{"op": "add", "path": "/machine"}]}

DEEP_EQUAL: dict[str, tuple[dict[str, Any], dict[str, Any], bool]] = {
    "hostname {}": ({**BASE, "hostname": {}}, BASE, True),
    "hostname source": ({**BASE, "hostname": {"source": ""}}, BASE, True),
    "hostname": ({**BASE, "hostname": {"source": "MachineName"}}, BASE, False),
    "data": ({**BASE, "data": ""}, BASE, True),
    "talosVersion": ({**BASE, "talosVersion": ""}, BASE, True),
    "no patches": ({**BASE, "configPatches": None}, BASE, True),
    "an empty text is a patch": ({**BASE, "strategicPatches": [""]}, BASE, False),
    "order": ({**BASE, "strategicPatches": ["a", "b"]}, {**BASE, "strategicPatches": ["b", "a"]}, False),
    "op": ({"configPatches": [{"op": "", "path": "/m"}]}, {"configPatches": [{"path": "/m"}]}, True),
    "path": ({"configPatches": [{"op": "", "path": None}]}, {"configPatches": [{"path": ""}]}, True),
    "nothing said": ({"configPatches": [{}]}, {"configPatches": [{"path": ""}]}, True),
    "'' and {}": (patch(""), patch({}), False),
    "'' and []": (patch(""), patch([]), False),
    "null and {}": (patch(None), patch({}), False),
    "null and none": (patch(None), NO_VALUE, True),
    "[] and none": (patch([]), NO_VALUE, False),
    "null within": (patch({"a": None}), patch({}), False),
    "'' within": (patch({"a": ""}), patch({}), False),
    "{} within": (patch({"a": {}}), patch({}), False),
    "[] within": (patch({"a": []}), patch({}), False),
    "false and 0": (patch(False), patch(0), False),
    "true and 1": (patch(True), patch(1), False),
}
"""Pairs of specs, with the result of `reflect.DeepEqual` on them.

Both were decoded into the TalosConfigSpec of cluster-api-bootstrap-provider-talos v0.6.12, with raw values as an API
server sends them: compact, keys sorted.
"""

EMPTY_LISTS = {
    "configPatches": ({**BASE, "configPatches": []}, BASE),
    "strategicPatches": ({**BASE, "strategicPatches": []}, BASE),
}
"""Pairs for which `reflect.DeepEqual` returned false, because Go distinguishes an empty list from an absent one."""


def differences(have: Any, want: Any) -> list[str]:
    return talos_config_differences(talos_fingerprints(have), talos_fingerprints(want))


@pytest.mark.parametrize("case", DEEP_EQUAL)
def test_talos_configs_are_compared_like_the_talos_provider_compares_them(case: str) -> None:
    have, want, equal = DEEP_EQUAL[case]
    assert (not differences(have, want)) == equal
    assert (not differences(want, have)) == equal
    assert find_empty_field_mismatches(talos_fingerprints(have), talos_fingerprints(want)) == set()


@pytest.mark.parametrize("case", EMPTY_LISTS)
def test_empty_list_in_a_talos_config_does_not_count_as_a_change_from_a_missing_list(case: str) -> None:
    one, other = (talos_fingerprints(spec) for spec in EMPTY_LISTS[case])
    assert talos_config_differences(one, other) == []
    assert find_empty_field_mismatches(one, other) == find_empty_field_mismatches(other, one) == {case}
    assert find_empty_field_mismatches(one, one) == set()


@pytest.mark.parametrize("empty", [{"imageFactory": {}}, {"imageFactory": {"extensions": [], "bootloader": ""}}])
def test_adding_an_empty_image_factory_field_does_not_count_as_a_talos_config_change(
    empty: dict[str, Any],
) -> None:
    one, other = talos_fingerprints({**BASE, **empty}), talos_fingerprints(BASE)
    assert talos_config_differences(one, other) == []
    assert find_empty_field_mismatches(one, other)


def test_change_to_image_factory_or_to_an_unknown_config_field_makes_a_machine_outdated() -> None:
    factory = {"imageFactory": {"extensions": ["siderolabs/drbd"], "overlay": {"name": "rpi"}}}
    assert len(differences({**BASE, **factory}, BASE)) == 1
    assert differences({**BASE, "fieldOfTomorrow": 1}, BASE)[0].startswith("controlPlaneConfig.fieldOfTomorrow ")


def test_adding_a_patch_to_an_empty_config_patch_list_counts_as_a_real_change() -> None:
    one, other = talos_fingerprints({**BASE, "configPatches": []}), talos_fingerprints(patch(1))
    assert len(talos_config_differences(one, other)) == 1
    assert find_empty_field_mismatches(one, other) == set()


JSON = st.recursive(
    st.none() | st.booleans() | st.integers(-3, 3) | st.floats(allow_nan=False, allow_infinity=False)
    | st.sampled_from(["", "a", "b"]),
    lambda inner: st.lists(inner, max_size=2) | st.dictionaries(st.sampled_from(["", "a", "b"]), inner, max_size=2),
    max_leaves=4,
)  # fmt: skip


def canonical(value: Any) -> str:
    return json.dumps(value, sort_keys=True)


@pytest.mark.thorough
@given(one=JSON, other=JSON)
@example(one={"a": ""}, other={})
@example(one={"a": None}, other={})
@example(one=[[]], other=[{}])
@example(one=True, other=1)
@example(one={"a": 1, "b": 2}, other={"b": 2, "a": 1})
def test_config_patch_values_compare_equal_exactly_when_their_json_is_equal(one: Any, other: Any) -> None:
    assert (differences(patch(one), patch(other)) == []) is (canonical(one) == canonical(other))


@pytest.mark.thorough
@given(one=st.lists(JSON, max_size=3), other=st.lists(JSON, max_size=3))
def test_patch_lists_are_compared_in_order(one: list[Any], other: list[Any]) -> None:
    def spec(values: list[Any]) -> dict[str, Any]:
        return {"configPatches": [{"op": "add", "path": "/m", "value": value} for value in values]}

    assert (differences(spec(one), spec(other)) == []) is (canonical(one) == canonical(other))


@pytest.mark.thorough
@given(spec=st.dictionaries(st.sampled_from(["configPatches", "hostname", "imageFactory", "data"]), JSON))
def test_fingerprints_contain_no_configuration_values(spec: dict[str, Any]) -> None:
    found = talos_fingerprints({**spec, "data": "SECRET", "strategicPatches": ["SECRET"]})
    assert "SECRET" not in repr(found)
    assert all(len(value) == 32 for value in found.hash_by_field.values())


# templates of MachineDeployments and MachineSets


def edited(version: str, *path: str, to: Any) -> Any:
    """Return a MachineDeployment with the template field at `path` set, or removed if `to` is None."""
    want = deployment(version)
    spec = want["spec"]["template"]["spec"]
    for key in path[:-1]:
        spec = spec.setdefault(key, {})
    spec[path[-1]] = to
    if to is None:
        del spec[path[-1]]
    return want


def changed(version: str, *path: str, to: Any) -> list[str]:
    have, want = deployment(version), edited(version, *path, to=to)
    return list(template_differences(parse_machine_template(have), parse_machine_template(want)))


ROLLS = {
    ("version",): "v1.36.0",
    ("failureDomain",): "rack-2",
    ("bootstrap", "dataSecretName"): "secret-2",
    ("bootstrap", "configRef", "name"): "workers-2",
    ("bootstrap", "configRef", "kind"): "OtherConfigTemplate",
    ("bootstrap", "configRef"): None,
    ("infrastructureRef", "name"): "metal-2",
    ("infrastructureRef", "kind"): "DevMachineTemplate",
}
IN_PLACE = {
    ("minReadySeconds",): 60,
    ("readinessGates",): [{"conditionType": "Settled"}],
    ("nodeDrainTimeout",): "10m",
    ("deletion",): {"nodeDrainTimeoutSeconds": 600},
    ("taints",): [{"key": "a"}],
    ("clusterName",): "other",
    ("providerID",): "metal://1",
}
BOTH = pytest.mark.parametrize("version", ["v1beta2", "v1beta1"])


@pytest.mark.parametrize("path", ROLLS)
@BOTH
def test_changing_one_field_that_triggers_a_rollout_is_reported_as_exactly_one_difference(
    version: str, path: tuple[str, ...]
) -> None:
    assert len(changed(version, *path, to=ROLLS[path])) == 1


@pytest.mark.parametrize("path", ROLLS | IN_PLACE)
@BOTH
def test_verify_command_and_running_workflow_agree_on_which_template_fields_trigger_a_rollout(
    version: str, path: tuple[str, ...]
) -> None:
    value = (ROLLS | IN_PLACE)[path]
    bodies = edited(version, *path, to=value), deployment(version)
    new, old = (Object(next(parse_documents(json.dumps(each), "pool.yaml"))) for each in bodies)
    replaces = any(each.effect is Effect.REPLACES for each in predict_consequences(new, old))
    assert replaces == bool(changed(version, *path, to=value))


@pytest.mark.parametrize("path", IN_PLACE)
@BOTH
def test_changing_a_field_that_cluster_api_updates_in_place_does_not_make_a_machine_outdated(
    version: str, path: tuple[str, ...]
) -> None:
    assert changed(version, *path, to=IN_PLACE[path]) == []


@pytest.mark.parametrize(("path", "group"), [(("infrastructureRef",), INFRASTRUCTURE),
                                             (("bootstrap", "configRef"), BOOTSTRAP)])  # fmt: skip
@BOTH
def test_changed_api_group_of_reference_is_a_difference(version: str, path: tuple[str, ...], group: str) -> None:
    key, value = ("apiGroup", f"x.{group}") if version == "v1beta2" else ("apiVersion", f"x.{group}/v1alpha3")
    assert len(changed(version, *path, key, to=value)) == 1


@pytest.mark.parametrize(("path", "group"), [(("infrastructureRef",), INFRASTRUCTURE),
                                             (("bootstrap", "configRef"), BOOTSTRAP)])  # fmt: skip
def test_changed_api_version_or_namespace_of_reference_is_not_a_difference(path: tuple[str, ...], group: str) -> None:
    assert changed("v1beta1", *path, "apiVersion", to=f"{group}/v1beta7") == []
    assert changed("v1beta1", *path, "namespace", to="other") == []


def test_reason_why_a_machine_is_outdated_shows_the_actual_and_the_wanted_value() -> None:
    assert changed("v1beta2", "infrastructureRef", "name", to="metal-2") == [
        "infrastructure MetalMachineTemplate metal-1, wanted MetalMachineTemplate metal-2"
    ]
    assert changed("v1beta2", "infrastructureRef", "apiGroup", to="infrastructure.example.com") == [
        f"infrastructure MetalMachineTemplate.{INFRASTRUCTURE} metal-1, "
        "wanted MetalMachineTemplate.infrastructure.example.com metal-1"
    ]
    assert changed("v1beta2", "bootstrap", "dataSecretName", to="") == ['dataSecretName absent, wanted ""']
    assert changed("v1beta2", "bootstrap", "dataSecretName", to="a") == ["dataSecretName absent, wanted a"]
    assert changed("v1beta2", "bootstrap", "configRef", "name", to="workers-2") == [
        "bootstrap TalosConfigTemplate workers-1, wanted TalosConfigTemplate workers-2"
    ]


def test_template_difference_describes_a_missing_field_as_absent() -> None:
    bare, full = deployment(), deployment()
    del bare["spec"]["template"]["spec"]["version"]
    full["spec"]["template"]["spec"] |= {"failureDomain": "rack-2", "bootstrap": {"dataSecretName": "a"}}
    bare["spec"]["template"]["spec"]["bootstrap"] = {}
    have, want = parse_machine_template(bare), parse_machine_template(full)
    fields = {"version": "v1.35.0", "dataSecretName": "a", "failureDomain": "rack-2"}
    assert template_differences(have, want) == tuple(f"{name} absent, wanted {value}" for name, value in fields.items())
    assert template_differences(want, have) == tuple(f"{name} {value}, wanted absent" for name, value in fields.items())


def test_talos_config_difference_shows_short_hashes_of_actual_and_wanted_value() -> None:
    (told,) = differences({**BASE, "data": "a"}, {**BASE, "data": "b"})
    assert re.fullmatch(r"controlPlaneConfig\.data [0-9a-f]{8}, wanted [0-9a-f]{8}", told)
    assert re.fullmatch(
        r"controlPlaneConfig\.data absent, wanted [0-9a-f]{8}", *differences(BASE, {"data": "a", **BASE})
    )


def test_machine_template_parses_equally_from_v1beta1_and_v1beta2() -> None:
    assert parse_machine_template(deployment("v1beta1")) == parse_machine_template(deployment("v1beta2"))


def test_infrastructure_machines_source_template_is_unknown_if_a_cloned_from_annotation_is_missing() -> None:
    wire = infrastructure_machine("cp-1-metal")
    origin = read_source_template(wire)
    assert origin is not None
    assert (origin.name, origin.kind, origin.group) == ("metal-1", "MetalMachineTemplate", INFRASTRUCTURE)
    del wire["metadata"]["annotations"]["cluster.x-k8s.io/cloned-from-groupkind"]
    assert read_source_template(wire) is None
