"""The two steps with which examples/staged_upgrade.py decides to revert, run with the real git."""

import os
import runpy
import subprocess
from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace

import pytest

import guards
from ci.cluster.settings import ROOT

pytestmark = pytest.mark.thorough
CONFIG = """
image: {name: example.org/capi-rollout, tag: one}
enforce: true
serviceAccounts: [submitter, guards]
clusters:
  - name: staging
    trigger: false
    infrastructure: &metal {version: v1alpha3, machines: MetalMachine, templates: MetalMachineTemplate}
  - {name: production, trigger: false, infrastructure: *metal}
"""
GIT = "git -c user.name=tester -c user.email=tester@example.org"


@pytest.fixture
def example(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> dict:
    monkeypatch.chdir(tmp_path)
    Path("rollout.yaml").write_text(CONFIG)
    return runpy.run_path(str(ROOT / "examples/staged_upgrade.py"))


def shell(script: str, **variables: str) -> subprocess.CompletedProcess:
    environment = {"PATH": os.environ["PATH"], "HOME": str(Path.cwd()), **variables}
    return subprocess.run(["sh", "-euc", script], env=environment, capture_output=True, text=True)


def commit(subject: str) -> str:
    return f"echo '{subject}' >> spec; git add spec; {GIT} commit -qm '{subject}'"


MERGED_REVERT = (
    f"""git checkout -qb undo; {commit('Revert "bad"')}; git checkout -q main; {GIT} merge -q --no-ff undo"""
)


@pytest.mark.parametrize(
    ("history", "given", "refusal"),
    [
        (commit("bad"), "HEAD", ""),
        (f"{commit('bad')}; {commit('later')}", "HEAD^", "the branch has moved on"),
        (f"{commit('bad')}; {commit('innocent')}", "HEAD", "several commits are new"),
        (commit('Revert "bad"'), "HEAD", "itself a revert"),
        (MERGED_REVERT, "HEAD", "itself a revert"),
    ],
    ids=["one commit", "later commit", "two commits", "revert", "merged revert"],
)
def test_only_the_one_new_commit_is_reverted_and_only_once(
    example: dict, history: str, given: str, refusal: str
) -> None:
    setup = f"git init -qb main work; cd work; {commit('good')}; git rev-parse HEAD; {history}; git rev-parse {given}"
    previous, sha = shell(f"{setup}; git clone -q --bare . ../remote.git").stdout.split()
    source = example["revert"].source.replace("/tmp/", f"{Path.cwd()}/")

    def revert() -> tuple[subprocess.CompletedProcess, str]:
        done = shell(f"rm -rf repository\n{source}", REMOTE=f"{Path.cwd()}/remote.git", COMMIT=sha, PREVIOUS=previous)
        return done, shell("git -C remote.git show main:spec").stdout

    before, (done, after) = Path("work/spec").read_text(), revert()
    assert (done.returncode, after) == ((1, before) if refusal else (0, "good\n")), done.stderr
    assert refusal in done.stdout
    again, later = revert()
    assert (again.returncode, later) == (1, after)


@pytest.mark.parametrize(
    ("scope", "version", "never_ready", "reverts"),
    [
        ("workers", "v1.36.0", True, True),
        ("control-plane", "v1.35.2", True, True),
        ("control-plane", "v1.36.0", True, False),
        ("workers", "v1.35.2", False, False),
    ],
)
def test_revert_needs_a_machine_that_was_never_ready_and_keeps_the_control_planes_minor_version(
    example: dict, monkeypatch: pytest.MonkeyPatch, scope: str, version: str, never_ready: bool, reverts: bool
) -> None:
    old = SimpleNamespace(scope="control-plane", version="v1.35.1", created_at=datetime(2025, 1, 1, tzinfo=UTC))
    new = SimpleNamespace(scope=scope, version=version, created_at=datetime(2026, 2, 1, tzinfo=UTC))
    new.never_ready = never_ready
    monkeypatch.setenv("SINCE", "2026-01-01T00:00:00Z")
    monkeypatch.setattr(guards.Cluster, "connect", lambda _: SimpleNamespace(machines=lambda: (old, old, new)))
    monkeypatch.setattr(guards, "within_budget", lambda _: SimpleNamespace(raise_if_failed=lambda: None))
    try:
        example["first_machine_failed"]()
    except SystemExit:
        assert not reverts
    else:
        assert reverts
