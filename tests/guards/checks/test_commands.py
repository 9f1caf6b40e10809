"""`doctor` and `plan` evaluate checks from the operator's machine; `rehearse` reports that it skips them."""

import json
import sys
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest
import yaml
from click.testing import Result
from typer.testing import CliRunner

from guards.checks.expression import CelMissing
from tests.support.api.faulty import Faulty, failure, reply
from tests.support.checks.sources import KEY, Source, b64, listing, volume
from tests.support.cli.fakeapi import kubeconfig
from tests.support.cli.fixtures import ROOT
from tests.support.cli.installation import Installation
from workflows.cli import app
from workflows.site import load

pytestmark = pytest.mark.thorough

OBJECTS = {"apiVersion": "example.org/v1", "kind": "Volume", "expression": "object.status.health == 'ok'"}
SECRET = "/api/v1/namespaces/argo/secrets/capi-rollout-kubeconfigs"


def configure(check: dict) -> None:
    site = yaml.safe_load((ROOT / "tests/support/defaults/rollout.yaml").read_text())
    Path("rollout.yaml").write_text(yaml.safe_dump(site | {"enforce": True, "checks": [{"name": "storage"} | check]}))


def cli(*arguments: str) -> Result:
    return CliRunner().invoke(app, arguments, catch_exceptions=False)


def planned() -> list[dict]:
    return [each for each in json.loads(cli("plan", "-o", "json").stdout)["insights"] if each["rule"] == "check"]


@pytest.fixture
def cluster(source: Source, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Installation]:
    monkeypatch.chdir(tmp_path)
    configure({"objects": OBJECTS})
    with closing(Installation(load("rollout.yaml"))) as installed:
        head = {"name": "capi-rollout-kubeconfigs", "namespace": "argo"}
        data = {KEY: b64(source.kubeconfig())}
        installed.replies[SECRET] = 200, {"apiVersion": "v1", "kind": "Secret", "metadata": head, "data": data}
        monkeypatch.setenv("KUBECONFIG", str(kubeconfig(tmp_path / "config", installed.url)))
        yield installed


@pytest.mark.parametrize(
    ("case", "result", "code", "level"),
    [
        ("healthy", "good", 0, "info"),
        ("unhealthy", "bad", 3, "warning"),
        ("no Secret", "bad", 3, "warning"),
        ("Secret not readable", "unknown", 0, "warning"),
        ("unreachable", "unknown", 0, "warning"),
    ],
)
def test_doctor_and_plan_report_success_only_for_a_passing_check(
    source: Source, cluster: Installation, case: str, result: str, code: int, level: str
) -> None:
    source.may.add(("list", "volumes"))
    source.script = [failure(503, "") if case == "unreachable" else listing(volume("a", "ok" if code == 0 else "bad"))]
    if case == "no Secret":
        del cluster.replies[SECRET]
    if case == "Secret not readable":
        cluster.replies[SECRET] = 403, {"message": "forbidden"}
    done = cli("doctor", "-o", "json")
    rows = [row["result"] for row in json.loads(done.stdout)["checks"] if row["check"] == "health-checks"]
    assert (rows, done.exit_code) == ([result], code)
    assert [each["level"] for each in planned()] == [level]


@pytest.mark.parametrize(
    ("query", "results"), [('absent(ALERTS{alertname="X"})', ["good", "unknown"]), ("healthy", ["good"])]
)
def test_doctor_warns_about_a_promql_check_that_queries_the_alerts_metric(
    source: Source, cluster: Installation, query: str, results: list[str]
) -> None:
    source.script = [failure(403, "")]  # `doctor` also asks for the control plane's Nodes
    with closing(Faulty()) as server:
        server.script = [reply(200, {"status": "success", "data": {"resultType": "scalar", "result": [1.5, "1"]}})]
        configure({"prometheus": {"url": server.url, "query": query}})
        rows = json.loads(cli("doctor", "-o", "json").stdout)["checks"]
    assert [row["result"] for row in rows if row["check"] == "health-checks"] == results


def test_plan_does_not_contact_the_url_of_a_health_check_that_is_configured_but_not_yet_installed(
    source: Source, cluster: Installation
) -> None:
    source.script = [listing(volume("a"))]
    with closing(Source()) as other:
        configure({"prometheus": {"url": other.url, "query": "up"}})
        assert [each["level"] for each in planned()] == ["warning", "info"]
        assert other.connections == []


def test_rehearse_names_the_checks_that_it_assumes_to_pass(source: Source, cluster: Installation) -> None:
    assert cli("rehearse", "--only", "homelab-workers", "--save", "saved.yaml").exit_code == 0
    done = cli("rehearse", "--snapshot", "saved.yaml", "--only", "homelab-workers")
    assert (done.exit_code, source.connections) == (0, [])
    assert "(storage)" in done.stdout


def test_plan_warns_that_check_was_not_evaluated_if_cel_library_is_not_installed(
    cluster: Installation, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(sys.modules, "cel_expr_python", None)
    (found,) = planned()
    assert found["level"] == "warning"
    assert "could not be evaluated from this machine, which is not a pass" in found["what"]
    assert CelMissing.COMMAND in found["what"]
