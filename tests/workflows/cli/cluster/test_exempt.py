"""Tests of pools that are exempt from the gate, or that use OnDelete or maxSurge 1.

No command reports an exempt pool as held, and `plan` predicts the run's result.
"""

import json
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
import yaml

from guards.shared.naming import PAUSED_ANNOTATION
from tests.support.cli.enforced import CP, FIRST, SECOND, Enforced
from tests.support.cli.fakeapi import kubeconfig
from tests.support.cli.fixtures import ROOT, Run
from tests.support.cli.guarded import apply, supervise
from tests.support.cli.installation import Installation
from tests.support.simulator import permit_edits
from tests.support.status.world import RUN
from tests.workflows.cli.cluster.test_fleet import configure, states
from workflows.site import load

pytestmark = pytest.mark.thorough

KEYS = {CP: "control-plane", SECOND: f"workers/{SECOND}"}


def exempt(lab: Enforced, pool: str) -> None:
    """Exempt the pool, give it maxSurge 1, and start its rollout."""
    apply(lab, exempt=KEYS[pool])
    lab.person.admission.exempt_pool_names.add(pool)
    lab.person.pool(pool).max_surge = 1
    lab.person.servers.add(pool)
    lab.person.change_pool_spec(pool, config="2")
    lab.person.advance(60)


def write_site(folder: Path, **exempt: object) -> None:
    site = yaml.safe_load((ROOT / "tests/support/defaults/rollout.yaml").read_text())
    site["clusters"][0]["exempt"] = exempt
    (folder / "rollout.yaml").write_text(yaml.safe_dump(site))


@pytest.mark.parametrize("pool", [pytest.param(CP, marks=pytest.mark.deep), SECOND])
def test_status_explain_and_plan_do_not_report_an_exempt_pool_as_blocked_or_its_max_surge_as_wrong(
    lab: Enforced, run: Run, folder: Path, pool: str
) -> None:
    exempt(lab, pool)
    for verb in ("status", "explain", "plan"):
        done = lab.cli(verb)
        assert done.exit_code == 0, done.stdout
        assert "held" not in done.stdout, done.stdout
        assert "maxSurge" not in done.stdout, done.stdout
    configure(folder, "homelab")
    assert states(run("status", "--all", "-o", "json").stdout)[0][1] != "held"


@pytest.mark.parametrize("pool", KEYS)
def test_gate_open_rejects_exempt_pool(lab: Enforced, pool: str) -> None:
    exempt(lab, pool)
    for target in (("--pool", pool), ("--machine", f"{pool}-2")):
        done = lab.cli("gate", "open", "--reason", "x", "--yes", *target)
        assert done.exit_code != 0
        assert "exempt" in done.stderr
        assert permit_edits.status(lab.person) == {}


@pytest.mark.parametrize(("pool", "paused"), [(CP, True), (SECOND, False)])
def test_brake_command_does_not_pause_an_exempt_worker_pool_and_reports_that_it_is_exempt(
    lab: Enforced, pool: str, paused: bool
) -> None:
    exempt(lab, pool)
    done = lab.cli("brake", "--yes")
    assert (PAUSED_ANNOTATION in lab.person.pool(pool).annotations) == paused
    assert ("exempt" in done.stderr) == (not paused)


@pytest.mark.parametrize("others", [True, False])
@pytest.mark.parametrize("strategy", [{"strategy": "OnDelete"}, {"max_surge": 1}])
def test_plan_predicts_the_runs_result_for_a_pool_with_an_unsupported_rollout_strategy(
    lab: Enforced, strategy: dict[str, Any], others: bool
) -> None:
    for name, value in strategy.items():
        setattr(lab.person.pool(SECOND), name, value)
    lab.commit(SECOND, *[FIRST] * others)
    plan, refused = lab.document("plan"), "max_surge" in strategy and not others
    assert plan["exit"] == 3 * refused
    assert (plan["decision"] == "roll") == others
    assert "paused" not in lab.cli("status").stdout
    announced = [each["level"] for each in plan["insights"] if each["rule"] in ("strategy", "max-surge")]
    assert announced == (["error" if refused else "warning"] if "max_surge" in strategy else [])
    assert supervise(lab, 240, checks="").exit == (3 if announced else 0)
    assert (len(lab.outdated(FIRST)), len(lab.outdated(SECOND))) == (0, 2)


@pytest.mark.deep
def test_status_does_not_count_outdated_machines_of_an_on_delete_pool_as_updated(lab: Enforced) -> None:
    lab.person.pool(SECOND).strategy = "OnDelete"
    lab.commit(SECOND)
    assert {each["name"]: each["updated"] for each in lab.document("status")["pools"]}[SECOND] == 0
    assert "OnDelete" in lab.cli("explain").stdout


def test_stop_command_does_not_claim_that_the_gate_blocks_an_exempt_control_plane(lab: Enforced) -> None:
    exempt(lab, CP)
    supervise(lab, 1, step="control-plane", checks="", exempt=KEYS[CP])
    text = lab.cli("stop").stdout
    assert RUN in text
    assert "held" not in text
    assert "exempt" in text


@pytest.mark.deep
@pytest.mark.parametrize("key", [{"controlPlane": True}, {"machineDeployments": ["homelab-workers"]}])
def test_rehearse_command_succeeds_for_an_exempt_pool_with_max_surge_1(
    run: Run, folder: Path, key: dict[str, object]
) -> None:
    write_site(folder, **key)
    assert run("rehearse", "--cluster", "homelab", "--save", "saved.yaml").exit_code == 0
    saved = yaml.safe_load((folder / "saved.yaml").read_text())
    (pool,) = (each for each in (saved["controlPlane"], *saved["workers"]) if each.get("exempt"))
    pool["maxSurge"] = 1
    (folder / "saved.yaml").write_text(yaml.safe_dump(saved))
    played = json.loads(run("rehearse", "--snapshot", "saved.yaml", "-o", "json").stdout)
    assert played["exit"] == 0, played["sentence"]
    assert "exempt" in played["summary"], played["sentence"]
    assert not [line for line in played["lines"] if "granted" in line["text"] and pool["name"] in line["text"]]


@pytest.fixture
def installed(folder: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Installation]:
    write_site(folder, machineDeployments=["homelab-workers"], controlPlane=True)
    with closing(Installation(load(folder / "rollout.yaml"))) as found:
        monkeypatch.setenv("KUBECONFIG", str(kubeconfig(folder / "config", found.url)))
        yield found


def problems(run: Run) -> dict[str, tuple[str, str]]:
    rows = json.loads(run("doctor", "-o", "json").stdout)["checks"]
    return {row["check"]: (row["result"], row["seen"]) for row in rows if row["result"] != "good"}


@pytest.mark.deep
def test_doctor_accepts_unsupported_provider_version_if_the_control_plane_is_exempt_from_the_gate(
    installed: Installation, run: Run
) -> None:
    (container,) = installed.the("Deployment", "cacppt")["spec"]["template"]["spec"]["containers"]
    container["image"] = container["image"].replace("0.5.13", "0.5.12")
    assert list(problems(run)) == ["connection", "undrained", "notify", "backstop"]


@pytest.mark.usefixtures("installed")
def test_doctor_warns_about_exemption_for_nonexistent_machine_deployment(run: Run, folder: Path) -> None:
    write_site(folder, machineDeployments=["homelab-workers", "homelab-worker"], controlPlane=True)
    found = problems(run)
    assert found["exempt"][0] == "unknown"
    assert "homelab-worker" in found["exempt"][1]
    assert "holds the exempt pool workers/homelab-worker " in found["admission-gate"][1]


@pytest.mark.usefixtures("installed")
def test_doctor_fails_if_the_admission_policy_exempts_a_pool_that_the_config_file_does_not(
    run: Run, folder: Path
) -> None:
    write_site(folder, machineDeployments=["homelab-workers"])
    result, seen = problems(run)["admission-gate"]
    assert result == "bad"
    assert "exempts control-plane" in seen
