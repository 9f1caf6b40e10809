"""Every exported pod has the security contexts that the `restricted` Pod Security Standard requires."""

from pathlib import Path
from typing import Any

import pytest
import yaml

from workflows import sensor
from workflows.exporter.overlay import render_overlay
from workflows.site import JetStream, Site

OWN = {"name": "own", "image": "example.org/tool:1", "command": ["tool"]}


def assert_restricted(pod: Any, *containers: Any) -> None:
    context = pod["securityContext"]
    assert context["runAsNonRoot"] is True
    assert context["seccompProfile"] == {"type": "RuntimeDefault"}
    for context in (each["securityContext"] for each in containers):
        assert context["allowPrivilegeEscalation"] is False
        assert context["capabilities"] == {"drop": ["ALL"]}


@pytest.mark.thorough
def test_containers_of_runs_drills_and_the_backstop_are_restricted(site: Site, tmp_path: Path) -> None:
    file = tmp_path / "hook.py"
    file.write_text(
        "from hera.workflows import Container, UserContainer\n"
        "def helper(name):\n"
        "    return [UserContainer(name=name, image='example.org/tool:1', command=['tool'])]\n"
        f"own = Container(**{OWN!r}, sidecars=helper('proxy'), init_containers=helper('fetch'))\n"
    )
    settings = {
        "enforce": True,
        "backstop": True,
        "storage": [{"kind": "rook", "disks": "wiped"}],
        "preconditions": {"talosctl": {"name": "example.org/talosctl", "tag": "v1.12.6"}},
        "hooks": {"beforeMachine": [{"name": "own", "python": f"{file}:own"}]},
    }
    files = render_overlay(Site.model_validate(site.model_dump(by_alias=True, exclude_unset=True) | settings))
    texts = (text for text in files.values() if "\nkind: WorkflowTemplate" in text)
    names = set()
    for spec in (each["spec"] for text in texts for each in yaml.load_all(text, yaml.CSafeLoader)):
        for step in spec["templates"]:
            main = [step[kind] for kind in ("script", "container") if kind in step]
            others = [*step.get("sidecars", []), *step.get("initContainers", [])]
            assert_restricted(spec | step, *main, *others)
            names |= {step["name"], *(each["name"] for each in others)}
    assert names >= {"backstop", "drill", "talosctl", "proxy", "fetch"}


def test_pods_of_the_trigger_are_restricted(site: Site, files: Any) -> None:
    for name in ("event-source", "sensor"):
        (found,) = files[f"capi-rollout/{name}-capi-rollout.yaml"]
        assert_restricted(found["spec"]["template"], found["spec"]["template"]["container"])
    bus = sensor.event_bus(site, JetStream(version="2.10.29", restricted=True))["spec"]["jetstream"]
    assert_restricted(bus, bus["containerTemplate"], bus["reloaderContainerTemplate"], bus["metricsContainerTemplate"])
