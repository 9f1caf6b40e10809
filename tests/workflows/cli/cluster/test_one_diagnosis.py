"""`status` and `explain` print one diagnosis, in which each cause and each way out appears once."""

import random
from collections import Counter
from collections.abc import Callable
from pathlib import Path

import pytest

from guards.shared.messages.text import split_clauses
from guards.simulator import faults
from tests.support.cli.enforced import CP, FIRST, SECOND, Enforced, commands_in
from tests.support.cli.guarded import apply, supervise
from tests.support.status.ended import finish
from tests.support.status.world import RUN

pytestmark = pytest.mark.thorough

WORKERS = (f"{FIRST}-1", f"{FIRST}-2", f"{FIRST}-3")
MACHINES = (*WORKERS, f"{SECOND}-1", f"{SECOND}-2", f"{CP}-1", f"{CP}-2")


@pytest.mark.parametrize("has_run_failed", [False, True])
@pytest.mark.parametrize("fault", [faults.not_ready, faults.cut_power])
def test_three_workers_down_are_one_cause_and_no_reason_to_revert(
    lab: Enforced, tmp_path: Path, fault: Callable[..., None], has_run_failed: bool
) -> None:
    apply(lab)
    for name in WORKERS:
        fault(lab.person, name)
    lab.person.advance(3600)
    if has_run_failed:
        finish(lab.person, tmp_path, enforce="true")

    print(text := lab.cli("explain").stdout)

    assert text.splitlines()[0] == f"workers: 3 machines are not Ready ({', '.join(WORKERS)}), 1 allowed"
    assert (text.count("3 machines"), text.count("allowed"), text.count("budget")) == (1, 1, 0)
    assert ("failed:" not in text, f"Run {RUN} failed" in text) == (True, has_run_failed)
    assert set(Counter(commands_in(text)).values()) == {1}
    assert text.count("kubectl ") + text.count("capi-rollout ") == len(commands_in(text))
    assert "revert" not in text
    assert "last copy" in text


@pytest.mark.deep
def test_a_cause_that_holds_several_pools_is_named_once(lab: Enforced) -> None:
    apply(lab)
    lab.commit(CP, FIRST, SECOND)

    (finding,) = (each for each in lab.document("status")["insights"] if each["rule"] == "order")

    assert finding["what"].endswith(f"{FIRST}-1 is held: the control plane goes first")
    assert finding["impact"] == f"That also holds {SECOND}."


@pytest.mark.deep
def test_a_pause_that_refuses_a_run_is_not_repeated_for_the_pools_that_it_holds(lab: Enforced) -> None:
    apply(lab)
    lab.commit(FIRST, SECOND)
    faults.pause(lab.person, "Machine", f"{FIRST}-1")

    (finding,) = (each for each in lab.document("status")["insights"] if each["rule"] == "paused")

    assert (finding["what"], finding["level"]) == (f"Machine {FIRST}-1 is paused", "warning")


def disturb(lab: Enforced, rng: random.Random, folder: Path) -> None:
    """Commit, run and break things at random."""
    apply(lab, **rng.choice([{}, {"canary": '{"": {"soak": "2h"}}'}, {"maxConcurrentUnavailable": "2"}]))
    lab.commit(*rng.sample([CP, FIRST, SECOND], rng.randint(0, 2)))
    history = rng.choice(["none", "active", "abandoned", "ended"])
    if history in ("active", "abandoned"):
        supervise(lab, rng.choice([1, 4]), checks="")
    if history == "abandoned":
        lab.person.drop_workflow(RUN)

    present = [name for name in MACHINES if lab.person.find("Machine", name)]
    for name in rng.sample(present, rng.randint(history == "ended", 3)):
        rng.choice([faults.not_ready, faults.cut_power])(lab.person, name)
    if rng.random() < 0.2:
        faults.annotate_cluster(lab.person, "capi-rollout/hold", "maintenance")
    lab.person.advance(rng.choice([120, 3600]))
    if history == "ended":
        finish(lab.person, folder, enforce="true", workersTimeout="15m", controlPlaneTimeout="15m")


@pytest.mark.parametrize("seed", [*range(2), *(pytest.param(seed, marks=pytest.mark.deep) for seed in range(2, 16))])
def test_explain_is_status_at_full_length_and_says_nothing_twice(lab: Enforced, tmp_path: Path, seed: int) -> None:
    disturb(lab, random.Random(seed), tmp_path)

    findings, advice = lab.document("status")["insights"], lab.document("explain")

    causes = [finding["what"] for finding in findings]
    assert [(one, other) for index, one in enumerate(causes) for other in causes[:index] if one == other] == []
    # The last run's finding quotes no cause that a rule reports at present.
    quoted = " ".join(cause for cause in causes if cause.startswith(f"Run {RUN} "))
    assert [cause for cause in causes if cause in quoted and not cause.startswith("Run ")] == []

    explained = " ".join((advice["headline"], *advice["details"])).lower()
    clauses = [clause for each in findings for clause in split_clauses(each["what"]) + split_clauses(each["impact"])]
    assert [clause for clause in clauses if clause.lower().rstrip(".") not in explained] == []

    # A sequence is never shortened, so two different ones may share a step.
    sequences = [
        tuple(step["command"] or step["text"] for step in (*each["first"], each)) for each in advice["remedies"]
    ]
    assert len(set(sequences)) == len(sequences)
    offered = {command for sequence in sequences for command in sequence}
    shown = {command for command in commands_in(lab.cli("status").stdout) if " explain " not in command}
    assert shown <= offered

    if any(each["rule"] == "quorum" and each["level"] == "error" for each in findings):
        assert advice["headline"].endswith("[quorum]")
        assert [each for each in advice["remedies"] if each["loss"] != "nothing" or " submit " in each["command"]] == []
