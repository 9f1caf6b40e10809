"""Compare the gate policy of a file that names the provider `talos` with that of a file that names none."""

from typing import Any

from workflows.manifests.admission.validations import DELETE_NEEDS_PERMIT


def assert_holds_other_providers_too(unnamed: dict[str, Any], talos: dict[str, Any]) -> None:
    """Assert that the spec `unnamed` has every rule of the spec `talos`, and adds only those for other providers."""
    rest = {"variables": None, "validations": None}
    assert unnamed | rest == talos | rest

    expected = {variable["name"]: variable["expression"] for variable in talos["variables"]}
    both_kinds = "'TalosControlPlane,KubeadmControlPlane'"
    expected["startsUpdate"] = expected["startsUpdate"].replace("'TalosControlPlane'", both_kinds)
    variables = {variable["name"]: variable["expression"] for variable in unnamed["variables"]}
    del variables["remediating"], variables["providerDeletes"]
    assert variables == expected

    rules = [validation["expression"] for validation in talos["validations"]]
    assert any("mayHaveLastCopy" in rule for rule in rules), "the hold of a MachineHealthCheck"
    assert [validation["expression"] for validation in unnamed["validations"]] == [*rules, DELETE_NEEDS_PERMIT]
