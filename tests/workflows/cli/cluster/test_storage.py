"""What `explain`, `plan` and `doctor` report about a cluster that has a `storage` entry."""

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from guards.shared.storage import encode_storage
from guards.simulator import faults
from tests.support.cli.enforced import CP, FIRST, Enforced, commands_in
from tests.support.cli.fakeapi import kubeconfig, status
from tests.support.cli.fixtures import Run
from tests.support.cli.guarded import apply, supervise
from tests.support.cli.installation import Installation
from tests.support.export.hooked import written
from tests.support.storage.cloudnativepg import KEPT, World, serve
from workflows import Site

pytestmark = pytest.mark.thorough
STORAGE = encode_storage([KEPT])
FEWER = "Fewer copies are alive than configured"


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> World:
    return serve(World().cluster("w1", "w2", "w3"), monkeypatch)


@pytest.mark.parametrize("active", [True, False], ids=["held by a check", "without a run"])
def test_explain_starts_with_missing_copies_and_keeps_the_rest(lab: Enforced, world: World, active: bool) -> None:
    lab.commit(FIRST)
    supervise(lab, 75, storage=STORAGE) if active else apply(lab, storage=STORAGE)
    before = lab.document("explain")
    world.wipe("w2")
    after = lab.document("explain")
    assert FEWER not in before["headline"]
    assert after["headline"].startswith(FEWER)
    assert "2 of 3 instances" in after["headline"]
    assert "pg-2" in after["headline"]
    assert before["headline"].rstrip(".") in [each.rstrip(".") for each in after["details"]]
    assert after["remedies"][1:] == before["remedies"]
    assert commands_in(lab.cli("explain").stdout)[0] == "kubectl -n db describe clusters.postgresql.cnpg.io pg"


def test_a_lost_quorum_comes_even_before_missing_copies(lab: Enforced, world: World) -> None:
    apply(lab, storage=STORAGE)
    for number in (1, 2):
        faults.cut_power(lab.person, f"{CP}-{number}")
    lab.person.advance(600)
    before = lab.document("explain")
    world.wipe("w2")
    after = lab.document("explain")
    assert "quorum" in before["headline"]
    assert (after["headline"], after["remedies"]) == (before["headline"], before["remedies"])
    assert any("pg-2" in each for each in after["details"])


def test_explain_reports_storage_that_it_cannot_read_as_unknown(lab: Enforced) -> None:
    apply(lab, storage=STORAGE)
    assert any("has all its copies is unknown" in each for each in lab.document("explain")["details"])


@pytest.fixture
def installed(request: pytest.FixtureRequest, folder: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Installation]:
    storage = [{"kind": "cloudnativepg", "disks": "kept"}] * getattr(request, "param", True)
    cluster = Installation(Site.load(written(folder, storage=storage)))
    cluster.the("Deployment", "capi-")["metadata"]["labels"] = {"cluster.x-k8s.io/provider": "cluster-api"}
    monkeypatch.setenv("KUBECONFIG", str(kubeconfig(folder / "config", cluster.url)))
    yield cluster
    cluster.close()


@pytest.mark.parametrize(
    ("installed", "gate", "warns"),
    [(True, "true", True), (True, "false", False), pytest.param(False, "true", False, marks=pytest.mark.deep)],
    indirect=["installed"],
)
def test_plan_and_doctor_warn_of_in_place_updates_beside_storage(
    run: Run,
    installed: Installation,
    gate: str,
    warns: bool,
) -> None:
    (container,) = installed.the("Deployment", "capi-")["spec"]["template"]["spec"]["containers"]
    container["args"] += [f"--feature-gates=RuntimeSDK=true,InPlaceUpdates={gate}"]
    insights = json.loads(run("plan", "-o", "json").stdout)["insights"]
    assert [each["level"] for each in insights if "does not drain" in each["impact"]] == ["warning"] * warns
    assert ("does not drain" in " ".join(run("doctor").stdout.split())) is warns


@pytest.mark.deep
def test_plan_reports_feature_gates_that_it_may_not_read_as_unknown(run: Run, installed: Installation) -> None:
    installed.replies["/apis/apps/v1/deployments"] = status(403, "forbidden")
    insights = json.loads(run("plan", "-o", "json").stdout)["insights"]
    assert [each["level"] for each in insights if "does not drain" in each["impact"]] == ["info"]
