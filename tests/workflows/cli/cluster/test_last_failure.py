"""`explain` cites the reason for which the last run was refused or failed, for as long as it applies."""

import re
from pathlib import Path

import pytest

from guards.core.history import Ended
from guards.core.verdict import Finding, Result
from guards.exits import Exit
from guards.kube.access import WORKFLOW
from guards.output.event_log import encode_event
from guards.shared.messages.advised_runs import AdvisedRun
from guards.shared.messages.remedies import Action, Remedy, safe_remedy
from guards.shared.messages.rules import RuleId
from guards.simulator import faults
from guards.simulator.wire import machines
from tests.support.cli.enforced import FIRST, Enforced
from tests.support.cli.guarded import apply
from tests.support.simulator import extra_faults
from tests.support.status.ended import finish
from tests.support.status.world import RUN, node, put, run

pytestmark = pytest.mark.thorough
TALOSCTL = {"preconditions": "talosctl"}


@pytest.fixture
def typo(lab: Enforced, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Enforced:
    """Return a cluster whose last run was refused in preflight because of its Talos configuration."""
    rendered = machines.talos_spec

    def talos_spec(pool, revision: str):
        return rendered(pool, revision) | ({"talosVersion": "latest"} if revision == "2" else {})

    monkeypatch.setattr("guards.simulator.wire.pools.talos_spec", talos_spec)
    apply(lab, **TALOSCTL)
    lab.commit("homelab-cp")
    finish(lab.person, tmp_path, enforce="true", **TALOSCTL)
    assert "[talos-config]" in lab.document("status")["run"]["sentence"]
    return lab


def ended_with(lab: Enforced, code: Exit, message: str, step: str = "workers") -> None:
    said = f"main: Error (exit code {int(code)}): {message}"
    put(lab.person, run("Failed", node(step, "Failed", said), node("report", "Failed", said)))
    lab.person.advance(5)


def refused_for(lab: Enforced, *causes: Finding) -> None:
    result = Result.failed(Exit.REFUSED, *causes)
    events = f"[{encode_event(Ended(lab.person.now(), result.exit, result.reason, causes=causes))}]"
    ended = {"finishedAt": f"{lab.person.now():%Y-%m-%dT%H:%M:%SZ}"}
    steps = (node(step, "Failed", "main: Error (exit code 3)", events=events) | ended for step in ("workers", "report"))
    put(lab.person, run("Failed", *steps))
    lab.person.advance(5)


def test_refused_talos_configuration_is_cited_instead_of_advising_a_new_run(typo: Enforced) -> None:
    text = typo.cli("explain").stdout
    assert re.match(r"Run \S+ was refused: .*talosVersion is not a version.* \[talos-config\]\n", text)
    assert " submit --" not in text
    assert "goes next" not in text
    assert [each["level"] for each in typo.document("status")["insights"] if each["rule"] == "talos-config"] == [
        "warning"
    ]
    assert "[talos-config]" in typo.cli("gate", "open", "--pool", "homelab-cp", "--reason", "x", "--dry-run").stderr


@pytest.mark.deep
@pytest.mark.parametrize("fix", ["commit", "waiver", "disabled"])
def test_refusal_is_no_longer_cited_once_it_was_corrected_waived_or_disabled(typo: Enforced, fix: str) -> None:
    if fix == "commit":
        typo.person.change_pool_spec("homelab-cp", config="3")
    else:
        apply(typo, **(TALOSCTL | {"waive": "talos-config/homelab-cp"} if fix == "waiver" else {}))
    typo.person.advance(60)
    text = typo.cli("explain").stdout
    assert "talos-config" not in text
    assert "capi-rollout submit --cluster homelab --watch" in text


@pytest.mark.deep
def test_refusal_that_the_cli_can_evaluate_is_cited_only_while_preflight_would_repeat_it(
    lab: Enforced, tmp_path: Path
) -> None:
    lab.commit(FIRST)
    faults.pause(lab.person, "Cluster", "homelab")
    finish(lab.person, tmp_path, enforce="true")
    text = lab.cli("explain").stdout
    assert f"Run {RUN} was refused" in text
    assert "[paused]" in text
    assert " submit --" not in text
    faults.resume(lab.person, "Cluster", "homelab")
    lab.person.advance(60)
    text = lab.cli("explain").stdout
    assert RUN not in text
    assert " submit --" in text


@pytest.mark.deep
@pytest.mark.parametrize(
    ("code", "message", "command"),
    [
        (
            Exit.REFUSED,
            "the hook drain failed, so storage-1 gets no permit; check: argo logs [hook]",
            "argo logs -n argo",
        ),
        (Exit.FORBIDDEN, "not permitted: list machines in namespace default", "capi-rollout doctor"),
        (Exit.CONTRACT, "incompatible: the image is older than the template", "capi-rollout doctor"),
        (Exit.UNREACHABLE, "the API server was unreachable for 10m", "argo logs -n argo"),
        (Exit.BUG, "Traceback; next: kubectl delete namespace storage", "argo logs -n argo"),
        (Exit.TIMED_OUT, "workers: no progress for 1h, waiting for stability", "capi-rollout submit"),
        (Exit.INTERRUPTED, "stopped by a signal", "capi-rollout submit"),
    ],
)
def test_every_kind_of_failure_is_cited_until_a_spec_changes(
    lab: Enforced, code: Exit, message: str, command: str
) -> None:
    lab.commit(FIRST)
    ended_with(lab, code, message)
    cause, text = message.split(";")[0].split(",")[0], lab.cli("explain").stdout
    assert cause in text
    assert f"\n      {command}" in text
    assert "kubectl delete" not in text
    assert any(cause in each["what"] for each in lab.document("plan")["insights"])
    lab.person.change_pool_spec(FIRST, config="3")
    assert cause not in re.sub(r"  - Earlier, at .*", "", lab.cli("explain").stdout)  # that line is only history
    assert not any(cause in each["what"] for each in lab.document("plan")["insights"])


def test_explain_shows_the_stored_remedies_for_machines_only_until_one_changes(lab: Enforced) -> None:
    lab.commit(FIRST)
    causes = (
        Finding("R-ladder", "storage-1 is stuck", remedies=(Remedy("delete it", "kubectl delete machine storage-1"),)),
        Finding("hook", "a hook failed", remedies=(safe_remedy("read its log", "argo logs of-the-hook"),)),
    )
    refused_for(lab, *causes)

    def own() -> list[tuple[str, str]]:
        remedies = lab.document("explain")["remedies"]
        return [(each["command"], each["loss"]) for each in remedies if each["text"] in ("delete it", "read its log")]

    assert own() == [("argo logs of-the-hook", "nothing"), ("kubectl delete machine storage-1", "data")]
    faults.not_ready(lab.person, f"{FIRST}-2")
    lab.person.advance(5)
    assert own() == [("argo logs of-the-hook", "nothing")]


@pytest.mark.parametrize("change", ["a machine", "the time"])
@pytest.mark.parametrize(
    "action",
    ["kubectl rook-ceph rook purge-osd 3 --force", AdvisedRun("homelab", replaced_machine=f"{FIRST}-1")],
    ids=["purge", "replace"],
)
def test_stored_destructive_command_is_withheld_once_its_target_may_have_changed(
    lab: Enforced, action: Action, change: str
) -> None:
    """Ceph gives the number of a purged OSD to the next new one."""
    lab.commit(FIRST)
    remedies = (safe_remedy("read its log", "argo logs of-the-hook"), Remedy("give its disk up", action))
    refused_for(lab, Finding("hook", "osd.3 has not returned", remedies=remedies))
    text = lab.cli("explain").stdout
    assert (str(action) in text, "out of date" in text) == (True, False)

    if change == "a machine":
        faults.not_ready(lab.person, f"{FIRST}-2")
    lab.person.advance(5 if change == "a machine" else 3600)

    text = lab.cli("explain").stdout
    assert (str(action) in text, "out of date" in text) == (False, True)
    assert "argo logs of-the-hook" in text


@pytest.mark.parametrize("rule", ["hook", "R-ladder"])
def test_full_report_leaves_an_outdated_last_resort_to_explain(lab: Enforced, rule: RuleId) -> None:
    lab.commit(FIRST)
    remedies = (safe_remedy("read its log", "argo logs of-the-hook"), Remedy("give its disk up", "purge-osd 3"))
    refused_for(lab, Finding(rule, "osd.3 has not returned", remedies=remedies))
    assert "purge-osd 3" in lab.cli("report", "--all").stdout

    faults.not_ready(lab.person, f"{FIRST}-2")
    lab.person.advance(5)

    text = lab.cli("report", "--all").stdout
    assert "purge-osd 3" not in text
    assert "argo logs of-the-hook" in text
    assert "capi-rollout explain" in text


@pytest.mark.deep
def test_failure_is_cited_from_the_lease_after_argo_has_deleted_the_workflow(lab: Enforced, tmp_path: Path) -> None:
    lab.commit(FIRST)
    extra_faults.hang(lab.person, f"{FIRST}-4")
    finish(lab.person, tmp_path, enforce="true", workersTimeout="20m", repairAfter="2h")
    lab.person.drop_workflow(RUN)
    assert not lab.person.list(WORKFLOW, "argo", "", dict)
    text = lab.cli("explain").stdout
    assert "no progress for 20m" in text
    assert "argo logs" not in text
