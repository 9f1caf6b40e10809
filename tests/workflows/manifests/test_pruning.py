"""No GitOps tool prunes the gate. `tests/system/cluster/policies/test_gate_prune.py` tests what its policies keep."""

from typing import Any

from workflows.gitops.objects import MACHINE_KIND_BY_HOST
from workflows.manifests.admission import infrastructure
from workflows.manifests.admission.objects import build_gate_files
from workflows.site import Site


def gate(**cluster: object) -> list[Any]:
    clusters = [{"name": "homelab", "namespace": "lab", **cluster}]
    site = Site.model_validate({"image": {"name": "r/guards", "tag": "1"}, "clusters": clusters})
    return [manifest for file in build_gate_files(site).values() for manifest in file]


def policies_for_deleting(manifests: list[Any], group: str, resource: str) -> list[Any]:
    def matches(rule: Any) -> bool:
        return (
            "DELETE" in rule["operations"]
            and group in rule["apiGroups"]
            and bool({resource, "*"} & {*rule["resources"]})
        )

    specs = [each["spec"] for each in manifests if each["kind"] == "ValidatingAdmissionPolicy"]
    return [spec for spec in specs if any(map(matches, spec["matchConstraints"]["resourceRules"]))]


def test_every_object_of_the_gate_survives_a_prune_and_the_deletion_of_its_applier() -> None:
    manifests = gate()
    assert len({each["kind"] for each in manifests}) == 4
    for each in manifests:
        annotations = each["metadata"]["annotations"]
        assert {"Prune=false", "Delete=false"} <= set(annotations["argocd.argoproj.io/sync-options"].split(","))
        assert annotations["kustomize.toolkit.fluxcd.io/prune"] == "disabled"


def test_rollout_permit_still_skips_the_dry_run_that_precedes_its_crd() -> None:
    (permit,) = (each for each in gate() if each["kind"] == "RolloutPermit")
    assert "SkipDryRunOnMissingResource=true" in permit["metadata"]["annotations"]["argocd.argoproj.io/sync-options"]


def test_policy_for_crds_has_no_parameters_whose_missing_crd_would_reject_every_deletion() -> None:
    (spec,) = policies_for_deleting(gate(), "apiextensions.k8s.io", "customresourcedefinitions")
    assert "paramKind" not in spec


def test_infrastructure_of_a_named_group_is_protected_unless_protect_is_off() -> None:
    group = "infrastructure.example.org"
    named = [{"group": group, "version": "v1", "machines": "RackMachine", "templates": "RackMachineTemplate"}]
    (spec,) = policies_for_deleting(gate(infrastructure=named), group, "rackmachines")
    assert spec["failurePolicy"] == "Fail"
    assert policies_for_deleting(gate(infrastructure=named, protect=False), group, "rackmachines") == []


def test_protect_knows_the_hosts_that_verify_knows() -> None:
    assert {(kind.group, kind.name) for kind in infrastructure.HOST_KINDS} == MACHINE_KIND_BY_HOST.keys()
