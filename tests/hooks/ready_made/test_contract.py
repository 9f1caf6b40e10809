"""Tests of the behavior that all ready-made hooks share."""

import importlib
import inspect
import json
import re
import textwrap
from typing import Any

import pytest
import yaml

from examples.hooks import cloudnativepg, longhorn, rook
from guards.shared.hooks import VALUES, Phase
from tests.hooks.ready_made.workload import Workload

DESTRUCTIVE = pytest.mark.parametrize(
    "hook", [rook.purge, longhorn.replace, cloudnativepg.destroy], ids=["rook", "longhorn", "cloudnativepg"]
)
NUMBERS = json.dumps({"osds": [0], "disks": {"default-disk": True}, "claims": ["pg-2"]})


@pytest.mark.parametrize("name", ["etcd_snapshot", "silence", "rook", "longhorn", "cloudnativepg"])
def test_config_example_in_each_ready_made_hooks_docstring_names_real_hooks_and_valid_inputs(name: str) -> None:
    module = importlib.import_module(f"examples.hooks.{name}")
    (block,) = re.findall(r"^    hooks:\n(?:     .*\n)+", module.__doc__, re.MULTILINE)
    phases = yaml.safe_load(textwrap.dedent(block))["hooks"]
    assert len({entry["name"] for (entry,) in phases.values()}) == 1, "`prepared` needs the same name"
    for phase, (entry,) in phases.items():
        file, attribute = entry["python"].split(":")
        assert (phase in set(Phase), file) == (True, f"hooks/{name}.py")
        hook = getattr(module, attribute)
        if function := getattr(hook, "wrapped_function", None):
            parameters = inspect.signature(function).parameters
            assert {key for key, each in parameters.items() if each.default is each.empty} <= VALUES.keys()
            assert entry.get("with", {}).keys() <= parameters.keys() - VALUES.keys()
            assert "{{" not in inspect.getsource(function), "Argo would read it as a template tag"
        else:
            assert {each.name for each in hook.inputs} <= VALUES.keys()


@DESTRUCTIVE
@pytest.mark.parametrize("prepared", ["", "{", "null", "[]", "{}", "a log line", NUMBERS])
def test_destructive_hook_refuses_to_run_without_valid_output_from_its_before_machine_hook(
    workload: Workload, hook: Any, prepared: str
) -> None:
    workload.refuses(hook, "were recorded for workers-old.*then close the replacement", prepared=prepared)
    assert workload.commands == []


@DESTRUCTIVE
def test_destructive_hook_runs_no_command_if_the_machine_was_updated_in_place(workload: Workload, hook: Any) -> None:
    workload.run(hook, successor="workers-old", prepared="")
    assert workload.commands == []
