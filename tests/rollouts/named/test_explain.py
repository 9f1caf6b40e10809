"""`status` and `explain` advise `--replace`, and describe such a run without advising a rollout in its place."""

import re

import pytest

from guards.shared.check_specs import encode_checks
from guards.shared.naming import run_metadata
from guards.simulator import faults
from tests.rollouts.explaining import WithAnOperator
from tests.rollouts.replicated.terminal import Terminal
from tests.support.rollouts.lab import HOUR
from tests.support.rollouts.replacing import attend, replace_machine

pytestmark = pytest.mark.thorough


def read(lab: WithAnOperator, verb: str) -> str:
    for run in lab.runs:
        if workflow := lab.find("Workflow", run.name):
            workflow.labels = run_metadata("homelab", "default", "all")["labels"]
            arguments = [{"name": "replaceMachine", "value": run.parameters.replace_machine}]
            workflow.body["spec"] = workflow.body.get("spec", {}) | {"arguments": {"parameters": arguments}}
    return Terminal(lab).run(f"capi-rollout {verb} --cluster homelab").text


def advised(lab: WithAnOperator, verb: str = "explain") -> list[str]:
    """Return the flags of each advised run, `stop` for a stop, and `delete` for a manual delete."""
    text = re.sub(r" --(cluster homelab|cluster-namespace default|watch)", "", read(lab, verb))
    found = re.findall(r"^ +(?:capi-rollout (submit.*|stop)$|kubectl \S+ \S+ (delete) )", text, re.MULTILINE)
    return [own or kubectl for own, kubectl in found]


def with_dead(*names: str, **options) -> WithAnOperator:
    lab = WithAnOperator(**options)
    lab.advance(HOUR)
    for name in names:
        faults.not_ready(lab, name)
    lab.advance(HOUR)
    return lab


class Checked(WithAnOperator):
    def installed(self) -> dict[str, str]:
        return super().installed() | {"checks": encode_checks([*self.checks])}


@pytest.mark.parametrize("name", ["w-2", "cp-2"])
def test_dead_machine_that_is_up_to_date_gets_replace_and_no_manual_delete(name):
    lab = with_dead(name, provider="kubeadm")
    assert advised(lab) == [f"submit --replace {name}"]
    assert (replace_machine(lab, name).exit, lab.removed) == (0, [name])


def test_talos_member_gets_replace_although_only_that_run_can_ask_etcd():
    assert advised(with_dead("cp-2")) == ["submit --replace cp-2"]


def test_possible_last_copy_is_advised_with_the_word_that_it_needs():
    assert advised(with_dead("w-1", "w-2")) == [
        f"submit --replace {name} --data-exists-elsewhere" for name in ("w-1", "w-2")
    ]


def test_dead_machine_under_a_check_that_no_run_has_evaluated_gets_a_command_that_works_if_the_check_fails():
    lab = Checked()
    lab.check(lambda: bool(lab.removed))
    lab.advance(HOUR)
    faults.not_ready(lab, "w-2")
    lab.advance(HOUR)
    assert advised(lab) == ["submit --replace w-2 --data-exists-elsewhere"]
    assert (replace_machine(lab, "w-2", repairMachines="w-2").exit, lab.removed) == (0, ["w-2"])


def test_pause_that_refuses_replace_is_lifted_instead_of_deleting_by_hand():
    lab = with_dead("w-2")
    faults.pause(lab, "MachineDeployment", "w")
    assert advised(lab) == []
    assert "capi-rollout release" in read(lab, "explain")


def test_replace_is_not_advised_while_another_member_is_down():
    assert not any("--replace" in each for each in advised(with_dead("cp-1", "cp-2")))


@pytest.mark.parametrize("verb", ["status", "explain"])
def test_active_run_is_described_as_one_for_a_single_machine(verb):
    lab = Checked("w")
    lab.check(lambda: False)
    replace_machine(lab, "w-2", 200)
    assert "run-1 replaces only w-2" in read(lab, verb)
    assert set(advised(lab, verb)) <= {"stop", "submit --replace w-2 --data-exists-elsewhere"}


def test_after_an_unused_go_ahead_no_rollout_is_advised_until_the_next_commit():
    lab = WithAnOperator("w")
    lab.advance(HOUR)
    attend(lab, "w-2", deletes=False)
    lab.run(replaceMachine="w-2")
    assert advised(lab) == ["submit --replace w-2"]
    assert "submit --scope workers" not in advised(lab, "status")
    lab.advance(60)
    lab.commit("w")
    lab.advance(60)
    assert advised(lab) == ["submit --scope workers"]


@pytest.mark.parametrize(
    ("ending", "is_kept"),
    [
        pytest.param("stop before", False, id="stop before-without it"),
        pytest.param("stop after", True, id="stop after-with its Workflow"),
        pytest.param("timeout after", False, id="timeout after-without it"),
        pytest.param("stop before", True, id="stop before-with its Workflow", marks=pytest.mark.deep),
        pytest.param("stop after", False, id="stop after-without it", marks=pytest.mark.deep),
        pytest.param("timeout after", True, id="timeout after-with its Workflow", marks=pytest.mark.deep),
    ],
)
def test_interrupted_replacement_is_continued_alone(ending, is_kept):
    lab = Checked("w")
    lab.advance(HOUR)
    lab.check(lambda: ending != "stop before")
    if ending == "timeout after":
        faults.make_deletion_hang(lab, "w-2")
        assert replace_machine(lab, "w-2").exit == 4
    else:
        lab.on_removal("w-2", lab.lose_pod)
        replace_machine(lab, "w-2", 200)
        lab.workflow_spec = {"shutdown": "Stop"}
        lab.stop_run()
    if not is_kept:
        lab.drop_workflow("run-1")
    for verb in ("explain", "status"):
        assert {each for each in advised(lab, verb) if each.startswith("submit")} == {"submit --replace w-2"}


def test_go_ahead_is_shown_as_waiting_for_the_command():
    lab = WithAnOperator()
    attend(lab, "w-2", deletes=False)
    lab.run(20, replaceMachine="w-2", scope="workers")
    assert "`submit --replace` to delete w-2" in read(lab, "status")
    assert "replacement of w-2" in read(lab, "explain").splitlines()[0]


@pytest.mark.deep
def test_status_cites_the_rule_of_an_unused_go_ahead_once():
    lab = WithAnOperator()
    lab.advance(HOUR)
    attend(lab, "w-2", deletes=False)
    lab.run(replaceMachine="w-2")
    assert read(lab, "status").count("[go-ahead]") == 1


def test_machine_that_has_just_died_is_no_rollout():
    lab = WithAnOperator()
    lab.advance(HOUR)
    faults.not_ready(lab, "w-2")
    lab.advance(300)
    assert read(lab, "explain").startswith("No rollout is in progress, but w-2 ")
