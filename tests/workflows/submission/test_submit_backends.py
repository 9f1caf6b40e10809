"""`submit` and `wait`, as a command and from Python, through the Kubernetes API and through Argo Server."""

import os
import subprocess
import sys
import threading
from collections.abc import Iterator
from contextlib import nullcontext
from pathlib import Path
from typing import Any

import pytest
from hera.shared import global_config
from hera.workflows import WorkflowsService

from guards.shared.naming import ATTENDED_UNTIL, SHOWN
from tests.support.api.tls import HERE, ca_file, context, serving
from tests.support.cli.fakeapi import TEMPLATE, WORKFLOWS, FakeApi, kubeconfig, status
from tests.support.cli.fixtures import ROOT, Run
from tests.support.talos.pki import Authority
from tests.workflows.submission.test_follow import BREACH, DONE, NAME, PENDING, SENTENCE, state
from workflows import MaybeSubmitted, RunError, RunResult, Site, StillRunning, hera_workflow, submit, wait
from workflows.submission.argo_server import service_from_environment

TOKEN = "s3cret-t0ken"
SITE = Site.load(ROOT / "tests/support/defaults/rollout.yaml")


class FakeArgoServer(FakeApi):
    """A fake Argo Server under the base path /ui.

    Like the real one, it omits apiVersion and kind from its responses.
    """

    def __init__(self) -> None:
        super().__init__()
        self.tokens: list[str | None] = []
        self.envelopes: list[Any] = []
        tokens, handler = self.tokens, self.server.RequestHandlerClass

        class Handler(handler):
            def end_headers(self) -> None:
                tokens.append(self.headers["Authorization"])
                self.send_header("Location", self.path)
                super().end_headers()

        self.server.RequestHandlerClass = Handler
        self.server.handle_error = lambda *_: None  # a client that timed out has closed its connection

    def answer(self, method: str, path: str, body: Any) -> tuple[int, Any]:
        path = path.replace("/ui/api/v1/workflows/argo", WORKFLOWS)
        path = path.replace("/ui/api/v1/workflow-templates/argo/capi-rollout-orchestrator", TEMPLATE)
        self.envelopes += [body] if body else []
        code, document = super().answer(method, path, body and body["workflow"])
        if code in (200, 201) and isinstance(document, dict):
            metadata = {"uid": "u-0"} | document["metadata"]
            return 200, {"metadata": metadata, "spec": document["spec"], "status": document.get("status")}
        return code, document


@pytest.fixture
def argo(folder: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[FakeArgoServer]:
    fake = FakeArgoServer()
    settings = {"SERVER": fake.url.removeprefix("http://"), "SECURE": "false", "BASE_HREF": "/ui/", "TOKEN": TOKEN}
    for name, value in settings.items():
        monkeypatch.setenv(f"ARGO_{name}", value)
    monkeypatch.setattr("guards.runner.follower.POLL_SECONDS", 0.01)
    yield fake
    fake.close()
    global_config.reset()


@pytest.fixture(params=["kubernetes", "argo"])
def server(request: pytest.FixtureRequest, folder: Path, monkeypatch: pytest.MonkeyPatch) -> FakeApi:
    if request.param == "argo":
        return request.getfixturevalue("argo")
    api = request.getfixturevalue("api")
    monkeypatch.setenv("KUBECONFIG", str(kubeconfig(folder / "config", api.url)))
    monkeypatch.setattr("guards.runner.follower.POLL_SECONDS", 0.01)
    return api


@pytest.mark.thorough
def test_python_submit_and_wait_match_the_cli(server: FakeApi, run: Run) -> None:
    server.course = [{}, PENDING, BREACH]
    arguments = ("homelab", {"scope": "workers", "acknowledge": True})
    started = submit(SITE, *arguments)
    assert started.name == NAME
    assert started.namespace == "argo"
    assert started.server.startswith(server.url)
    assert wait(started) == wait(NAME) == RunResult(3, SENTENCE)
    assert not wait(started)
    assert TOKEN not in repr(started)
    assert run("submit", "--scope=workers", "--acknowledge", "--wait").exit_code == 3
    posted = server.posts()
    for workflow in posted:  # a Hera object may be committed, so it names no submitter
        assert workflow["metadata"]["annotations"].pop("capi-rollout/submitted-by")
    assert posted == [hera_workflow(SITE, *arguments).to_dict()] * 2


@pytest.mark.thorough
def test_succeeded_workflow_without_a_report_step_counts_as_failed(server: FakeApi) -> None:
    server.course = [state("Succeeded", "Stopped with strategy 'Terminate'")]
    assert wait(submit(SITE)).exit_code == 1


@pytest.mark.thorough
def test_wait_uses_the_server_that_the_run_was_submitted_to_even_if_the_environment_has_changed(
    server: FakeApi, monkeypatch: pytest.MonkeyPatch
) -> None:
    server.course = [PENDING, DONE]
    started = submit(SITE)
    monkeypatch.setenv("ARGO_SERVER", "not an address")
    monkeypatch.setenv("KUBECONFIG", "absent")
    with pytest.raises(StillRunning) as caught:
        wait(started, timeout=0)
    assert caught.value.exit_code == 124
    assert wait(started).succeeded


@pytest.mark.parametrize(
    ("reply", "error", "code"),
    [
        (status(503, "leader changed"), MaybeSubmitted, 69),
        ((200, "<html>Sign in</html>"), MaybeSubmitted, 69),
        (status(403, "forbidden"), RunError, 77),
        (status(400, "invalid spec"), RunError, 2),
    ],
)
def test_failed_workflow_creation_is_never_retried(server: FakeApi, reply: Any, error: type, code: int) -> None:
    server.replies["POST", WORKFLOWS] = reply
    with pytest.raises(RunError) as caught:
        submit(SITE)
    assert (type(caught.value), caught.value.exit_code, len(server.posts())) == (error, code, 1)


def test_http_redirect_from_argo_server_does_not_cause_a_second_workflow_creation(
    argo: FakeArgoServer, run: Run
) -> None:
    argo.replies["POST", WORKFLOWS] = 307, {}
    assert (run("submit").exit_code, len(argo.posts())) == (69, 1)


@pytest.mark.thorough
def test_submit_through_argo_server_warns_that_the_watch_flag_needs_the_kubernetes_api(
    argo: FakeArgoServer, run: Run
) -> None:
    argo.course = [PENDING, DONE]
    result = run("submit", "--watch")
    assert (result.exit_code, result.stdout) == (0, f"workflow.argoproj.io/{NAME} created\n")
    first, second, *_ = result.stderr.splitlines()
    assert f"{argo.url}/ui" in first
    assert "--watch" in second
    assert set(argo.tokens) == {f"Bearer {TOKEN}"}


@pytest.mark.thorough
def test_explicit_context_or_kubeconfig_overrides_argo_server(
    argo: FakeArgoServer, api: FakeApi, run: Run, folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    file = kubeconfig(folder / "config", api.url)
    monkeypatch.setenv("KUBECONFIG", str(file))
    assert run("submit", "--context", "mgmt").exit_code == run("submit", "--kubeconfig", str(file)).exit_code == 0
    assert submit(SITE, context="mgmt").server == submit(SITE, kubeconfig=file).server == api.url
    assert (len(api.posts()), argo.requests) == (4, [])
    assert (run("submit").exit_code, len(argo.posts())) == (0, 1)


def test_submit_uses_a_given_hera_service_instead_of_the_environment(
    argo: FakeArgoServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("ARGO_SERVER", "not an address")
    with WorkflowsService(host=f"{argo.url}/ui", token="mine") as service:
        started = submit(SITE, service=service, dry_run=True)
        with pytest.raises(RunError, match="only one"):
            submit(SITE, service=service, context="mgmt")
    assert (set(argo.tokens), [each["serverDryRun"] for each in argo.envelopes]) == ({"Bearer mine"}, [True])
    with pytest.raises(RunError, match="dry run"):
        wait(started)


def test_submit_does_not_send_heras_global_token_or_netrc_credentials_to_argo_server(
    argo: FakeArgoServer, folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("ARGO_TOKEN")
    global_config.token = "for-another-server"
    (folder / ".netrc").write_text("default login jane password for-another-server")
    submit(SITE)
    assert set(argo.tokens) == {None}


@pytest.mark.parametrize(
    ("reply", "code"),
    [
        (status(401, f"token {TOKEN} is expired"), 77),
        (status(403, "forbidden"), 77),
        ((404, {"code": 5, "message": '"capi-rollout-orchestrator" not found'}), 78),
        ((400, {"code": 3, "message": "not managed by the current Argo Server"}), 78),
        ((404, {"code": 5, "message": "Not Found"}), 69),
        ((200, "<html>Sign in</html>"), 69),
        ((502, []), 69),
    ],
)
def test_failed_template_lookup_creates_no_workflow_and_hides_the_token(
    argo: FakeArgoServer, run: Run, reply: Any, code: int
) -> None:
    argo.replies["GET", TEMPLATE] = reply
    result = run("submit")
    assert result.exit_code == code
    assert argo.posts() == []
    assert TOKEN not in result.output


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("SERVER", f"jane:{TOKEN}@127.0.0.1"),
        ("SERVER", "ftp://127.0.0.1"),
        ("BASE_HREF", "{x}"),
        ("TOKEN", f"{TOKEN}\nx"),
    ],
)
def test_invalid_argo_environment_variable_is_rejected_without_leaking_the_token(
    argo: FakeArgoServer, run: Run, monkeypatch: Any, name: str, value: str
) -> None:
    monkeypatch.setenv(f"ARGO_{name}", value)
    result = run("submit")
    assert result.exit_code == 2
    assert argo.requests == []
    assert TOKEN not in result.output
    assert f"ARGO_{name}" in result.stderr


@pytest.mark.thorough
@pytest.mark.filterwarnings("ignore:Unverified HTTPS")
@pytest.mark.parametrize(
    ("trusted", "insecure", "connects"), [(True, "", True), (False, "", False), (False, "true", True)]
)
def test_ca_without_key_usage_is_accepted_if_it_is_trusted(
    trusted: bool, insecure: str, connects: bool, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    authority = Authority()
    monkeypatch.setenv("REQUESTS_CA_BUNDLE", str(ca_file(tmp_path, authority if trusted else Authority())))
    monkeypatch.setenv("no_proxy", HERE)
    with serving(context(authority.machine(HERE))) as server:
        service = service_from_environment({"ARGO_SERVER": server.url, "ARGO_INSECURE_SKIP_VERIFY": insecure})
        with service.session as session, nullcontext() if connects else pytest.raises(OSError, match="VERIFY_FAILED"):
            assert session.get(f"{server.url}/x", verify=service.verify_ssl, timeout=10).ok


def test_tls_is_verified_unless_turned_off() -> None:
    default = service_from_environment({"ARGO_SERVER": "argo.example:443", "ARGO_TOKEN": "Bearer v2:x\n"})
    assert default.host == "https://argo.example:443/"
    assert default.verify_ssl is True
    assert default.token == "Bearer v2:x"
    assert not service_from_environment({"ARGO_SERVER": "argo.example", "ARGO_INSECURE_SKIP_VERIFY": "true"}).verify_ssl


@pytest.mark.thorough
def test_waiting_for_a_run_fails_with_exit_code_69_if_argo_server_hangs(
    argo: FakeArgoServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    submit(SITE)
    released = threading.Event()
    argo.on_look = released.wait
    monkeypatch.setattr("workflows.submission.argo_server.REQUEST_TIMEOUT_SECONDS", 0.05)
    with pytest.raises(RunError) as caught:
        wait(NAME)
    released.set()
    assert caught.value.exit_code == 69


@pytest.mark.deep
def test_python_submit_and_wait_work_without_typer_or_rich_and_print_nothing(server: FakeApi) -> None:
    server.course = [DONE]
    code = (
        "import sys; sys.modules['typer'] = sys.modules['rich'] = None; from workflows import *;"
        "assert wait(submit(Site.load('rollout.yaml')))"
    )
    environment = os.environ | {"PYTHONPATH": str(ROOT)}
    done = subprocess.run([sys.executable, "-c", code], env=environment, capture_output=True, text=True)
    assert (done.returncode, done.stdout, done.stderr) == (0, "", "")


@pytest.mark.thorough
def test_replace_through_argo_server_asks_and_promises_no_delete(run: Run, argo: FakeArgoServer) -> None:
    assert (run("submit", "--replace", "w-1").exit_code, argo.envelopes) == (2, [])
    result = run("submit", "--replace", "w-1", "--yes")
    assert (result.exit_code, "--context" in result.stderr) == (0, True)
    submit(SITE, "homelab", {"replaceMachine": "w-1"})
    annotations = [each["workflow"]["metadata"]["annotations"] for each in argo.envelopes]
    assert [(SHOWN in each, ATTENDED_UNTIL in each) for each in annotations] == [(True, False)] * 2
