"""`status --all` and `submit --all`."""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlencode, urlsplit

import pytest
import yaml

from guards.kube.access import WORKFLOW
from tests.support.cli.enforced import FIRST, Enforced
from tests.support.cli.fakeapi import WORKFLOWS, FakeApi, kubeconfig, status
from tests.support.cli.fixtures import Run
from tests.support.export.fleets import METAL
from tests.support.status.queue import queued
from tests.support.status.world import node, put, run

DONE = run("Succeeded", node("workers", "Succeeded", summary="rolled"), node("report", "Succeeded"))["status"]
REFUSED = run("Failed", node("report", "Failed", "main: Error (exit code 3): refused: paused"))["status"]


def configure(folder: Path, *names: str) -> None:
    clusters = [{"name": name, "infrastructure": METAL} for name in names]
    (folder / "rollout.yaml").write_text(json.dumps({"image": {"tag": "1"}, "clusters": clusters}))


def states(stdout: str) -> list[tuple[str, str]]:
    return [(row["cluster"], row["state"]) for row in json.loads(stdout)["clusters"]]


@pytest.fixture
def three(folder: Path) -> None:
    configure(folder, "c", "a", "b")


@pytest.mark.usefixtures("three")
class TestSubmit:
    @pytest.mark.thorough
    def test_submit_all_waits_for_each_clusters_run_to_end_before_creating_the_next(
        self, on: Run, api: FakeApi
    ) -> None:
        api.course = [DONE]
        result = on("submit", "--all", "--scope", "workers", "-o", "json")
        assert (result.exit_code, states(result.stdout)) == (0, [("c", "done"), ("a", "done"), ("b", "done")])
        asked = [method for method, path, _ in api.requests if path.startswith(WORKFLOWS)]
        assert asked == ["POST", "GET"] * 3
        assert [each["metadata"]["labels"]["capi-rollout/scope"] for each in api.posts()] == ["workers"] * 3

    @pytest.mark.thorough
    def test_later_runs_of_submit_all_say_when_the_first_was_created(
        self, on: Run, api: FakeApi, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        api.course, create = [DONE], api._create

        def create_with_time(body: Any) -> Any:
            created = create(body)
            created["metadata"]["creationTimestamp"] = f"2026-01-0{len(api.posts())}T00:00:00Z"
            return created

        monkeypatch.setattr(api, "_create", create_with_time)
        on("submit", "--all")
        times = [each["metadata"]["annotations"].get("capi-rollout/sequence-started-at") for each in api.posts()]
        assert times == [None, "2026-01-01T00:00:00Z", "2026-01-01T00:00:00Z"]

    def test_submit_all_stops_at_first_failed_run(self, on: Run, api: FakeApi) -> None:
        api.course = [DONE, REFUSED]
        result = on("submit", "--all", "-o", "json")
        assert (result.exit_code, states(result.stdout)) == (3, [("c", "done"), ("a", "failed"), ("b", "not-started")])
        assert len(api.posts()) == 2

    def test_submit_all_marks_cluster_failed_if_workflow_creation_is_rejected(self, on: Run, api: FakeApi) -> None:
        api.replies["POST", WORKFLOWS] = status(403, "no")
        result = on("submit", "--all")
        assert [line.split()[1] for line in result.stdout.splitlines()[1:]] == ["failed", "not-started", "not-started"]
        assert result.exit_code != 0

    def test_interrupted_submit_all_still_prints_cluster_states(self, on: Run, monkeypatch: pytest.MonkeyPatch) -> None:
        def interrupt(*_: object, **__: object) -> None:
            raise KeyboardInterrupt

        monkeypatch.setattr("workflows.submission.workflow.wait", interrupt)
        result = on("submit", "--all", "-o", "json")
        assert (result.exit_code, states(result.stdout)[:2]) == (130, [("c", "unfinished"), ("a", "not-started")])

    def test_submit_all_dry_run_prints_list_of_workflows(self, run: Run) -> None:
        items = yaml.safe_load(run("submit", "--all", "--dry-run=client", "-o", "yaml").stdout)["items"]
        assert [each["metadata"]["labels"]["capi-rollout/cluster"] for each in items] == ["c", "a", "b"]

    @pytest.mark.parametrize("command", ["submit", "status"])
    def test_all_flag_cannot_be_combined_with_cluster_flag(self, run: Run, command: str) -> None:
        assert run(command, "--all", "--cluster", "a").exit_code == 2


class Twins(Enforced):
    """A simulated cluster that supports `in` label selectors, and adds a second cluster's objects to the results of
    such queries.
    """

    def _answer(self, method: str, path: str, body: Any) -> tuple[int, Any]:
        url = urlsplit(path)
        chosen = re.fullmatch(r"(\S+) in \((.*)\)", parse_qs(url.query).get("labelSelector", [""])[0])
        if not chosen:
            return super()._answer(method, path, body)
        code, found = super()._answer(
            method, f"{url.path}?{urlencode({'labelSelector': f'{chosen[1]}=homelab'})}", body
        )
        foreign = json.loads(json.dumps(found["items"]).replace("homelab", "absent"))
        for each in foreign:
            each["metadata"]["name"] += "-absent"
        return code, found | {"items": found["items"] + foreign}


@pytest.fixture
def twins(folder: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Twins]:
    found = Twins()
    monkeypatch.setenv("KUBECONFIG", str(kubeconfig(folder / "config", found.url)))
    configure(folder, "absent", "homelab")
    yield found
    found.close()


@pytest.mark.thorough
def test_status_all_lists_unreadable_cluster_without_affecting_the_others(twins: Twins, run: Run) -> None:
    twins.commit(FIRST)
    result = run("status", "--all", "-o", "json")
    absent, held = json.loads(result.stdout)["clusters"]
    assert (absent["state"], absent["status"], held["state"]) == ("unreadable", None, "held")
    assert result.exit_code == run("status", "--cluster", "absent").exit_code != 0
    assert not [each for each in twins.seen if "%3Dhomelab" in each], "lists are shared"
    alone = twins.document("status")
    assert [held["status"][key] for key in ("pools", "machines", "gate")] == [
        alone[key] for key in ("pools", "machines", "gate")
    ]


@pytest.mark.deep
def test_status_all_reports_cluster_as_unreadable_if_listing_runs_is_forbidden(twins: Twins, run: Run) -> None:
    twins.person.advance(300)
    assert run("status", "--all").stdout.splitlines()[2].split()[:3] == ["default/homelab", "up-to-date", "enforce"]
    answer = twins.answer
    twins.answer = lambda method, path, body: status(403, "no") if "/workflows?" in path else answer(method, path, body)
    assert states(run("status", "--all", "-o", "json").stdout)[1] == ("homelab", "unreadable")


@pytest.mark.thorough
def test_queued_run_is_shown_without_a_warning_and_can_be_stopped(twins: Twins, run: Run) -> None:
    twins.commit(FIRST)
    put(twins.person, queued())
    assert states(run("status", "--all", "-o", "json").stdout)[1] == ("homelab", "queued")
    found = twins.document("status")
    assert (found["run"]["step"], {each["level"] for each in found["insights"]}) == ("queue", {"info"})
    assert "maxConcurrentClusters" in twins.cli("explain").stdout.split(". ")[0]
    twins.cli("stop")
    (spec,) = (each["spec"] for each in twins.person.list(WORKFLOW, "argo", "", dict))
    assert (spec["shutdown"], spec["activeDeadlineSeconds"]) == ("Stop", 0), "Resubmit would copy any other deadline"
