"""The manifests exported for `enforce` and `workerOrder`.

tests/system/cluster/policies/test_gate_cases.py tests the policy itself.
"""

from pathlib import Path
from typing import Any

import pytest
from pydantic import ValidationError

from guards.flags import read_parameters
from tests.support.verify.trees import compared
from tests.workflows.manifests.test_rbac import granted
from workflows import export, template
from workflows.exporter.overlay import render_initial_kustomizations, render_overlay
from workflows.manifests import rbac
from workflows.manifests.admission import objects
from workflows.manifests.settings import format_site_values
from workflows.site import Site

BINDING, POLICY = "ValidatingAdmissionPolicyBinding", "ValidatingAdmissionPolicy"


def with_clusters(site: Site, *clusters: dict[str, Any], **keys: Any) -> Site:
    """Return the example config with one copy of its cluster for each given dict of overrides."""
    document = site.model_dump(by_alias=True)
    base = document["clusters"][0] | {"overlay": None}
    return Site.model_validate(document | keys | {"clusters": [base | each for each in clusters]})


def workers(site: Site, *names: str, **keys: str) -> list[dict[str, Any]]:
    return [site.clusters[0].workers[0].model_dump(by_alias=True) | {"name": name} | keys for name in names]


def gate(site: Site, kind: str) -> dict[str, Any]:
    found = (each for documents in objects.build_gate_files(site).values() for each in documents)
    return {each["metadata"]["name"]: each for each in found if each["kind"] == kind}


def run_parameters(site: Site, cluster: str) -> Any:
    return read_parameters({"clusterName": cluster, "siteValues": format_site_values(site)})


@pytest.mark.parametrize(
    ("of_site", "of_cluster", "enforced"),
    [(False, None, False), (False, True, True), (True, None, True), (True, False, False)],
)
def test_enforce_setting_turns_on_the_gate_manifests_the_run_parameter_and_the_rbac_rules_together(
    site: Site, of_site: bool, of_cluster: bool, enforced: bool
) -> None:
    site = with_clusters(site, {"enforce": of_cluster}, enforce=of_site)
    assert bool(objects.build_gate_files(site)) is enforced
    assert run_parameters(site, "homelab").enforce is enforced
    assert ("rolloutpermits" in repr(rbac.build_manifests(site))) is enforced
    assert run_parameters(site, "unlisted").enforce is False


@pytest.mark.thorough
def test_config_without_enforce_exports_no_gate_objects(watch_site: Site) -> None:
    assert [path for path, text in render_overlay(watch_site).items() if "permit" in text.lower()] == []


@pytest.mark.thorough
def test_exported_cluster_api_objects_are_identical_in_watch_and_enforce_mode(
    files: Any, watch_site: Site, parsed: Any
) -> None:
    watched = {name: documents for name, documents in parsed(watch_site).items() if name.startswith("homelab/")}
    assert len(watched) == 3
    assert watched == {name: files[name] for name in watched}


def test_each_policy_selects_only_the_enforced_clusters_of_its_namespace(site: Site) -> None:
    site = with_clusters(site, {"name": "a"}, {"name": "b", "enforce": False}, {"name": "b", "namespace": "lab"})
    selected = {
        name: policy["spec"]["matchConstraints"]["objectSelector"]["matchExpressions"][0]["values"]
        for name, policy in gate(site, POLICY).items()
    }
    assert selected == {"capi-rollout-gate.default": ["a"], "capi-rollout-gate.lab": ["b"]}
    assert list(gate(site, BINDING)) == ["capi-rollout-gate.default.a", "capi-rollout-gate.lab.b"]
    access = granted(rbac.build_manifests(site))["capi-rollout-runner", "default"]
    assert {each[1:] for each in access if each[0] == "capi-rollout.github.io"} == {
        ("rolloutpermits", "get", "capi-rollout-a"),
        ("rolloutpermits/status", "update", "capi-rollout-a"),
    }


def test_policy_binding_sync_wave_is_after_its_dependencies_and_before_cluster_objects(files: Any) -> None:
    order = ("CustomResourceDefinition", "RolloutPermit", POLICY, BINDING, "TalosConfigTemplate")
    by_kind = {each.get("kind"): each for documents in files.values() for each in documents}
    waves = [int(by_kind[kind]["metadata"]["annotations"]["argocd.argoproj.io/sync-wave"]) for kind in order]
    assert waves == sorted(set(waves))
    assert "status" not in by_kind["RolloutPermit"]


@pytest.mark.parametrize(("given", "order"), [([], ("b", "a")), (["md.0", "a"], ("md.0", "a"))])
def test_worker_pool_rollout_order_defaults_to_their_order_in_the_config(
    site: Site, given: list[str], order: tuple[str, ...]
) -> None:
    site = with_clusters(site, {"workers": workers(site, "b", "a"), "workerOrder": given})
    assert run_parameters(site, "homelab").worker_order == order


@pytest.mark.parametrize("bad", [{"workerOrder": ["a", "a"]}, {"workerOrder": ["a,b"]}, {"enforce": "false"}])
def test_invalid_worker_order_or_enforce_setting_raises_a_validation_error(site: Site, bad: dict[str, Any]) -> None:
    with pytest.raises(ValidationError, match=next(iter(bad))):
        with_clusters(site, bad)


@pytest.mark.thorough
def test_export_warns_about_misspelt_name_in_list_of_exempt_pools(site: Site, tmp_path: Path) -> None:
    site = with_clusters(site, {"exempt": {"machineDeployments": ["homelab-worker", "gpu"]}})
    (note,) = (each for each in export(site, tmp_path).notes if each.startswith("exempt."))
    assert note.endswith("homelab-worker is not listed in its workers, did you mean homelab-workers?")


@pytest.mark.thorough
def test_a_misspelt_name_in_worker_order_is_reported(site: Site, tmp_path: Path) -> None:
    notes = export(with_clusters(site, {"workerOrder": ["homelab-worker"]}), tmp_path).notes
    assert "did you mean homelab-workers?" in notes[-1]


@pytest.mark.thorough
def test_export_prints_the_kubectl_command_to_run_when_enforce_mode_is_turned_on_or_off(
    site: Site, watch_site: Site, tmp_path: Path
) -> None:
    enabled, _health_patch = export(site, tmp_path).notes
    assert f"kubectl apply -f {tmp_path}/overlay/management/capi-rollout/gate-crd.yaml" in enabled
    assert export(site, tmp_path).notes == ()

    (disabled,) = export(watch_site, tmp_path).notes
    assert disabled.startswith("The gate ends for default/homelab."), "a misspelt name has the same effect"
    assert disabled.partition("applied: ")[2].split(" && ") == [
        "kubectl delete validatingadmissionpolicybinding capi-rollout-gate.default.homelab",
        "kubectl delete validatingadmissionpolicy capi-rollout-gate.default",
        "sleep 5",
        "kubectl -n default delete --ignore-not-found rolloutpermits.capi-rollout.github.io capi-rollout-homelab",
    ]
    assert list(tmp_path.rglob("gate-*")) == []


@pytest.mark.parametrize("modes", [(True, True), (True, False), (False, False)])
def test_workflow_template_description_explains_watch_or_enforce_mode_only_if_a_cluster_uses_it(
    site: Site, modes: tuple[bool, bool]
) -> None:
    site = with_clusters(site, {"name": "a", "enforce": modes[0]}, {"name": "b", "enforce": modes[1]})
    text = template.build(site)["metadata"]["annotations"]["workflows.argoproj.io/description"]
    assert ("permits" in text) == any(modes)
    assert ("holds nothing back" in text) == (not all(modes))
    assert "default/b" not in text


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("before", "after", "errors"), [(True, True, 0), (False, False, 2), (True, False, 2), (False, True, 2)]
)
def test_verify_lets_a_commit_change_several_worker_pools_only_if_enforce_mode_is_on_and_stays_on(
    site: Site, before: bool, after: bool, errors: int, tmp_path: Path
) -> None:
    """Gates of another cluster, or of a cluster with the same name in another namespace, do not count."""

    def tree(enforce: bool, version: str) -> dict[str, str]:
        cluster = site.clusters[0].model_dump(by_alias=True)
        cluster["controlPlane"]["version"] = version
        cluster |= {"enforce": enforce, "workers": workers(site, "a", "b", version=version)}
        changed = with_clusters(site, cluster, {"name": "neighbour"}, {"namespace": "lab"})
        return {
            str(path): text for path, text in (render_overlay(changed) | render_initial_kustomizations(changed)).items()
        }

    found = compared(tmp_path, tree(before, "v1.36.1"), tree(after, "v1.36.2"))
    assert [each.rule for each in found] == ["parallel-deployments"] * errors
