"""Shorthand in the config file: pool defaults, and the accepted forms of a patch."""

import json
from pathlib import Path
from typing import Any

import pytest
import yaml
from jsonschema import Draft202012Validator
from typer.testing import CliRunner

from workflows.cli import app
from workflows.site import Pool, SiteError, load, schema

SITE = """\
image: {tag: "1"}
defaults:
  version: v1.36.1
  talosVersion: v1.13
  strategicPatches:
  - machine: {time: {disabled: true}}
clusters:
- name: lab
  infrastructure: {version: v1beta2, machines: DevMachine, templates: DevMachineTemplate}
  workers:
  - name: plain
    replicas: 2
    machineTemplate: lab
  - name: own
    replicas: 2
    machineTemplate: lab
    version: v1.35.0
    strategicPatches:
"""
FORMS = {
    "text": '- "machine: {sysctls: {a: \\"1\\"}}"',
    "mapping": '- machine: {sysctls: {a: "1"}}',
    "file": "- file: patches/sysctls.yaml",
}
PATCH = 'machine: {sysctls: {a: "1"}}\n'
MISTAKES = {
    "a field that Talos has not": (
        "- machine: {instal: {}}",
        "19: unknown key machine.instal; the closest is install",
    ),
    "in a text, where it stands": ("- |\n  machine:\n    instal: {}", "21: unknown key machine.instal"),
    "in a file": ("- file: bad.yaml", "/bad.yaml:2: unknown key machine.kubelt; the closest is kubelet"),
    "no such file": ("- file: none.yaml", "/none.yaml cannot be read (No such file or directory)"),
    "no YAML": ('- "machine: ["', ": the patch is not YAML: "),
    "nothing": ('- ""', "19: the patch is empty"),
    "an operation": ("- - {op: ad, path: /machine/time}", "19: an operation needs an op (add, replace, "),
    "no patch at all": ("- 3", "19: the strategic patch has no keys, expected a mapping of "),
}


def written(folder: Path, patches: str) -> Path:
    (folder / "patches").mkdir()
    (folder / "patches/sysctls.yaml").write_text(PATCH)
    (folder / "bad.yaml").write_text("machine:\n  kubelt: {}\n")
    path = folder / "rollout.yaml"
    path.write_text(SITE + "".join(f"    {line}\n" for line in patches.splitlines()))
    return path


def pools(path: Path) -> tuple[Pool, ...]:
    return load(path).clusters[0].workers


def read(pool: Pool) -> list[Any]:
    return [yaml.safe_load(patch) for patch in pool.strategic_patches]


@pytest.mark.parametrize("form", FORMS)
def test_pool_inherits_defaults_and_appends_its_own_patches(form: str, tmp_path: Path) -> None:
    plain, own = pools(written(tmp_path, FORMS[form]))

    assert (plain.version, own.version, own.talos_version) == ("v1.36.1", "v1.35.0", "v1.13")
    shared = {"machine": {"time": {"disabled": True}}}
    assert read(plain) == [shared]
    assert read(own) == [shared, yaml.safe_load(PATCH)], "Talos applies them in this order"


def test_talos_patch_in_the_config_file_may_be_a_list_of_json6902_operations(tmp_path: Path) -> None:
    operation = {"op": "remove", "path": "/machine/time"}
    _, own = pools(written(tmp_path, f"- - {json.dumps(operation)}"))

    assert read(own)[1] == [operation]


@pytest.mark.parametrize("case", MISTAKES)
def test_invalid_talos_patch_is_a_config_file_error(case: str, tmp_path: Path) -> None:
    """An invalid Talos patch must fail on load, or the error would surface only after the old
    machine has been wiped.
    """
    patch, expected = MISTAKES[case]

    with pytest.raises(SiteError) as caught:
        load(written(tmp_path, patch))

    first, told = str(caught.value).split("\n", 1)
    assert first.endswith("1 error")
    assert expected in told


def test_error_in_the_pool_defaults_is_reported_once_not_once_per_pool(tmp_path: Path) -> None:
    path = written(tmp_path, FORMS["text"])
    path.write_text(path.read_text().replace("talosVersion: v1.13", "talosVersion: 1.13").replace("time:", "tim:"))

    with pytest.raises(SiteError) as caught:
        load(path)

    assert str(caught.value).splitlines()[1:] == [
        f"  {path}:6: unknown key machine.tim; the closest is time",
        f"  {path}:4: defaults.talosVersion: seen '1.13', expected a Talos version that starts with v, like v1.10",
    ]


def test_schema_command_prints_the_schema_file_referenced_by_example_config(repository: Path) -> None:
    first, *_ = (repository / "rollout.yaml").read_text().splitlines()
    named = repository / first.removeprefix("# yaml-language-server: $schema=")

    assert CliRunner().invoke(app, ["schema"]).stdout == named.read_text()


def test_json_schema_accepts_valid_configs_and_flags_invalid_ones(repository: Path, tmp_path: Path) -> None:
    editor = Draft202012Validator(json.loads(schema()))

    def marked(text: str) -> list[str]:
        return [error.json_path for error in editor.iter_errors(yaml.safe_load(text))]

    assert marked((repository / "rollout.yaml").read_text()) == []
    assert [marked(f"{SITE}    {patch}") for patch in FORMS.values()] == [[]] * len(FORMS)
    assert marked(SITE.replace("replicas: 2", "replicas: two") + "    - 3") == [
        "$.clusters[0].workers[0].replicas",
        "$.clusters[0].workers[1].replicas",
        "$.clusters[0].workers[1].strategicPatches[0]",
    ]
