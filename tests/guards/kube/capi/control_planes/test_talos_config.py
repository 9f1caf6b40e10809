"""Comparing nested fields of Talos configurations: real changes, and values that are empty on one side only."""

from typing import Any

import pytest

from guards.kube.capi.fingerprints import find_empty_field_mismatches, talos_config_differences, talos_fingerprints

OVERLAY = {"name": "rpi", "options": {}}


def factory(**fields: Any) -> dict[str, Any]:
    return {"imageFactory": fields}


@pytest.mark.parametrize(
    ("have", "want", "apart"),
    [
        (factory(overlay={}), {}, {"imageFactory.overlay"}),
        (factory(overlay=OVERLAY), factory(overlay={"name": "rpi"}), {"imageFactory.overlay.options"}),
        (factory(extensions=[], bootloader="a"), factory(bootloader="a"), {"imageFactory.extensions"}),
        (factory(extensions=[], bootloader="a"), factory(bootloader="b"), set()),
    ],
)
def test_empty_versus_absent_field_is_reported_only_if_it_is_the_sole_difference_between_two_configs(
    have: dict[str, Any], want: dict[str, Any], apart: set[str]
) -> None:
    one, other = talos_fingerprints(have), talos_fingerprints(want)
    assert find_empty_field_mismatches(one, other) == find_empty_field_mismatches(other, one) == apart
    assert bool(talos_config_differences(one, other)) is not bool(apart)


@pytest.mark.parametrize(
    ("have", "want", "equal"),
    [
        ([{"name": "a", "tag": ""}], [{"name": "a"}], True),
        ([{}, {"name": "a"}], [{"name": "a"}, {}], False),
        ([{}, {"name": "a"}], [{"name": "a"}], False),
    ],
)
def test_list_comparison_ignores_empty_fields_of_elements_but_not_element_order(
    have: Any, want: Any, equal: bool
) -> None:
    one, other = (talos_fingerprints(factory(extensions=value)) for value in (have, want))
    assert (talos_config_differences(one, other) == []) is equal


@pytest.mark.parametrize("other", [{"op": "remove"}, {"path": "/cluster"}, {"value": 2}])
def test_talos_configs_differ_if_a_patch_has_a_different_op_path_or_value(other: dict[str, Any]) -> None:
    patch = {"op": "add", "path": "/machine", "value": 1}
    one, changed = (talos_fingerprints({"configPatches": [each]}) for each in (patch, patch | other))
    assert talos_config_differences(one, one) == []
    assert len(talos_config_differences(one, changed)) == 1
