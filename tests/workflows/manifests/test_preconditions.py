"""The mounts and RBAC rules exported for `preconditions.images` and `preconditions.disruptionBudgets`, and when `plan`
reads the workload kubeconfig Secret.
"""

from pathlib import Path
from typing import Any

import pytest
import yaml

from guards.kube.access import Kind
from guards.shared.check_specs import SECRETS_FOLDER
from guards.shared.preconditions import Probe
from tests.support.checks.config import METAL, query
from tests.support.core.builders import old, parameters, snapshot
from tests.support.probes.workers import Stored
from workflows import template
from workflows.manifests.checks import CLUSTER_WIDE, precondition_rules_by_namespace
from workflows.plan.preconditions import evaluate_preconditions
from workflows.site import Site, SiteError, load


def loaded(folder: Path, **preconditions: Any) -> Site:
    cluster = {"name": "homelab", "infrastructure": METAL, "checks": [query(secret="token")]}
    document = {"image": {"tag": "1"}, "enforce": True, "preconditions": preconditions, "clusters": [cluster]}
    (folder / "rollout.yaml").write_text(yaml.safe_dump(document))
    return load(folder / "rollout.yaml")


def steps_with(site: Site, secret: str) -> set[str]:
    steps = (each for each in template.build(site)["spec"]["templates"] if "script" in each)
    path = f"{SECRETS_FOLDER}/{secret}"
    return {each["name"] for each in steps if path in [m["mountPath"] for m in each["script"].get("volumeMounts", ())]}


@pytest.mark.thorough
def test_kubeconfig_secret_for_disruption_budgets_is_mounted_in_preflight_and_the_rollout_steps(
    tmp_path: Path,
) -> None:
    site = loaded(tmp_path, disruptionBudgets={"secret": "reader"})
    assert steps_with(site, "reader") == {"preflight", "control-plane", "workers"} | steps_with(site, "token")
    assert "preflight" not in steps_with(site, "token")


@pytest.mark.parametrize(("switch", "long_form"), [(True, {"secret": "capi-rollout-kubeconfigs"}), (None, True)])
def test_disruption_budgets_are_on_unless_the_file_says_false(tmp_path, switch, long_form):
    expected = loaded(tmp_path, disruptionBudgets=long_form).preconditions
    assert loaded(tmp_path, disruptionBudgets=switch).preconditions == expected
    assert expected.disruption_budgets
    assert not loaded(tmp_path, disruptionBudgets=False).preconditions.disruption_budgets


def test_config_fails_to_load_if_the_disruption_budget_precondition_uses_the_admin_kubeconfig(tmp_path: Path) -> None:
    with pytest.raises(SiteError, match=r"preconditions\.disruptionBudgets\.secret"):
        loaded(tmp_path, disruptionBudgets={"secret": "homelab-kubeconfig"})


@pytest.mark.parametrize("images", [False, True])
def test_rbac_allows_listing_sidero_environments_only_if_images_precondition_is_enabled(
    tmp_path: Path, images: bool
) -> None:
    found = precondition_rules_by_namespace(loaded(tmp_path, references=True, images=images)).get(CLUSTER_WIDE, ())
    assert any(rule.allows("list", "metal.sidero.dev", "environments") for rule in found) is images


@pytest.mark.parametrize(("applied", "expected"), [(False, []), (True, [("argo", "reader")])])
def test_plan_reads_the_kubeconfig_secret_only_if_the_installed_workflow_template_names_it(
    applied: bool, expected: list
) -> None:
    read = []

    class Recording(Stored):
        def get(self, _kind: Kind, namespace: str, name: str) -> dict:
            read.append((namespace, name))
            return {}

    asked = parameters(preconditions="disruptionBudgets=reader", workflowNamespace="argo")
    found = evaluate_preconditions(
        Recording([]), asked, snapshot(old("w-1")), applied=applied
    ).probe_results.outcomes_by_probe
    assert ([each.status for each in found[Probe.DISRUPTION_BUDGETS]], read) == (["unknown"], expected)
