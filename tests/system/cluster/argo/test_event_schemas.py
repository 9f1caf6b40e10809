"""Tests that the exported Argo Events objects match the pinned version's JSON schema, because its
CRDs accept any key.
"""

import json
from collections.abc import Callable
from pathlib import Path

import pytest
import yaml

from ci.cluster.settings import pins
from tests.support.export.schemas import problems, strict
from tests.system.cluster.support.management import ROOT
from workflows.exporter.overlay import render_overlay
from workflows.site import Site, load

pytestmark = pytest.mark.cluster("tools")


@pytest.mark.parametrize("kind", ["EventSource", "Sensor", "EventBus"])
def test_exported_argo_events_objects_have_no_unknown_keys(kind: str, go_module: Callable[[str], Path]) -> None:
    module = go_module(f"github.com/argoproj/argo-events@{pins()['ARGO_EVENTS_VERSION']}")
    definitions = strict(json.loads((module / "api/jsonschema/schema.json").read_text())["definitions"])
    schema = {"$ref": f"#/definitions/io.argoproj.events.v1alpha1.{kind}", "definitions": definitions}
    config = load(ROOT / "tests/support/defaults/rollout.yaml").model_dump(by_alias=True)
    config["clusters"] = [*config["clusters"], config["clusters"][0] | {"namespace": "lab", "overlay": None}]
    jetstream = {"version": "2.10.29", "volumeSize": "1Gi", "restricted": True}
    config["events"] = {"eventBus": {"name": "rollouts", "jetstream": jetstream}}
    texts = [text for text in render_overlay(Site.model_validate(config)).values() if f"\nkind: {kind}\n" in text]

    (document,) = [each for text in texts for each in yaml.safe_load_all(text)]
    assert problems(document, schema) == []
    assert problems(document | {"spce": {}}, schema) != []
