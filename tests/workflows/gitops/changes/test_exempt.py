"""Tests of `verify` and `plan --git` for pools exempt from the gate, and for pools that use OnDelete or a nonzero
maxSurge in enforce mode.
"""

from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from tests.support.plan.enforced import GATED, SITE, change
from tests.support.status.world import Person, parameters, reader
from tests.support.verify.trees import CLUSTER, KUSTOMIZED, compared, newer, ruled
from workflows import template
from workflows.gitops.rules.pools import check_pools
from workflows.live.mode import DetectedMode
from workflows.plan.ahead import preview_run
from workflows.plan.document import build_live_plan, of_files
from workflows.site import Site

pytestmark = pytest.mark.thorough

WORKERS = {"machineDeployments": ["homelab-workers"]}
SURGE = ('maxSurge: "0%"', "maxSurge: 1")


def with_template(text: str, exempt: dict[str, object], **more: object) -> str:
    document = SITE.model_dump(by_alias=True) | more
    document["clusters"][0]["exempt"] = exempt
    return f"{text}---\n{yaml.safe_dump(template.build(Site.model_validate(document)))}"


@pytest.mark.parametrize(
    ("exempt", "reported"),
    [
        ({}, {"homelab-workers", "homelab-cp"}),
        (WORKERS, {"homelab-cp"}),
        ({"controlPlane": True}, {"homelab-workers"}),
        ({"machineDeployments": ["homelab-workers-2"]}, {"homelab-workers", "homelab-cp"}),
    ],
)
def test_verify_does_not_report_an_unsafe_strategy_or_size_in_a_pool_that_is_exempt_from_the_gate(
    tmp_path: Path, exempt: dict[str, object], reported: set[str]
) -> None:
    text = with_template(CLUSTER.replace(*SURGE).replace("replicas: 3", "replicas: 1"), exempt)
    assert {each.subject.partition("/")[2] for each in ruled(tmp_path, {"x.yaml": text}, check_pools)} == reported


@pytest.mark.parametrize(("text", "level"), [(GATED, "warning"), (CLUSTER, "error")], ids=["enforce", "watch"])
def test_verify_reports_ondelete_workers_as_a_warning_in_enforce_mode_and_an_error_in_watch_mode(
    tmp_path: Path, text: str, level: str
) -> None:
    found = ruled(tmp_path, {"x.yaml": text.replace("type: RollingUpdate", "type: OnDelete")}, check_pools)
    assert {each.subject.split()[0]: each.severity for each in found} == {
        "MachineDeployment": level,
        "TalosControlPlane": "error",
    }


@pytest.mark.deep
@pytest.mark.parametrize(("exempt", "parallel"), [({}, True), (WORKERS, False)])
def test_verify_does_not_count_an_exempt_pool_when_it_checks_for_parallel_rollouts_in_watch_mode(
    tmp_path: Path, exempt: dict[str, object], parallel: bool
) -> None:
    text = with_template(CLUSTER, exempt, enforce=False)
    found = compared(
        tmp_path, KUSTOMIZED | {"lab/all.yaml": text}, {"lab/all.yaml": text.replace("v1.36.1", "v1.36.2")}
    )
    assert any(each.rule == "parallel-deployments" for each in found) == parallel


def test_plan_reports_that_a_pool_exempt_from_the_gate_can_roll_out_without_permits(tmp_path: Path) -> None:
    text = with_template(GATED.replace(*SURGE), WORKERS)
    files = change(tmp_path, text, newer("workers", text=text))
    offline = of_files(files)
    assert (offline.exit, offline.insights, [each.exempt for each in offline.clusters[0].pools]) == (0, (), [True])

    mode = DetectedMode(is_enforcing=True, installed_parameters=parameters(exempt="workers/homelab-workers"))
    live = replace(reader(Person(cluster="homelab", enforce=True)), mode=mode)
    live.poller.observer.parameters = mode.resolve_parameters(parameters())
    plan = build_live_plan(preview_run(live, parameters(), files))
    assert (plan.exit, plan.unread, [each.exempt for each in plan.pools]) == (0, (), [True])
    assert [each.rule for each in plan.insights] == ["note"]


@pytest.mark.parametrize(("others", "level", "code"), [(True, "warning", 0), (False, "error", 3)])
def test_plan_treats_max_surge_one_as_an_error_only_if_no_other_pool_changes_in_the_commit(
    tmp_path: Path, others: bool, level: str, code: int
) -> None:
    text = GATED.replace(*SURGE)
    after = {"lab/all.yaml": text.replace("v1.36.1", "v1.36.2")} if others else newer("workers", text=text)
    found = of_files(change(tmp_path, text, after))
    assert (found.exit, [each.level for each in found.insights if each.rule == "max-surge"]) == (code, [level])


@pytest.mark.parametrize(("old", "new", "count"), [({}, WORKERS, 1), ({}, {"controlPlane": True}, 1), (WORKERS, {}, 0)])
def test_plan_warns_of_a_commit_that_exempts_a_pool(tmp_path: Path, old: dict, new: dict, count: int) -> None:
    found = of_files(change(tmp_path, with_template(GATED, old), {"lab/all.yaml": with_template(GATED, new)}))
    assert [(each.rule, each.level) for each in found.insights] == [("gate", "warning")] * count


@pytest.mark.parametrize(("installed", "count"), [("", 1), ("workers/homelab-workers", 0)])
def test_plan_warns_of_a_pool_that_only_the_local_file_exempts(installed: str, count: int) -> None:
    mode = DetectedMode(is_enforcing=True, installed_parameters=parameters(exempt=installed))
    live = replace(reader(Person(cluster="homelab", enforce=True)), mode=mode)
    live.poller.observer.parameters = mode.resolve_parameters(parameters())
    plan = build_live_plan(preview_run(live, parameters(exempt="workers/homelab-workers")))
    assert sum("becomes exempt" in each.cause for each in plan.insights) == count
