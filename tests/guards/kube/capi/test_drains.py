"""Parsing the node drain timeout, after which Cluster API proceeds with an undrained machine."""

from typing import Any

import pytest

from guards.kube.capi.teardown import read_drain_timeout
from guards.kube.errors import Malformed

WRITTEN: dict[str, tuple[str, dict[str, Any], int | None]] = {
    "absent": ("v1beta2", {}, None),
    "seconds": ("v1beta2", {"deletion": {"nodeDrainTimeoutSeconds": 900}}, 900),
    "no seconds": ("v1beta2", {"deletion": {"nodeDrainTimeoutSeconds": 0}}, None),
    "absent in the older version": ("v1beta1", {}, None),
    "15m0s": ("v1beta1", {"nodeDrainTimeout": "15m0s"}, 900),
    "0s": ("v1beta1", {"nodeDrainTimeout": "0s"}, None),
}


def deployment(machine: dict[str, Any]) -> dict[str, Any]:
    return {"kind": "MachineDeployment", "metadata": {"name": "w"}, "spec": {"template": {"spec": machine}}}


@pytest.mark.parametrize("case", WRITTEN)
def test_drain_timeout_is_parsed_and_zero_or_absent_means_unlimited(case: str) -> None:
    version, machine, expected = WRITTEN[case]
    found = read_drain_timeout(deployment(machine), version)
    assert (None if found is None else found.total_seconds()) == expected


def test_invalid_drain_timeout_error_names_the_field() -> None:
    with pytest.raises(Malformed) as caught:
        read_drain_timeout(deployment({"nodeDrainTimeout": "soon"}), "v1beta1")
    assert "nodeDrainTimeout is 'soon'" in str(caught.value)
