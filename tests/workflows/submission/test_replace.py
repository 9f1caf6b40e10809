"""`submit --replace` against a simulated cluster. The tests play the run: they write its phase and its go-ahead."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from click.testing import Result
from hera.workflows import Steps, Workflow
from typer.testing import CliRunner

from guards.core.permits import Permit
from guards.flags import BadInput, read_submit_parameters
from guards.kube.access import MACHINE, WORKFLOW
from guards.kube.api.client import Client
from guards.kube.argo.shown import read_shown
from guards.kube.errors import Conflict, Forbidden, Unreachable
from guards.kube.permits import read_gate, write_gate
from guards.shared.naming import ATTENDED_UNTIL, STOP_AFTER_MACHINE
from guards.simulator import faults
from tests.support.cli.enforced import Enforced
from tests.support.cli.fakeapi import FakeApi, kubeconfig
from tests.support.cli.fixtures import ROOT, Run
from tests.support.cli.simulated import DONE
from tests.support.status.world import node, run
from workflows import MaybeSubmitted, RunError, Site, rollout, simulate, submit
from workflows.cli import app

Object = dict[str, Any]
RUNNING = run("Running", node("workers", "Running"))["status"]
REFUSED = run("Failed", node("report", "Failed", "main: Error (exit code 3): too many are down"))["status"]


class Played(Enforced):
    """A cluster whose run does what `script` says: one entry for each pause of the command."""

    def __init__(self) -> None:
        super().__init__()
        self.script: list[Callable[[], object]] = []
        self.deletes: list[str] = []
        self.on_delete = self.deletes.append
        self.machine = self.machines()[-1]["metadata"]
        self.name = self.machine["name"]

    def machines(self) -> list[Object]:
        return self.person.list(MACHINE, "default", "cluster.x-k8s.io/deployment-name=storage", dict)

    def workflows(self) -> list[Object]:
        return self.person.list(WORKFLOW, "argo", "", dict)

    def ends(self, name: str) -> None:
        self.edit(status=RUNNING)

    def edit(self, *, annotations: Object | None = None, spec: Object | None = None, **fields: Object) -> Object:
        (workflow,) = self.workflows()
        workflow["metadata"]["annotations"] |= annotations or {}
        workflow["spec"] |= spec or {}
        return self.person.update(WORKFLOW, "argo", workflow | fields)

    def go_ahead(self, seconds: float = 60, **changes: Any) -> None:
        now, name = self.person.now(), self.workflows()[0]["metadata"]["name"]
        permit = Permit("Machine", self.name, self.machine["uid"], granted_at=now, go_ahead_of=name)
        permit = replace(permit, expires_at=now + timedelta(seconds=seconds), **changes)
        write_gate(self.person, replace(read_gate(self.person, "default", "homelab"), permits=(permit,)))

    def pause(self, _seconds: float) -> None:
        with self.lock:
            (self.script.pop(0) if self.script else lambda: self.edit(status=REFUSED))()

    def replace(self, *flags: str, then: tuple[Callable[[], object], ...] = (), answer: str | None = None) -> Result:
        self.script = list(then)
        argv = ["submit", "--cluster", "homelab", "--replace", self.name, *flags, *["--yes"] * (answer is None)]
        return CliRunner().invoke(app, argv, input=answer, catch_exceptions=False)

    def attendance_left(self) -> timedelta:
        until = self.workflows()[0]["metadata"]["annotations"][ATTENDED_UNTIL]
        return datetime.fromisoformat(until) - self.person.now()

    def assert_left_alone(self) -> None:
        """Nothing goes, the run is told to end, and nothing looks like a stop."""
        (workflow,) = self.workflows()
        assert self.deletes == []
        assert self.attendance_left() < timedelta(0)
        assert "shutdown" not in workflow["spec"]
        assert STOP_AFTER_MACHINE not in workflow["metadata"]["annotations"]


@pytest.fixture
def played(folder: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Played]:
    (folder / "rollout.yaml").unlink()
    found = Played()
    monkeypatch.setenv("KUBECONFIG", str(kubeconfig(folder / "config", found.url)))
    monkeypatch.setattr(Client, "wait", lambda _, seconds: found.pause(seconds))
    monkeypatch.setattr(Client, "watch", lambda *_: None)
    monkeypatch.setattr(Client, "now", lambda _: found.person.now())
    monkeypatch.setattr(Client, "server_ahead", lambda _: timedelta(0))
    monkeypatch.setattr(Client, "patch", lambda *given: found.edit(annotations=given[-1]["metadata"]["annotations"]))
    yield found
    found.close()


def intercept_deletes(monkeypatch: pytest.MonkeyPatch, error: BaseException, *, is_applied: bool) -> list[object]:
    """Make the first DELETE raise the error. Return a list with one entry for each attempt."""
    attempts: list[object] = []
    real = Client.delete

    def delete(*arguments: Any) -> None:
        attempts.append(arguments)
        if is_applied or len(attempts) > 1:
            real(*arguments)
        if len(attempts) == 1:
            raise error

    monkeypatch.setattr(Client, "delete", delete)
    return attempts


def interrupt() -> None:
    raise KeyboardInterrupt


@pytest.mark.parametrize(
    "flags",
    [
        ["--replace", ""],
        ["--replace", "machine/w-1"],
        ["--replace", "w-1", "--replace", "w-2"],
        ["--replace", "w-1", "--all"],
        ["--replace", "w-1", "--repair"],
        ["--replace", "w-1", "--pool", "apps"],
        ["--data-exists-elsewhere"],
        ["--data-exists-elsewhere", "--repair"],
    ],
)
def test_flags_that_ask_for_more_than_one_machine_are_rejected(on: Run, api: FakeApi, flags: list[str]) -> None:
    result = on("submit", *flags)
    assert (result.exit_code, api.requests) == (2, [])
    assert "--replace " in result.stderr


@pytest.mark.parametrize("flag", ["--replace", "--pool"])
def test_client_dry_run_warns_that_it_checks_no_name(on: Run, api: FakeApi, flag: str) -> None:
    result = on("submit", flag, "mistyped", "--dry-run", "client")
    assert (result.exit_code, api.requests) == (0, [])
    assert "--dry-run server" in result.stderr
    assert ("leaves mistyped in place" in result.stderr) == (flag == "--replace")


@pytest.mark.thorough
class TestBeforeTheRun:
    def test_unknown_machine_is_refused(self, played: Played) -> None:
        played.name = "another-cluster-w-1"
        assert (played.replace().exit_code, played.workflows()) == (3, [])

    def test_scope_without_the_machine_is_refused(self, played: Played) -> None:
        assert (played.replace("--scope", "control-plane").exit_code, played.workflows()) == (3, [])

    def test_watch_mode_is_refused(self, run: Run, cluster: Any, folder: Path) -> None:
        config = str(kubeconfig(folder / "config", cluster.url))
        result = run("submit", "--replace", "homelab-workers-1", "--kubeconfig", config)
        assert (result.exit_code, cluster.person.list(WORKFLOW, "argo", "", dict)) == (3, [])

    @pytest.mark.parametrize("lacking", [("delete", "machines"), ("patch", "workflows")])
    def test_missing_permission_is_refused(
        self, played: Played, monkeypatch: pytest.MonkeyPatch, lacking: tuple[str, str]
    ) -> None:
        monkeypatch.setattr(Client, "allowed", lambda _, verb, _group, resource, *rest: (verb, resource) != lacking)
        assert (played.replace().exit_code, played.workflows()) == (77, [])

    def test_on_a_terminal_it_asks_first(self, played: Played, monkeypatch: pytest.MonkeyPatch) -> None:
        monkeypatch.setattr("workflows.terminal.confirm.is_interactive", lambda: True)
        assert (played.replace(answer="n\n").exit_code, played.workflows()) == (3, [])
        assert played.replace(answer="y\n", then=(played.go_ahead,)).exit_code == 0

    def test_without_a_terminal_it_needs_yes(self, played: Played) -> None:
        result = played.replace(answer="y\n", then=(played.go_ahead,))
        assert (result.exit_code, played.workflows()) == (2, [])
        assert "--yes" in result.stderr

    @pytest.mark.parametrize("flags", [[], ["--dry-run=server"]])
    def test_it_says_first_how_to_retire_the_host_of_a_dead_machine(
        self, played: Played, monkeypatch: pytest.MonkeyPatch, flags: list[str]
    ) -> None:
        monkeypatch.setattr("workflows.terminal.confirm.is_interactive", lambda: True)
        server = played.machines()[-1]["spec"]["providerID"].removeprefix("sidero://")
        command = (
            f"""kubectl patch server.metal.sidero.dev {server} --type merge -p '{{"spec":{{"accepted":false}}}}'"""
        )

        faults.cut_power(played.person, played.name)
        played.person.advance(120)
        result = played.replace("--data-exists-elsewhere", *flags, answer="n\n")
        assert result.exit_code == (0 if flags else 3)
        assert command in map(str.strip, result.output.splitlines())
        assert played.deletes == []

    def test_server_dry_run_waits_for_nothing(self, played: Played) -> None:
        assert (played.replace("--dry-run=server", then=(played.go_ahead,)).exit_code, played.deletes) == (0, [])


@pytest.mark.thorough
class TestTheDelete:
    def test_machine_goes_once_and_only_after_the_go_ahead(self, played: Played) -> None:
        def wait_a_minute() -> None:
            assert (played.deletes, played.attendance_left()) == ([], timedelta(minutes=2))
            played.person.advance(60)

        result = played.replace(then=(wait_a_minute, wait_a_minute, wait_a_minute, played.go_ahead))
        assert (result.exit_code, played.deletes) == (0, [played.machine["uid"]])
        assert played.attendance_left() > timedelta(minutes=1)  # the run may not have seen the delete yet

    @pytest.mark.parametrize(("status", "code"), [(DONE, 0), (REFUSED, 3)])
    def test_wait_gives_the_result_of_the_run(self, played: Played, status: Object, code: int) -> None:
        result = played.replace("--wait", then=(played.go_ahead, lambda: played.edit(status=status)))
        assert (result.exit_code, len(played.deletes)) == (code, 1)

    @pytest.mark.parametrize(
        "flaw",
        [
            {"go_ahead_of": "another-run"},
            {"go_ahead_of": ""},  # a permit for a controller
            {"uid": "another-uid"},
            {"revoked_at": datetime.fromisoformat("2026-01-01T00:00:00Z")},
            {"seconds": -1},
            {"seconds": 5},
        ],
        ids=str,
    )
    def test_only_this_runs_fresh_go_ahead_counts(self, played: Played, flaw: Object) -> None:
        assert played.replace(then=(lambda: played.go_ahead(**flaw),)).exit_code == 3
        played.assert_left_alone()

    def test_expiry_is_judged_by_the_servers_clock(self, played: Played, monkeypatch: pytest.MonkeyPatch) -> None:
        monkeypatch.setattr(Client, "server_ahead", lambda _: timedelta(seconds=55))
        assert (played.replace(then=(played.go_ahead,)).exit_code, played.deletes) == (3, [])

    def test_go_ahead_that_was_read_too_long_ago_is_not_used(
        self, played: Played, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        monkeypatch.setattr("workflows.submission.deletion.is_supervising", lambda _: played.person.advance(11) or True)
        assert (played.replace(then=(played.go_ahead,)).exit_code, played.deletes) == (3, [])

    @pytest.mark.parametrize(
        "change",
        [
            lambda _: {"spec": {"shutdown": "Stop"}},
            lambda _: {"spec": {"suspend": True}},
            lambda name: {"annotations": {STOP_AFTER_MACHINE: name}},
            lambda _: {"status": {"phase": "Pending"}},
            lambda _: {"status": run("Running", node("workers", "Failed", "main: Error (exit code 3): G2"))["status"]},
        ],
        ids=["stopped", "suspended", "after-machine", "pending", "failed"],
    )
    def test_go_ahead_of_a_run_that_does_not_go_on_is_not_used(self, played: Played, change: Any) -> None:
        def interrupt_the_run() -> None:
            played.go_ahead()
            played.edit(**change(played.workflows()[0]["metadata"]["name"]))

        assert (played.replace(then=(interrupt_the_run,)).exit_code, played.deletes) == (3, [])

    def test_run_that_succeeds_without_a_go_ahead_is_no_success(self, played: Played) -> None:
        assert played.replace(then=(lambda: played.edit(status=DONE),)).exit_code == 3

    def test_machine_that_somebody_else_has_deleted_is_not_deleted_again(self, played: Played) -> None:
        def delete_by_hand() -> None:
            played.go_ahead()
            faults.delete(played.person, played.name)

        result = played.replace(then=(delete_by_hand,))
        assert (result.exit_code, played.deletes) == (0, [])
        assert "somebody else" in result.stderr

    def test_machine_with_another_uid_is_neither_deleted_nor_reported_as_deleted(self, played: Played) -> None:
        def restore() -> None:
            played.go_ahead()
            played.person.machine(played.name).uid = "restored"

        assert played.replace(then=(restore,)).exit_code == 3
        played.assert_left_alone()

    def test_ctrl_c_ends_the_run_without_a_stop(self, played: Played) -> None:
        assert played.replace(then=(interrupt,)).exit_code == 130
        played.assert_left_alone()

    def test_timeout_ends_the_run_without_a_stop(self, played: Played) -> None:
        late = lambda: (played.person.advance(61), played.go_ahead())  # noqa: E731
        assert played.replace("--timeout", "1m", then=(late,)).exit_code == 124
        played.assert_left_alone()

    def test_rejected_delete_ends_the_run(self, played: Played, monkeypatch: pytest.MonkeyPatch) -> None:
        intercept_deletes(monkeypatch, Forbidden("denied"), is_applied=False)
        assert played.replace(then=(played.go_ahead,)).exit_code == 77
        played.assert_left_alone()

    @pytest.mark.parametrize(("seconds", "code", "count"), [(0, 0, 1), (60, 3, 0)])
    def test_after_a_conflict_the_go_ahead_is_read_again(
        self, played: Played, monkeypatch: pytest.MonkeyPatch, seconds: int, code: int, count: int
    ) -> None:
        intercept_deletes(monkeypatch, Conflict("modified"), is_applied=False)
        result = played.replace(then=(played.go_ahead, lambda: played.person.advance(seconds)))
        assert (result.exit_code, len(played.deletes)) == (code, count)

    @pytest.mark.parametrize(
        ("error", "is_applied", "code", "text"),
        [
            (Unreachable("no answer"), True, 0, "deleted Machine"),
            (Unreachable("no answer"), False, 69, "may have been deleted"),
            (KeyboardInterrupt(), True, 130, "may have been deleted"),
        ],
    )
    def test_delete_without_an_answer_is_not_repeated_and_not_denied(
        self, played: Played, monkeypatch: pytest.MonkeyPatch, error: Exception, is_applied: bool, code: int, text: str
    ) -> None:
        attempts = intercept_deletes(monkeypatch, error, is_applied=is_applied)
        result = played.replace(then=(played.go_ahead, played.go_ahead))
        assert (result.exit_code, len(attempts)) == (code, 1)
        assert text in result.stderr
        assert "was not deleted" not in result.stderr
        assert played.attendance_left() > timedelta(0)


@pytest.mark.thorough
class TestFromPython:
    @pytest.fixture
    def site(self) -> Site:
        return Site.load(ROOT / "tests/support/defaults/rollout.yaml")

    def test_submit_returns_after_the_delete(self, played: Played, site: Site) -> None:
        played.script = [played.go_ahead]
        submitted = submit(site, "homelab", {"replaceMachine": played.name})
        assert (submitted.name, played.deletes) == (played.workflows()[0]["metadata"]["name"], [played.machine["uid"]])

    def test_submit_binds_the_run_to_what_it_has_read(self, played: Played, site: Site) -> None:
        played.script = [played.go_ahead]
        shown = read_shown(submit(site, "homelab", {"replaceMachine": played.name}).manifest)
        assert shown
        assert (shown.uid, len(shown.states or ())) == (played.machine["uid"], len(played.person.machines()))

    def test_lost_answer_is_its_own_error(self, played: Played, site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
        intercept_deletes(monkeypatch, Unreachable("no answer"), is_applied=False)
        played.script = [played.go_ahead]
        with pytest.raises(MaybeSubmitted):
            submit(site, "homelab", {"replaceMachine": played.name})

    @pytest.mark.parametrize("name", ["w-1", "{{item}}"])
    def test_rollout_step_refuses_it(self, site: Site, name: str) -> None:
        site = site.model_copy(update={"service_accounts": ("submitter",)})
        with Workflow(name="own", entrypoint="main"), Steps(name="main"), pytest.raises(RunError, match="no pod may"):
            rollout(site, "homelab", {"replaceMachine": name})

    def test_simulate_refuses_it(self, site: Site) -> None:
        with pytest.raises(RunError, match="replaceMachine"):
            simulate(site, "homelab", {"replaceMachine": "w-1"})

    def test_pod_of_a_step_refuses_it(self) -> None:
        with pytest.raises(BadInput, match="no pod may"):
            read_submit_parameters({"cluster": "lab", "clusters": "default/lab", "replaceMachine": "w-1"})
