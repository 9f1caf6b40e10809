"""How `plan` treats a reference to a machine template that the repository does not apply: an error if the template is
clearly missing, otherwise reported as not checked.
"""

import json
from pathlib import Path

import pytest
import yaml

from tests.support.checks.config import METAL
from tests.support.plan.removals import Manifests, compare
from tests.support.verify import topology
from tests.support.verify.trees import CLUSTER, committed, flux, newer, report, written
from tests.workflows.gitops.changes.test_files import errors
from workflows import template
from workflows.plan.document import of_files
from workflows.plan.summaries import format_headline
from workflows.site import load
from workflows.verify.form import ReportFormat
from workflows.verify.render import render_report

pytestmark = pytest.mark.thorough

DOCUMENTS = CLUSTER.split("---\n")
TEMPLATE = "---\n" + next(each for each in DOCUMENTS if "\nkind: MetalMachineTemplate\n" in each)
POOLS = "---\n".join(each for each in DOCUMENTS if "\nkind: MetalMachineTemplate\n" not in each)
OUTSIDE = {"lab/all.yaml": POOLS, "by.yaml": flux("lab", "lab")}
APART = OUTSIDE | {"metal/template.yaml": TEMPLATE, "metal.yaml": flux("metal", "metal")}
INSIDE = OUTSIDE | {"lab/template.yaml": TEMPLATE}


def pointed(pool: str, old: str = "MetalMachineTemplate, name: homelab", new: str = "") -> Manifests:
    head, name, rest = POOLS.partition(f"name: homelab-{pool}\n")
    assert old in rest
    return {"lab/all.yaml": head + name + rest.replace(old, new or f"{old}x", 1)}


@pytest.mark.parametrize("tree", [INSIDE, APART], ids=["inside", "apart"])
@pytest.mark.parametrize(
    "after",
    [
        pointed("workers"),
        pointed("cp", "MetalMachineTemplate\n    name: homelab"),
        pointed("workers", "name: homelab-v1"),
        pointed("workers", "MetalMachineTemplate"),
    ],
    ids=["workers", "control-plane", "bootstrap", "kind"],
)
def test_misspelt_template_reference_makes_the_plan_infeasible(
    tree: Manifests, after: Manifests, tmp_path: Path
) -> None:
    found = of_files(compare(tmp_path, tree, after))
    assert (found.exit, [each.rule for each in found.insights]) == (3, ["missing-template"])


@pytest.mark.deep
def test_verify_reports_a_misspelt_template_reference_in_sarif(tmp_path: Path) -> None:
    written(committed(written(tmp_path, INSIDE)), pointed("workers"))
    (run,) = json.loads(render_report(report(tmp_path), ReportFormat.SARIF))["runs"]
    assert [each["ruleId"] for each in run["results"] if each["level"] == "error"] == ["missing-template"]


@pytest.mark.deep
def test_missing_template_names_the_correction_before_the_waiver(tmp_path: Path) -> None:
    [missing] = of_files(compare(tmp_path, INSIDE, pointed("workers"))).insights
    assert "list its file in the kustomization, if there is one; or to waive it" in missing.cause


@pytest.mark.parametrize("tree", [OUTSIDE, APART | {"metal/template.yaml": TEMPLATE.replace("homelab", "south")}])
def test_template_that_is_managed_outside_the_repository_is_reported_as_not_checked(
    tree: Manifests, tmp_path: Path
) -> None:
    found = of_files(compare(tmp_path, tree, pointed("workers")))
    assert format_headline(found.clusters[0]) == (
        "feasible: 4 machines to replace; not checked: MetalMachineTemplate default/homelabx"
    )


@pytest.mark.deep
def test_references_that_cannot_be_checked_share_one_warning(tmp_path: Path) -> None:
    found = of_files(compare(tmp_path, OUTSIDE, {"lab/all.yaml": POOLS.replace("homelab-v1", "homelab-v2")}))
    (warning,) = [each for each in found.insights if each.rule == "reference"]
    assert (warning.level, "applied from outside this tree" in warning.cause) == ("warning", True)
    assert "MetalMachineTemplate default/homelab" in warning.cause


@pytest.mark.deep
@pytest.mark.parametrize("after", [{"lab/all.yaml": POOLS}, pointed("workers")], ids=["same", "renamed"])
def test_plan_does_not_report_a_machine_template_that_was_never_in_the_repository_as_missing(
    after: Manifests, tmp_path: Path
) -> None:
    renamed = {"lab/all.yaml": after["lab/all.yaml"].replace("homelab-v1", "homelab-v2")}
    found = of_files(compare(tmp_path, OUTSIDE, renamed))
    assert {each.rule for each in found.insights} == {"reference", "parallel-deployments", "no-effect"}


def test_plan_reports_a_missing_template_as_not_checked_if_a_remote_kustomize_base_may_provide_it(
    tmp_path: Path,
) -> None:
    remote = {"metal/kustomization.yaml": "resources: [template.yaml, 'https://git.example.org/metal.git//base']\n"}
    assert of_files(compare(tmp_path, APART | remote, pointed("workers"))).clusters[0].not_checked


def test_plan_reports_a_new_template_as_missing_if_no_kustomization_lists_its_file(tmp_path: Path) -> None:
    before = APART | {"metal/kustomization.yaml": "resources: [template.yaml]\n"}
    after = pointed("workers") | {"metal/new.yaml": TEMPLATE.replace("homelab", "homelabx")}
    assert errors(compare(tmp_path / "unlisted", before, after)) == {"missing-template"}
    listed = {"metal/kustomization.yaml": "resources: [template.yaml, new.yaml]\n"}
    assert errors(compare(tmp_path / "listed", before, after | listed)) == set()


def test_plan_reports_an_error_if_a_commit_removes_a_template_that_is_still_in_use(tmp_path: Path) -> None:
    assert errors(compare(tmp_path, INSIDE, {"lab/template.yaml": ""})) == {"missing-template"}


@pytest.mark.deep
def test_plan_reports_an_existing_typo_in_a_template_name_only_if_the_commit_triggers_a_rollout(
    tmp_path: Path,
) -> None:
    before = INSIDE | pointed("workers")
    assert compare(tmp_path / "idle", before, {"README.md": "Notes\n"}).notices == ()
    assert errors(compare(tmp_path / "rolls", before, newer("workers", text=before["lab/all.yaml"]))) == {
        "missing-template"
    }


def test_misspelt_template_reference_in_a_cluster_class_makes_the_plan_infeasible(tmp_path: Path) -> None:
    after = topology.changed("class.yaml", "name: config", "name: confg")
    assert "missing-template" in errors(compare(tmp_path, topology.TREE, after))


@pytest.mark.parametrize(("waiver", "code"), [("missing-template/homelabx", 0), ("missing-template/other", 3)])
def test_plan_ignores_a_missing_template_if_the_workflow_template_waives_that_precondition(
    waiver: str, code: int, tmp_path: Path
) -> None:
    clusters = [{"name": "homelab", "infrastructure": METAL, "enforce": True}]
    config = {"image": {"tag": "1"}, "clusters": clusters, "preconditions": {"waive": [waiver]}}
    site = load(written(tmp_path, {"rollout.yaml": yaml.safe_dump(config)}) / "rollout.yaml")
    before = INSIDE | {"lab/run.yaml": yaml.safe_dump(template.build(site))}
    assert of_files(compare(tmp_path / "tree", before, pointed("workers"))).exit == code
