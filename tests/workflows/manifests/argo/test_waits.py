"""The steps in which a run waits: for an approval, or for the semaphore of maxConcurrentClusters."""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.support.export.fleets import fleet
from tests.workflows.manifests.reading import part, step
from workflows import template
from workflows.exporter.overlay import render_overlay
from workflows.manifests import settings
from workflows.site import Site, SiteError, load


def site(**keys: Any) -> Site:
    return Site.model_validate(fleet(2, spread=False) | keys)


def calls(found: dict[str, Any]) -> list[str]:
    return [step["template"] for group in found["steps"] for step in group]


CLUSTERS = fleet(2, spread=False)["clusters"]
UNCHECKED = [each | {"checks": []} for each in CLUSTERS]


@pytest.mark.parametrize("more", [{}, {"approval": {"beforeWorkers": True}}, {"clusters": CLUSTERS}])
@pytest.mark.parametrize("scope", ["control-plane", "workers"])
@pytest.mark.thorough
def test_run_does_not_hold_the_max_concurrent_clusters_semaphore_while_it_is_suspended(
    scope: str, more: dict[str, Any]
) -> None:
    """Even the plainest variant gets a wait step, because it releases the semaphore while a heartbeat is missing."""
    limited = site(maxConcurrentClusters=3, **{"clusters": UNCHECKED} | more)
    spec = template.build(limited)["spec"]
    templates = {each["name"]: each for each in spec["templates"]}
    holder = templates[f"queue-{scope}"]
    assert calls(holder) == ["preflight", scope, "rounds"]
    waits = ["waiting", f"roll-{scope}"]
    assert calls(templates[f"roll-{scope}"]) == [holder["name"], scope, *waits], "watch mode and waits need no slot"
    assert "semaphores" not in spec["synchronization"]
    assert spec["activeDeadlineSeconds"] == 365 * 24 * 3600

    ((reference,), (config_map,)) = holder["synchronization"]["semaphores"], settings.semaphore_manifests(limited)
    name, key = (reference["configMapKeyRef"][field] for field in ("name", "key"))
    assert (config_map["metadata"]["name"], config_map["data"]) == (name, {key: "3"})


@pytest.mark.parametrize("keys", [{"maxConcurrentClusters": 3}, {"approval": {"beforeWorkers": True}}])
@pytest.mark.thorough
def test_workers_do_not_roll_if_the_control_planes_step_ended_the_run_after_a_wait(keys: dict[str, Any]) -> None:
    conditions = step(template.build(site(**keys)), "workers")["when"].split(" && ")
    assert "{{=(steps['control-plane'].outputs?.parameters?.['decision'] ?? '') in ['', 'roll']}}" in conditions


@pytest.mark.thorough
def test_approval_is_asked_for_this_run_and_key_and_the_scope_starts_over_only_if_the_wait_says_so() -> None:
    built = template.build(site(approval={"beforeWorkers": True}))
    ((_, approval),) = part(built, "waiting")["steps"]
    given = {each["name"]: each["value"] for each in approval["arguments"]["parameters"]}
    assert approval["when"] == "'{{inputs.parameters.suspend}}' == 'indefinite'"
    assert (given["run"], given["key"]) == ("{{workflow.uid}}", "{{inputs.parameters.key}}")

    _, (wait,), (restart,) = part(built, "roll-workers")["steps"]
    assert wait["when"] == "{{=(steps['roll'].outputs?.parameters?.['suspend'] ?? '') != ''}}"
    assert restart["when"] == (
        "{{=steps.wait.status == 'Succeeded' && (steps['wait'].outputs?.parameters?.['decision'] ?? '') == 'roll'}}"
    )
    assert {"name": "again", "value": "true"} in restart["arguments"]["parameters"]
    assert part(built, "supervise-workers")["steps"][0] == [
        {"name": "preflight", "template": "preflight", "when": "{{inputs.parameters.again}}"}
    ]


@pytest.mark.thorough
def test_no_semaphore_is_exported_without_max_concurrent_clusters() -> None:
    assert not [path for path, text in render_overlay(site()).items() if "semaphore" in text]


@pytest.mark.parametrize("keys", [{"enforce": False, "maxConcurrentClusters": 2}, {"maxConcurrentClusters": 0}])
def test_config_fails_to_load_if_max_concurrent_clusters_is_zero_or_is_set_without_enforce_mode(
    tmp_path: Path, keys: dict[str, Any]
) -> None:
    path = tmp_path / "rollout.yaml"
    path.write_text(json.dumps(fleet(1, spread=False) | keys))
    with pytest.raises(SiteError, match=r"rollout\.yaml:1: .*maxConcurrentClusters"):
        load(path)
