"""`export` names the safeguards that are off and what the others need, and the example has them all."""

from pathlib import Path
from typing import Any

import pytest
import yaml
from typer.testing import CliRunner

from workflows import Fault, Site, simulate
from workflows.cli import app
from workflows.safeguards import CONNECT_NOTE, NO_BMC_NOTE, describe_disabled_safeguards, describe_safeguard_needs

ROOT = Path(__file__).parents[3]
EXAMPLE = yaml.safe_load((ROOT / "rollout.yaml").read_text())
EXPANDED = Site.load(ROOT / "rollout.yaml").model_dump(by_alias=True)
(HOMELAB,) = EXPANDED["clusters"]
NO_ACCESS = dict.fromkeys(("disruptionBudgets", "localVolumes", "workloads"), False)
NO_PRECONDITIONS = NO_ACCESS | dict.fromkeys(("references", "talosctl", "hosts", "images"), False)
DOCKER = {
    "name": "lab",
    "infrastructure": {"version": "v1beta2", "machines": "DevMachine", "templates": "DevMachineTemplate"},
}
HOOKS = {"afterMachine": [{"name": "mine", "templateRef": {"name": "mine", "template": "main"}}]}
OFF = "safeguards that are off: "


def example(**keys: Any) -> Site:
    return Site.model_validate(EXPANDED | keys)


def test_example_has_every_safeguard() -> None:
    assert list(describe_disabled_safeguards(example())) == []


@pytest.mark.deep
def test_broken_daemon_set_costs_the_example_one_machine() -> None:
    run = simulate(ROOT / "rollout.yaml", changed=["homelab-workers"], faults=[Fault.broken_daemon_set()])
    assert (run.outcome, len(run.replaced)) == ("held", 1)


@pytest.mark.parametrize(
    ("keys", "lines"),
    [
        ({"protect": True}, []),
        ({"protect": False, "preconditions": NO_PRECONDITIONS}, [OFF + "protect, preconditions"]),
        ({"preconditions": {"workloads": False, "nodeTest": False}}, [OFF + "preconditions.workloads"]),
        ({"preconditions": {"hosts": False}}, [OFF + "preconditions.hosts"]),
        ({"preconditions": {"hosts": False}, "hosts": {"rebootFreed": True}}, []),
        ({"preconditions": {"hosts": False}, "clusters": [DOCKER]}, []),
        ({"clusters": [DOCKER | {"exempt": {"controlPlane": True}}]}, [OFF + "the gate for control-plane"]),
        ({"clusters": [DOCKER | {"controlPlaneProvider": "other"}]}, [OFF + "the gate for control-plane"]),
        (
            {"protect": False, "clusters": [DOCKER | {"exempt": {"machineDeployments": ["cloud"]}}]},
            [OFF + "protect, the gate for workers/cloud"],
        ),
        ({"backstop": False}, [OFF + "backstop"]),
        ({"events": {"enabled": False}}, []),
        ({"tryHooks": False}, []),
        ({"tryHooks": False, "hooks": HOOKS}, [OFF + "tryHooks"]),
        ({"protect": False, "clusters": [HOMELAB, DOCKER]}, [OFF + "protect"]),
        ({"clusters": [HOMELAB, DOCKER | {"enforce": False}]}, [f"default/lab: {OFF}enforce"]),
    ],
)
def test_line_names_the_keys_that_are_off_and_the_clusters_if_they_differ(keys: Any, lines: list[str]) -> None:
    assert [line.partition(" (")[0] for line in describe_disabled_safeguards(example(**keys))] == lines


@pytest.mark.parametrize(
    ("keys", "notes"),
    [
        ({}, [CONNECT_NOTE, NO_BMC_NOTE]),
        ({"hosts": {"rebootFreed": True}}, [CONNECT_NOTE]),
        ({"preconditions": NO_ACCESS | {"waive": ["host-power"]}}, []),
        ({"preconditions": NO_ACCESS | {"waive": ["host-power/one"]}}, [NO_BMC_NOTE]),
        ({"preconditions": NO_PRECONDITIONS, "storage": [{"kind": "longhorn", "disks": "wiped"}]}, [CONNECT_NOTE]),
        ({"clusters": [DOCKER]}, [CONNECT_NOTE]),
        ({"enforce": False, "protect": False}, []),
    ],
)
def test_notes_name_only_what_the_enabled_safeguards_need(keys: Any, notes: list[str]) -> None:
    assert list(describe_safeguard_needs(example(**keys))) == notes


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("config", "expected"),
    [
        ({"image": EXAMPLE["image"], "clusters": [DOCKER], "enforce": False}, f"{OFF}enforce (watch mode"),
        (EXAMPLE, "connect` once"),
    ],
)
def test_export_prints_them_beside_its_output(config: Any, expected: str, tmp_path: Path) -> None:
    (path := tmp_path / "rollout.yaml").write_text(yaml.safe_dump(config))
    result = CliRunner().invoke(app, ["export", "--site", str(path), "-o", "json"])
    assert result.exit_code == 0
    assert (expected in result.stderr, expected in result.stdout) == (True, False)


@pytest.mark.deep
def test_export_repeats_the_needs_for_a_new_cluster_but_not_for_a_changed_pool(tmp_path: Path) -> None:
    def names_needs(config: Any) -> bool:
        (path := tmp_path / "rollout.yaml").write_text(yaml.safe_dump(config))
        result = CliRunner().invoke(app, ["export", "--site", str(path)])
        assert (result.exit_code, "written" in result.stderr) == (0, True)
        return "connect` once" in result.stderr

    upgraded = EXAMPLE | {"defaults": EXAMPLE["defaults"] | {"version": "v1.36.2"}}
    extended = upgraded | {"clusters": [*EXAMPLE["clusters"], DOCKER]}
    assert [names_needs(config) for config in (EXAMPLE, upgraded, extended)] == [True, False, True]


def test_homelab_example_has_every_safeguard_too() -> None:
    assert list(describe_disabled_safeguards(Site.load(ROOT / "examples/homelab/rollout.yaml"))) == []
