"""A printed command that starts another run keeps the scope of this one."""

import re
from pathlib import Path

import pytest

from guards.core.wording import commands
from guards.parameters import Scope
from tests.guards.core.gate.test_holds import SUBMIT, check
from tests.support.gate.polls import OLD, make_poll, pool_of


@pytest.mark.parametrize(
    ("own", "given", "flags"),
    [
        ("all", {}, ""),
        ("workers", {}, " --scope workers"),
        ("control-plane", {"acknowledge": True}, " --scope control-plane --acknowledge"),
        ("workers", {"scope": Scope.ALL}, " --scope all"),
        ("workers", {"flags": "--budget-scope scope"}, " --budget-scope scope --scope workers"),
    ],
)
def test_submit_repeats_the_scope_unless_another_is_given(own, given, flags):
    assert commands.submit(make_poll(w=OLD, scope=own), **given) == SUBMIT + flags


@pytest.mark.parametrize(("own", "scope"), [("workers", "workers"), ("control-plane", "all")])
def test_run_that_is_suggested_for_a_pool_covers_it(own, scope):
    poll = make_poll(w=OLD, scope=own)
    assert commands.submit_for_pool(poll, pool_of(poll, "w")) == f"{SUBMIT} --scope {scope}"


def test_run_that_is_suggested_for_a_pool_can_acknowledge_the_last_one():
    poll = make_poll(w=OLD)
    assert commands.submit_for_pool(poll, pool_of(poll, "w"), acknowledge=True) == f"{SUBMIT} --acknowledge"


@pytest.mark.parametrize(("repair", "flags"), [(False, "--scope workers"), (True, "--scope workers --repair")])
def test_repeated_run_keeps_its_scope_and_repair(repair, flags):
    assert commands.format_rerun_flags(make_poll(scope="workers", repair=repair).parameters) == flags


def test_named_run_keeps_its_scope_repair_and_machines():
    poll = make_poll(scope="workers", repair=True, repairMachines="w-1,w-2")
    assert commands.submit_named_machines(poll) == f"{SUBMIT} --scope workers --repair --machine w-1 --machine w-2"
    assert commands.submit_named_machines(make_poll()) == SUBMIT


def test_hold_that_needs_a_new_run_keeps_the_scope():
    check(
        "w",
        {"scope": "workers", "run_state": {"backup_restore_evidence": "Machines"}},
        ("new-run", f"{SUBMIT} --scope workers"),
    )


@pytest.mark.thorough
def test_no_decision_builds_its_own_submit_command():
    own = Path(commands.__file__)
    files = [each for each in own.parents[1].rglob("*.py") if re.search(r"""["']submit["']""", each.read_text())]
    assert files == [own]
