"""Rewording a message or a command changes no behaviour.

Each situation is played twice: with the real texts, and with every cause, instruction, status message and command made
illegible, in the run and in the CLI. Code that reads one of them then finds nothing, and the outputs differ.
"""

import json
import shlex
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from difflib import unified_diff
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

import click
import pytest
from typer.main import get_command

from guards.core.advice.remedies import stopped_pools
from guards.core.outcomes import PreconditionOutcome
from guards.core.verdict import Finding, Result, Verdict, Wait, collect_remedies
from guards.shared.messages import sentences
from guards.shared.messages.advised_runs import AdvisedRun
from guards.shared.messages.remedies import Remedy, Step
from guards.simulator import faults
from guards.simulator.wire import machines
from tests.support.cli.enforced import CP, FIRST, SECOND, Enforced, commands_in
from tests.support.cli.fakeapi import kubeconfig
from tests.support.cli.guarded import apply, supervise
from tests.support.simulator import extra_faults
from tests.support.status.ended import finish
from tests.support.status.world import RUN
from workflows.cli import app
from workflows.live.run import Run, SuspendedFor

pytestmark = pytest.mark.thorough

PROSE = {
    Finding: ("text", "gist", "impact"),
    Wait: ("reason", "detail", "awaited_description"),
    PreconditionOutcome: ("message",),
    Remedy: ("text", "action", "released_pools_text"),
    Step: ("text", "action"),
    Verdict: ("message", "notes", "pause_commands"),
    Result: ("sentence", "notes", "commands"),
}
PROSE_KEYS = {"what", "impact", "headline", "details", "sentence", "reason", "waitingFor"}
REAL_TIME = {"lookedAt", "openedAt", "departedAt", "since", "seconds"}
"""The keys that can depend on how long a request to the fake API server really took."""
_CIPHER = str.maketrans("AEIOU ;:,.[]()", "43107_|=~!<>{}")


def illegible(value: Any) -> Any:
    """Destroy every word and delimiter. The size stays, different texts stay different, and twice equals once."""
    if isinstance(value, tuple | list):
        return type(value)(map(illegible, value))
    return value.upper().translate(_CIPHER) if isinstance(value, str) else value


def alter_sentences(patch: pytest.MonkeyPatch) -> None:
    def altering(original: Callable[..., None], names: tuple[str, ...]) -> Callable[..., None]:
        def init(self: object, *arguments: object, **keywords: object) -> None:
            original(self, *arguments, **keywords)
            for name in names:
                object.__setattr__(self, name, illegible(getattr(self, name)))

        return init

    for kind, names in PROSE.items():
        patch.setattr(kind, "__init__", altering(kind.__init__, names))
    write_command = AdvisedRun.__str__
    patch.setattr(AdvisedRun, "__str__", lambda run: illegible(write_command(run)))
    for name in (
        "format_with_remedies",
        "format_with_rule",
        "format_findings",
        "format_failure",
        "format_pause_commands",
    ):
        original = getattr(sentences, name)
        patch.setattr(sentences, name, lambda *arguments, original=original: illegible(original(*arguments)))


def run_to_its_end(lab: Enforced, **given: str) -> None:
    with TemporaryDirectory() as folder:
        finish(lab.person, Path(folder), enforce="true", workerOrder=FIRST, **given)
    lab.person.advance(5)


def two_workers_down(lab: Enforced) -> None:
    lab.commit(FIRST)
    for name in (lab.outdated(FIRST)[-1], f"{SECOND}-1"):
        faults.not_ready(lab.person, name)
    lab.person.advance(900)
    run_to_its_end(lab)


def member_down(lab: Enforced) -> None:
    faults.not_ready(lab.person, f"{CP}-2")
    lab.person.advance(3600)
    run_to_its_end(lab)


def lost_quorum(lab: Enforced) -> None:
    lab.commit(FIRST)
    lab.permit(FIRST)
    for number in (1, 2):
        faults.cut_power(lab.person, f"{CP}-{number}")
    lab.person.advance(120)


def timeout_in_the_lease(lab: Enforced) -> None:
    lab.commit(FIRST)
    extra_faults.hang(lab.person, f"{FIRST}-4")
    run_to_its_end(lab, workersTimeout="20m", repairAfter="2h")
    lab.person.drop_workflow(RUN)


def on_hold(lab: Enforced) -> None:
    lab.commit(FIRST)
    faults.annotate_cluster(lab.person, "capi-rollout/hold", "see; next: kubectl delete namespace storage")
    run_to_its_end(lab)


def failed_precondition(lab: Enforced) -> None:
    rendered = machines.talos_spec
    with pytest.MonkeyPatch.context() as patch:
        wrong = {"talosVersion": "latest"}
        patch.setattr("guards.simulator.wire.pools.talos_spec", lambda pool, revision: rendered(pool, revision) | wrong)
        apply(lab, preconditions="talosctl")
        lab.commit(CP)
        run_to_its_end(lab, preconditions="talosctl")


def failing_check(lab: Enforced) -> None:
    lab.commit(FIRST)
    supervise(lab, 75, lambda: lab.person.find("Machine", f"{FIRST}-1") is not None)


def suspended_for_a_check(lab: Enforced) -> None:
    lab.commit(SECOND)
    pool = lab.person.pool(SECOND)
    supervise(lab, 240, lambda: not all(m.up_to_date for m in lab.person.machines(pool)), slot=True)
    lab.person.advance(10)  # the wait has only just become overdue, and the CLI's clock has a real latency


def approval(lab: Enforced) -> None:
    lab.commit(FIRST)
    supervise(lab, 5, checks="", canary='{"": {"beforeWorkers": true}}')


def stopped(lab: Enforced) -> None:
    lab.commit(FIRST)
    assert lab.cli("stop").exit_code == 0


def stopped_after_a_failure(lab: Enforced) -> None:
    """Both a stored remedy and a current one advise a run that ends the stop."""
    timeout_in_the_lease(lab)
    assert lab.cli("stop").exit_code == 0


SITUATIONS: dict[Callable[[Enforced], None], set[str]] = {
    two_workers_down: {"nothing", "data"},
    member_down: {"nothing", "data"},
    lost_quorum: {"nothing"},
    timeout_in_the_lease: {"nothing"},
    on_hold: {"nothing"},
    failed_precondition: {"nothing", "safeguards"},
    failing_check: {"nothing", "data"},
    suspended_for_a_check: {"nothing", "safeguards", "data"},
    approval: {"nothing"},
    stopped: {"nothing"},
    stopped_after_a_failure: {"nothing"},
}
"""Each situation, with the losses of the remedies that `explain` must offer in it."""
MAIN_SITUATIONS = (two_workers_down,)


@contextmanager
def played(prepare: Callable[[Enforced], None], *, altered: bool = False) -> Iterator[Enforced]:
    with closing(Enforced()) as lab, TemporaryDirectory() as folder, pytest.MonkeyPatch.context() as patch:
        patch.chdir(folder)
        patch.setenv("KUBECONFIG", str(kubeconfig(Path(folder) / "config", lab.url)))
        if altered:
            alter_sentences(patch)
        prepare(lab)
        yield lab


def without_prose(document: Any) -> Any:
    """Drop the texts that the layout cuts at delimiters. Make the others illegible, such as remedies and commands."""
    if isinstance(document, dict):
        return {key: None if key in PROSE_KEYS | REAL_TIME else without_prose(value) for key, value in document.items()}
    return list(map(without_prose, document)) if isinstance(document, list) else illegible(document)


def behaviour(lab: Enforced) -> dict[str, Any]:
    """Return all that the CLI prints, except the sentences: commands, the titles above them, warnings and JSON."""
    screen = lab.cli("explain").stdout.splitlines()[1:]
    return {
        "screen": [illegible(line) for line in screen if commands_in(line) or line[:1].strip()],
        **{verb: without_prose(lab.document(verb)) for verb in ("explain", "status", "plan")},
    }


def differences(*documents: Any) -> str:
    return "\n".join(unified_diff(*(json.dumps(each, indent=1).splitlines() for each in documents), lineterm=""))


def assert_accepted(command: str) -> None:
    """Assert that the CLI parses one of its own commands."""
    _, *words = shlex.split(command)
    found = get_command(app)
    while isinstance(found, click.Group):
        found = found.commands[words.pop(0)]
    found.make_context("", words)


@pytest.mark.parametrize(
    "prepare",
    [
        *MAIN_SITUATIONS,
        *(pytest.param(each, marks=pytest.mark.deep) for each in SITUATIONS if each not in MAIN_SITUATIONS),
    ],
    ids=lambda each: each.__name__,
)
def test_altered_sentences_change_no_command_warning_or_json(prepare: Callable[[Enforced], None]) -> None:
    with played(prepare) as lab:
        expected, text = behaviour(lab), lab.cli("explain").stdout
    print(text)
    with played(prepare, altered=True) as lab:
        assert lab.cli("explain").stdout != text
        assert not (found := differences(expected, behaviour(lab))), found
    assert {each["loss"] for each in expected["explain"]["remedies"]} == set(map(illegible, SITUATIONS[prepare]))
    for command in commands_in(text):
        assert "namespace storage" not in command
        if command.startswith("capi-rollout "):
            assert_accepted(command)


@pytest.mark.deep
def test_a_parser_of_our_sentences_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    def by_its_ending(run: Run) -> SuspendedFor | None:
        return SuspendedFor.CHECK if run.suspension and run.suspension.reason.endswith("[check]") else None

    monkeypatch.setattr(Run, "suspended_for", property(by_its_ending))
    with played(suspended_for_a_check) as lab:
        expected = behaviour(lab)
    with played(suspended_for_a_check, altered=True) as lab:
        assert '"suspendedFor": null' in differences(expected, behaviour(lab))


@pytest.mark.deep
def test_a_parser_of_our_commands_is_noticed(monkeypatch: pytest.MonkeyPatch) -> None:
    def by_its_words(remedy: Remedy) -> AdvisedRun | None:
        return remedy.run if "submit" in remedy.command.split() and "--re" not in remedy.command else None

    monkeypatch.setattr(stopped_pools, "_ordinary_run_of", by_its_words)
    with played(stopped_after_a_failure) as lab:
        expected = behaviour(lab)
    with played(stopped_after_a_failure, altered=True) as lab:
        assert illegible("which ends the stop") in differences(expected, behaviour(lab))


@pytest.mark.parametrize("prepare", [two_workers_down, member_down, timeout_in_the_lease])
def test_explain_offers_the_commands_of_the_failed_run_in_their_order(prepare: Callable[[Enforced], None]) -> None:
    results: list[Result] = []
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("guards.steps.ending.emit_end_event", lambda *arguments: results.append(arguments[-1]))
        with played(prepare) as lab:
            shown, document = commands_in(lab.cli("explain").stdout), lab.document("explain")
    (result,) = results
    steps = [step for each in document["remedies"] for step in (*each["first"], each)]
    assert [step["command"] for step in steps if step["command"]] == shown
    offered = list(dict.fromkeys(command for each in collect_remedies(result.causes) for command in each.commands))
    print(result.sentence)
    assert sorted(offered, key=result.sentence.index) == offered
    own = [command for command in offered if not command.startswith("capi-rollout submit")]  # the CLI adds flags
    assert [command for command in dict.fromkeys(shown) if command in own] == own != []
