"""Tests of the behavior that all ready-made hooks share."""

import importlib
import inspect
import re
import textwrap

import pytest
import yaml

from guards.shared.argo.hooks import HOOK_INPUTS, Phase


@pytest.mark.parametrize("name", ["etcd_snapshot", "silence"])
def test_config_example_in_each_ready_made_hooks_docstring_names_real_hooks_and_valid_inputs(name: str) -> None:
    module = importlib.import_module(f"examples.hooks.{name}")
    (block,) = re.findall(r"^    hooks:\n(?:     .*\n)+", module.__doc__, re.MULTILINE)
    phases = yaml.safe_load(textwrap.dedent(block))["hooks"]
    assert len({entry["name"] for (entry,) in phases.values()}) == 1, "`prepared` needs the same name"
    for phase, (entry,) in phases.items():
        file, attribute = entry["python"].split(":")
        assert phase in set(Phase)
        assert file == f"hooks/{name}.py"
        hook = getattr(module, attribute)
        if function := getattr(hook, "wrapped_function", None):
            parameters = inspect.signature(function).parameters
            assert {key for key, each in parameters.items() if each.default is each.empty} <= HOOK_INPUTS.keys()
            assert entry.get("with", {}).keys() <= parameters.keys() - HOOK_INPUTS.keys()
            assert "{{" not in inspect.getsource(function), "Argo would read it as a template tag"
        else:
            assert {each.name for each in hook.inputs} <= HOOK_INPUTS.keys()
