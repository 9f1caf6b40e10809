"""The programs that the manual and the examples of ca08c55c offered for copying still work."""

import json
import runpy
import shutil
from pathlib import Path

import pytest
import yaml

from tests.workflows.manifests.reading import part
from workflows import workflow_template

pytestmark = pytest.mark.thorough

HERE = Path(__file__).parent


@pytest.fixture
def config(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return yaml.safe_load(json.loads((HERE / "releases/ca08c55c.json").read_text())["enforced.yaml"])


def test_customize_function_still_changes_the_template_and_inserts_its_step(config):
    shutil.copy(HERE / "programs/customize.py", ".")
    Path("rollout.yaml").write_text(yaml.safe_dump(config | {"customize": "customize.py:customize"}))
    template = workflow_template("rollout.yaml")
    assert template["spec"]["podPriorityClassName"] == "system-cluster-critical"
    assert part(template, "workers")["nodeSelector"] == {"role": "management"}
    steps = [group[0]["name"] for group in part(template, "rollout")["steps"]]
    assert steps[steps.index("workers") - 1] == "announce"


def test_staged_upgrade_still_builds_its_three_rollout_steps(config):
    common = {"trigger": False, "infrastructure": config["clusters"][0]["infrastructure"]}
    clusters = [common | {"name": "staging"}, common | {"name": "production"}]
    Path("rollout.yaml").write_text(yaml.safe_dump(config | {"clusters": clusters}))
    template = runpy.run_path(str(HERE / "programs/staged_upgrade.py"))["template"].to_dict()
    rollouts = {}
    for task in part(template, "upgrade")["dag"]["tasks"]:
        if part(template, task["template"]).get("serviceAccountName") == "capi-rollout-submitter":
            rollouts[task["name"]] = task["depends"]
    assert rollouts == {"staging": "staging-synced", "production": "production-synced", "roll-back": "revert-synced"}
