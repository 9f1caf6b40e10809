"""`rehearse --site` and `simulate` play the same rollout of a config file, and refuse the same ones."""

import json
from pathlib import Path
from typing import Any

import pytest
import yaml

from guards.exits import Exit
from tests.support.cli.fixtures import Run
from workflows import RunError, simulate

pytestmark = [pytest.mark.thorough, pytest.mark.filterwarnings("ignore::UserWarning")]

METAL = {"version": "v1alpha3", "machines": "MetalMachine", "templates": "MetalMachineTemplate"}
PODS = {"cluster": "workload", "apiVersion": "v1", "kind": "Pod", "namespace": "shop", "expression": "object.status.up"}
CONTROL_PLANE = {"name": "cp", "replicas": 3}
WEB = {"name": "web", "replicas": 1}
EXPORTED = {"overlay": "lab", "infrastructure": METAL, "controlPlane": CONTROL_PLANE}
DEFAULTS = {"version": "v1.35.2", "talosVersion": "v1.12", "machineTemplate": "metal"}


def config(folder: Path, cluster: dict[str, Any], **keys: Any) -> Path:
    image = {"name": "registry.acme.test/guards", "tag": "1"}
    path = folder / "rollout.yaml"
    path.write_text(yaml.safe_dump({"image": image, "clusters": [{"name": "lab"} | cluster]} | keys))
    return path


def rehearsed(run: Run, path: Path, *flags: str) -> dict[str, Any]:
    result = run("rehearse", "--site", str(path), *flags, "-o", "json")
    assert result.stdout, result.stderr
    return json.loads(result.stdout)


def log_of(rehearsal: dict[str, Any]) -> list[list[str]]:
    """Return the words of each line, as `SimulatedRun.log` has them."""
    rows = []
    for line in rehearsal["lines"]:
        minutes, seconds = divmod(line["elapsed"], 60)
        rows.append([f"+{minutes // 60}:{minutes % 60:02}:{seconds:02}", line["step"], *line["text"].split()])
    return rows


def hook(name: str) -> dict[str, Any]:
    return {"name": name, "templateRef": {"name": "ops", "template": name}}


@pytest.mark.deep
@pytest.mark.parametrize(
    ("cluster", "keys", "expected"),
    [
        pytest.param(
            {"workers": [{"name": "b", "replicas": 2, "approval": {"afterFirstMachine": True}}, WEB | {"name": "a"}]},
            {
                "windows": ["sat 22:00 6h"],
                "soak": "10m",
                "checks": [{"name": "shop", "objects": PODS}],
                "hooks": {"beforeMachine": [hook("z"), hook("y")]},
            },
            "a person approves",
            id="waits",
        ),
        pytest.param({"workers": [WEB]}, {"enforce": False}, "deleting 1 (web-1)", id="watch mode"),
        pytest.param(
            {"controlPlane": CONTROL_PLANE, "workers": [{"name": "cp", "replicas": 2, "soak": "1h"}]},
            {},
            "[soak]",
            id="a pool with the control plane's name",
        ),
    ],
)
def test_both_give_the_same_permits_at_the_same_times(
    run: Run, folder: Path, cluster: dict[str, Any], keys: dict[str, Any], expected: str
) -> None:
    path = config(folder, cluster, **keys)
    rehearsal, simulated = rehearsed(run, path), simulate(path)
    assert log_of(rehearsal) == [line.split() for line in simulated.log.splitlines()]
    assert (rehearsal["exit"], rehearsal["simulatedSeconds"]) == (0, int(simulated.duration.total_seconds()))
    assert expected in simulated.log


@pytest.mark.deep
def test_rehearsal_removes_machines_only_in_the_window(run: Run, folder: Path) -> None:
    rehearsal = rehearsed(run, config(folder, {"workers": [WEB]}, windows=["sat 22:00 6h"]), "--only", "web")
    first_removal = next(line for line in rehearsal["lines"] if "deleting 1" in line["text"])
    assert first_removal["at"].startswith("2026-01-10T22:")
    assert "starting on a Monday at 00:00 UTC" in rehearsal["summary"]


def test_both_refuse_a_window_that_is_too_short_for_a_replacement(run: Run, folder: Path) -> None:
    path = config(folder, {"workers": [WEB]}, windows=["sat 22:00 1m"])
    rehearsal, simulated = rehearsed(run, path), simulate(path)
    assert rehearsal["exit"] == simulated.exit_code == Exit.REFUSED
    assert ({finding.rule for finding in simulated.findings}, simulated.replaced) == ({"no-window"}, ())


@pytest.mark.deep
def test_chart_leaves_out_the_wait_for_the_first_window(run: Run, folder: Path) -> None:
    path = config(folder, {"workers": [WEB]}, windows=["sat 22:00 6h"])
    chart = run("rehearse", "--site", str(path), "--only", "web", "--compare").stdout
    _, without_gate, with_gate = next(row for row in chart.splitlines() if row.startswith("web-1")).split()
    assert without_gate.startswith("██")
    assert with_gate.startswith("██")
    assert "the chart begins at the first removal, after 142 h" in chart


@pytest.mark.parametrize(
    ("pool", "cause"),
    [
        ({"version": "v1.36.0"}, "v1.36.0"),
        ({"strategicPatches": [{"machnie": {"install": {"disk": "/dev/sda"}}}]}, "machnie"),
    ],
)
def test_both_refuse_the_pools_that_export_refuses(run: Run, folder: Path, pool: dict[str, Any], cause: str) -> None:
    path = config(folder, EXPORTED | {"workers": [WEB | pool]}, defaults=DEFAULTS)
    for result in (run("export", "--site", str(path)), run("rehearse", "--site", str(path))):
        assert result.exit_code == Exit.USAGE
        assert cause in result.stderr
    with pytest.raises(RunError, match=cause):
        simulate(path)


@pytest.mark.parametrize(("provider", "version"), [("talos", "v1.36.0"), ("kubeadm", "v1.34.0")])
def test_run_refuses_the_versions_of_pools_that_are_not_exported(
    run: Run, folder: Path, provider: str, version: str
) -> None:
    pools = {"controlPlane": CONTROL_PLANE | {"version": "v1.35.2"}, "workers": [WEB | {"version": version}]}
    path = config(folder, pools, controlPlaneProvider=provider)
    rehearsal, simulated = rehearsed(run, path), simulate(path)
    assert rehearsal["exit"] == simulated.exit_code == Exit.REFUSED
    assert [finding.rule for finding in simulated.findings] == ["version-skew"]
    assert simulated.replaced == ()


@pytest.mark.deep
def test_each_pool_goes_to_its_own_next_patch_release(folder: Path) -> None:
    pools = {"controlPlane": CONTROL_PLANE | {"version": "v1.35.2"}, "workers": [WEB | {"version": "v1.34.7"}]}
    simulated = simulate(config(folder, pools), changed=["web"])
    assert simulated.succeeded, simulated.message
    assert "v1.34.8" in simulated.log


@pytest.mark.deep
def test_both_replace_only_the_control_plane_of_a_cluster_without_workers(run: Run, folder: Path) -> None:
    path = config(folder, {"controlPlane": CONTROL_PLANE, "workers": []})
    simulated = simulate(path)
    assert (simulated.outcome, simulated.replaced) == ("succeeded", ("cp-1", "cp-2", "cp-3"))
    assert log_of(rehearsed(run, path)) == [line.split() for line in simulated.log.splitlines()]

    result = run("rehearse", "--site", str(path), "--fault", "stuck@workers")
    assert result.exit_code == Exit.USAGE
    assert "lab has no workers" in result.stderr
