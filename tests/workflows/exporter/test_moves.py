"""A `namespace:` in the user's kustomization is reported exactly if it moves an exported object."""

import json
from pathlib import Path

import pytest
import yaml

from guards.exits import Exit
from tests.support.cli.fixtures import Run, folder, run  # noqa: F401 - the fixtures

pytestmark = pytest.mark.thorough


@pytest.mark.parametrize(
    ("overlay", "namespace", "first"),
    [
        ("capi-rollout", "argo-events", "RolloutPermit default/"),
        ("capi-rollout", "default", "ServiceAccount argo/"),
        ("argo-workflows", "workflows", "WorkflowTemplate argo/"),
        ("homelab", "clusters", "TalosConfigTemplate default/"),
        ("argo-workflows", "argo", None),
        ("homelab", "default", None),
    ],
)
def test_check_fails_only_if_an_object_moves(run: Run, overlay: str, namespace: str, first: str | None) -> None:  # noqa: F811
    run("export")
    own = Path("overlay/management", overlay, "kustomization.yaml")
    own.write_text(yaml.safe_dump(yaml.safe_load(own.read_text()) | {"namespace": namespace}))
    result = run("export", "--check", "-o", "json")
    assert result.exit_code == (Exit.REFUSED if first else 0)
    if first:
        (todo,) = json.loads(result.stdout)["kustomizations"]
        assert todo["moved"][0].startswith(first)
        assert ("Keep the line" in result.stderr) is (overlay == "homelab")
