"""Which Machines a MachineHealthCheck selects, and after how long without a node it remediates one."""

from datetime import timedelta
from typing import Any

import pytest

from guards.core.model import MachineHealthCheck
from guards.kube.capi.health_checks import match_health_checks, parse_health_check, selects_machine
from guards.kube.errors import Malformed
from tests.support.kube.wire import metadata


def check(spec: dict[str, Any] | None = None, name: str = "boot", cluster: str = "homelab") -> dict[str, Any]:
    head = {"kind": "MachineHealthCheck", "metadata": metadata("MachineHealthCheck", name)}
    return {**head, "spec": {"clusterName": cluster, **(spec or {})}}


STARTUP: dict[str, tuple[str, dict[str, Any], int | None]] = {
    "absent": ("v1beta2", {}, 600),
    "seconds": ("v1beta2", {"checks": {"nodeStartupTimeoutSeconds": 1800}}, 1800),
    "no seconds": ("v1beta2", {"checks": {"nodeStartupTimeoutSeconds": 0}}, None),
    "absent in the older version": ("v1beta1", {}, 600),
    "10m0s": ("v1beta1", {"nodeStartupTimeout": "10m0s"}, 600),
    "1h0m1.5s": ("v1beta1", {"nodeStartupTimeout": "1h0m2.5s"}, 3602),
    "2000ms": ("v1beta1", {"nodeStartupTimeout": "2000ms"}, 2),
    "0s": ("v1beta1", {"nodeStartupTimeout": "0s"}, None),
    "0": ("v1beta1", {"nodeStartupTimeout": "0"}, None),
    "for ever": ("v1beta1", {"nodeStartupTimeout": "9999999h"}, 2**31 - 1),
}


@pytest.mark.parametrize("case", STARTUP)
def test_node_startup_timeout_is_parsed_in_both_api_versions(case: str) -> None:
    """Check parsing of the node startup timeout: zero disables it, and the default is Cluster API's ten minutes."""
    version, spec, expected = STARTUP[case]
    found = parse_health_check(check(spec), version).startup_timeout
    assert (None if found is None else int(found.total_seconds())) == expected


@pytest.mark.parametrize("written", ["10", "10m x", "m10", "-5m", "m" * 41])
def test_invalid_node_startup_timeout_raises_malformed(written: str) -> None:
    with pytest.raises(Malformed) as caught:
        parse_health_check(check({"nodeStartupTimeout": written}), "v1beta1")
    told = f"nodeStartupTimeout is '{written[:40]}', expected a duration like 10m0s"
    assert str(caught.value) == f"MachineHealthCheck default/boot: {told}"
    assert caught.value.field_path == ("spec", "nodeStartupTimeout")


def expression(operator: str, *values: str) -> dict[str, Any]:
    return {"matchExpressions": [{"key": "zone", "operator": operator, **({"values": [*values]} if values else {})}]}


SELECTORS: dict[str, tuple[dict[str, Any], str]] = {
    "everything": ({}, "none a b"),
    "a label": ({"matchLabels": {"zone": "a"}}, "a"),
    "two labels": ({"matchLabels": {"zone": "a", "disk": "ssd"}}, ""),
    "In": (expression("In", "a", "c"), "a"),
    "NotIn": (expression("NotIn", "a", "c"), "none b"),
    "Exists": (expression("Exists"), "a b"),
    "DoesNotExist": (expression("DoesNotExist"), "none"),
    "an operator of tomorrow": (expression("Near", "a"), "none a b"),
    "a label and an expression": ({"matchLabels": {"zone": "b"}, **expression("In", "a")}, ""),
}


@pytest.mark.parametrize("case", SELECTORS)
def test_machine_health_check_selects_machines_by_match_labels_and_match_expressions(case: str) -> None:
    """Check selector matching.

    An unknown operator counts as a match, because the MachineHealthCheck might remediate the machine.
    """
    selector, expected = SELECTORS[case]
    row = parse_health_check(check({"selector": selector}), "v1beta2")
    machines = {"none": {"role": "x"}, "a": {"zone": "a"}, "b": {"zone": "b"}}
    assert [name for name, labels in machines.items() if selects_machine(row, labels)] == expected.split()


def test_machine_health_checks_of_a_cluster_are_listed_by_name_each_with_the_machines_that_it_selects() -> None:
    only_a = {"selector": {"matchLabels": {"zone": "a"}}}
    rows = [
        parse_health_check(item, "v1beta2")
        for item in (check(name="z"), check(only_a, name="b"), check(name="other", cluster="homelab-2"))
    ]
    ten = timedelta(minutes=10)
    assert match_health_checks(rows, "homelab", iter([("w-1", {"zone": "a"}), ("w-2", {})])) == (
        MachineHealthCheck("b", ten, ("w-1",)),
        MachineHealthCheck("z", ten, ("w-1", "w-2")),
    )
