"""The real `submit --replace` against an installation: nothing goes unless the cluster is still what it has shown."""

import json
from unittest.mock import patch

import pytest

from guards.shared.messages.remedies import Risk
from guards.shared.naming import ATTENDED_UNTIL, DELETE_MACHINE, SHOWN
from guards.simulator import faults
from tests.rollouts.replicated.terminal import Terminal
from tests.rollouts.unattended.recipes import add_check, cli, remedies, settle, start
from tests.support.simulator import strict
from tests.support.simulator.extra_faults import recover

pytestmark = pytest.mark.thorough

WORD = "--data-exists-elsewhere"


class Operator:
    """The command's API client. Simulated time passes while it waits."""

    def __init__(self, site, lacks=()):
        self.site, self.lacks = site, lacks

    def __getattr__(self, name):
        return getattr(self.site, name)

    def allowed(self, verb, *_):
        return verb not in self.lacks

    def watch(self, *_):
        pass

    def wait(self, seconds):
        self.meanwhile(lambda: self.site.live(seconds))
        return frozenset()

    def meanwhile(self, event):
        self.site.client = "step"
        event()
        self.site.client = "person"

    def patch(self, _kind, _namespace, name, body):
        workflow = self.site.find("Workflow", name)
        workflow.annotations.update(body["metadata"]["annotations"])
        self.site.touch(workflow)


def submit(site, *flags, during_prompt=lambda: None, lacks=()):
    """Run the command, and answer its question with yes."""
    site.pause_after_a_stop()
    terminal = Terminal(site)
    terminal.client = operator = Operator(site, lacks)
    site.client = "person"
    with patch("workflows.submission.command.confirm", lambda **_: operator.meanwhile(during_prompt)):
        output = terminal._cli(["submit", "--cluster", "homelab", *flags])
    site.client = "step"
    print(output.text)
    return output


def healthy_member(site):
    site.stop()  # so that a commit starts no run
    return "cp-2", ()


def healthy_worker(site):
    return "w-3", ()


def dead_worker(site):
    faults.cut_power(site, "w-3")
    site.live(900)
    return "w-3", (WORD,)


def outdated_successor(site):
    add_check(site, lambda: len(site.removed) != 1)
    start(site, "w")
    site.live(300)
    site.stop()
    settle(site)
    site.push_revert("w")
    site.live(30)
    return "w-4", (WORD,)


def surplus_worker(site):
    strict.enable(site, "*")
    faults.annotate_machine(site, "w-3", DELETE_MACHINE, "true")
    site.push_replicas("w", 2)
    site.live(30)
    return "w-3", ()


def prepared(install, situation):
    site = install("continue", workers={"w": 3, "x": 2})
    return site, *situation(site)


def replaces(site, name, flags, event=lambda: None):
    """Return whether the machine goes, if the event happens while the question is open."""
    submit(site, "--replace", name, *flags, during_prompt=event)
    run = settle(site)
    assert run.exit == (0 if name in site.removed else 3), run.sentence
    return name in site.removed


def fails(site):
    faults.cut_power(site, "x-1")
    site.live(90)


def fails_and_returns(site):
    faults.not_ready(site, "x-1")
    site.live(60)
    recover(site, "x-1")
    site.live(400)


def is_deleted(site):
    faults.delete(site, "x-1")
    site.live(900)


def leaves_no_trace(site):
    site.scale("x", 1)
    faults.delete(site, "x-2")
    site.live(900)


@pytest.mark.parametrize("situation", [healthy_member, dead_worker, outdated_successor, surplus_worker])
def test_machine_goes_if_nothing_has_changed(install, situation):
    site, name, flags = prepared(install, situation)
    assert replaces(site, name, flags, lambda: site.live(60))


@pytest.mark.parametrize(
    ("situation", "event"),
    [
        (healthy_worker, fails),
        (healthy_worker, fails_and_returns),
        (healthy_member, is_deleted),
        (dead_worker, fails),
        (dead_worker, leaves_no_trace),
        (outdated_successor, fails_and_returns),
        (surplus_worker, is_deleted),
    ],
)
def test_machine_stays_if_another_fails_or_leaves_during_the_question(install, situation, event):
    site, name, flags = prepared(install, situation)
    assert not replaces(site, name, flags, lambda: event(site))
    assert "had been asked for" in site.runs[-1].sentence


@pytest.mark.parametrize(
    ("situation", "pool", "seconds"),
    [
        pytest.param(healthy_member, "cp", 0, id="healthy_member-cp-in the second of the read"),
        pytest.param(outdated_successor, "w", 60, id="outdated_successor-w-later"),
        pytest.param(healthy_member, "cp", 60, id="healthy_member-cp-later", marks=pytest.mark.deep),
        pytest.param(
            outdated_successor, "w", 0, id="outdated_successor-w-in the second of the read", marks=pytest.mark.deep
        ),
    ],
)
def test_commit_during_the_question_never_reaches_the_successor(install, situation, pool, seconds):
    site, name, flags = prepared(install, situation)
    assert not replaces(site, name, flags, lambda: (site.live(seconds), site.push(pool), site.live(seconds)))
    if situation is healthy_member:
        assert replaces(site, name, flags)  # it has been shown now


def test_worker_that_was_to_keep_its_spec_stays_if_an_annotation_would_give_it_the_new_one(install):
    site = install("continue", workers={"w": 3})
    site.push("w")
    name, flags = dead_worker(site)
    assert not replaces(site, name, flags, lambda: faults.annotate_machine(site, name, DELETE_MACHINE, "true"))


def test_machine_that_was_to_get_no_successor_stays_if_its_pool_grows_again(install):
    site, name, flags = prepared(install, surplus_worker)
    assert not replaces(site, name, flags, lambda: (site.push_replicas("w", 3), site.live(30)))


@pytest.mark.parametrize("situation", [healthy_worker, surplus_worker])
def test_machine_with_another_uid_stays(install, situation):
    site, name, flags = prepared(install, situation)
    assert not replaces(site, name, flags, lambda: setattr(site.machine(name), "uid", "restored"))


def test_new_machines_and_commits_that_the_successor_does_not_get_end_nothing(install):
    site, name, flags = prepared(install, healthy_worker)
    assert replaces(site, name, flags, lambda: (site.push_replicas("x", 3), site.push("w"), site.live(600)))


def test_machine_that_was_shown_as_down_ends_nothing(install):
    site = install("continue", workers={"w": 3, "x": 2})
    faults.cut_power(site, "x-1")
    name, flags = dead_worker(site)
    output = submit(site, "--replace", name, *flags, during_prompt=lambda: site.live(60))
    site.live(60)
    assert ("x-1 is down too" in output.text, site.removed) == (True, [name])


def test_word_does_not_cover_a_machine_that_dies_during_the_question(install):
    site = install("continue", workers={"w": 3})
    add_check(site, lambda: bool(site.removed) or site.machine("w-3").is_serving)
    submit(site, "--replace", "w-3", WORD, during_prompt=lambda: (faults.cut_power(site, "w-3"), site.live(900)))
    assert site.removed == []


@pytest.mark.parametrize("returns", [False, True], ids=["dies", "returns"])
def test_word_does_not_cover_a_successor_that_changes_its_state_during_the_question(install, returns):
    site, name, flags = prepared(install, outdated_successor)
    if returns:
        faults.not_ready(site, name)
        site.live(120)
    change = recover if returns else faults.cut_power
    submit(site, "--replace", name, *flags, during_prompt=lambda: (change(site, name), site.live(900)))
    site.live(1200)
    assert name not in site.removed

    site.stop()
    settle(site)
    assert replaces(site, name, flags)  # it has been shown now


def test_new_label_ends_nothing_and_explain_agrees(install):
    site, name, _ = prepared(install, surplus_worker)
    add_check(site, lambda: False)
    submit(site, "--replace", name)
    site.live(30)
    site.pool("w").spec_changed_at = site.wall_clock()
    site.touch(site.pool("w"))
    site.live(30)
    explained = cli(site, "explain")
    assert site.active
    assert ("had been asked for" in explained, "keeps running" in explained) == (False, False)


def test_unreadable_record_permits_nothing(install):
    site, name, flags = prepared(install, surplus_worker)
    with patch("workflows.submission.replacement.format_shown", lambda _: json.dumps({"at": "soon"})):
        submit(site, "--replace", name, *flags)
    assert (settle(site).exit != 0, site.removed) == (True, [])


def test_permit_needs_no_right_to_delete_and_no_command_that_stays(install):
    site, name, _ = prepared(install, surplus_worker)
    output = submit(site, "--replace", name, lacks=("delete", "patch"))
    annotations = site.runs[-1].record.annotations
    assert (output.exit, site.removed, SHOWN in annotations, ATTENDED_UNTIL in annotations) == (0, [], True, False)
    assert "no successor" in output.text
    assert (settle(site).exit, site.removed) == (0, [name])


def test_annotation_that_a_scale_down_needs_is_printed_and_works(install):
    site = install("continue", workers={"w": 3})
    strict.enable(site, "*")
    site.push_replicas("w", 2)
    site.live(30)
    refused = submit(site, "--replace", "w-2")
    assert (refused.exit, f"w-2 {DELETE_MACHINE}=true" in refused.text) == (3, True)
    faults.annotate_machine(site, "w-2", DELETE_MACHINE, "true")
    assert (replaces(site, "w-2", ()), site.removed) == (True, ["w-2"])


def test_question_for_a_dead_outdated_worker_names_both_specs_and_the_fate_of_its_host(install):
    site = install("continue", workers={"w": 3})
    site.push("w")
    name, _ = dead_worker(site)
    with patch("workflows.submission.workflow.submit", lambda _, __, body, dry_run: body):
        text = submit(site, "--replace", name, "--dry-run", "server").text
    assert ("old spec" in text, f"{name} {DELETE_MACHINE}=true" in text, "beyond repair" in text) == (True, True, True)


@pytest.mark.parametrize("flags", [("--machine", ""), ("--replace", ""), ("--replace", " ", WORD), ("--pool", "")])
def test_empty_name_keeps_the_stop(install, flags):
    site = install("continue", workers={"w": 3})
    site.push("w")
    site.stop()
    count = len(site.runs)
    assert (submit(site, *flags).exit, len(site.runs)) == (2, count)


def test_question_says_whose_spec_is_outdated_and_promises_no_checks_that_the_word_postpones(install):
    site, name, flags = prepared(install, outdated_successor)
    text = submit(site, "--replace", name, *flags).text
    assert f"new spec of MachineDeployment w, unlike {name} (" in text
    assert ("even if checks fail" in text, "checks and hooks have passed" in text) == (True, False)


def test_command_that_gave_up_at_a_failing_check_is_not_simply_advised_again(install):
    site = install("continue", workers={"w": 3})
    add_check(site, lambda: bool(site.removed))
    submit(site, "--replace", "w-2", "--timeout", "2m")
    assert "it was held by check storage" in settle(site).sentence
    again, word = remedies(site)
    assert ("nce the checks pass" in again["text"], WORD in again["command"]) == (True, False)
    assert (word["command"].endswith(f"--replace w-2 {WORD}"), word["loss"]) == (True, Risk.DATA)
    assert replaces(site, "w-2", (WORD,))


def test_explain_says_once_that_each_dead_worker_is_not_ready(install):
    site = install("continue", workers={"w": 3})
    faults.cut_power(site, "w-1")
    dead_worker(site)
    details = json.loads(cli(site, "explain -o json"))["details"]
    assert not {"w-1 is not Ready", "w-3 is not Ready"} & set(details)
    assert any(line.startswith("w-1, w-3 are not Ready: ") for line in details)
