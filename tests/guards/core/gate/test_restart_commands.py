"""A printed command that starts another run keeps the scope of this one."""

import re
from pathlib import Path

import pytest

import guards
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
    ],
)
def test_submit_repeats_the_scope_unless_another_is_given(own, given, flags):
    assert str(commands.submit(make_poll(w=OLD, scope=own), **given)) == SUBMIT + flags


@pytest.mark.parametrize(("own", "scope"), [("workers", "workers"), ("control-plane", "all")])
def test_run_that_is_suggested_for_a_pool_covers_it(own, scope):
    poll = make_poll(w=OLD, scope=own)
    assert str(commands.submit_for_pool(poll, pool_of(poll, "w"))) == f"{SUBMIT} --scope {scope}"


def test_run_that_is_suggested_for_a_pool_can_acknowledge_the_last_one():
    poll = make_poll(w=OLD)
    assert str(commands.submit_for_pool(poll, pool_of(poll, "w"), acknowledge=True)) == f"{SUBMIT} --acknowledge"


@pytest.mark.parametrize(("repair", "flags"), [(False, "--scope workers"), (True, "--scope workers --repair")])
def test_repeated_run_keeps_its_scope_and_repair(repair, flags):
    run = commands.submit_without_a_poll(make_poll(scope="workers", repair=repair).parameters)
    assert str(run) == f"{SUBMIT} {flags}"


def test_run_with_a_budget_per_scope_keeps_its_scope():
    run = commands.submit_with_budget_per_scope(make_poll(w=OLD, scope="workers"))
    assert str(run) == f"{SUBMIT} --budget-scope scope --scope workers"


def test_named_run_keeps_its_scope_repair_and_machines():
    poll = make_poll(scope="workers", repair=True, repairMachines="w-1,w-2")
    assert str(commands.submit_named_machines(poll)) == f"{SUBMIT} --replace w-1 --data-exists-elsewhere"
    assert str(commands.submit_named_machines(make_poll())) == SUBMIT


def test_hold_that_needs_a_new_run_keeps_the_scope():
    check(
        "w",
        {"scope": "workers", "run_state": {"backup_restore_evidence": "Machines"}},
        ("new-run", f"{SUBMIT} --scope workers"),
    )


@pytest.mark.thorough
def test_no_rule_writes_a_submit_command_itself():
    """As text, its run would end a stop without a warning."""
    folder = Path(guards.__file__).parent
    builds_it = re.compile(r"""(cli|cli_hint|_command)\((poll, )?["']submit["']""")
    assert [each.name for each in folder.rglob("*.py") if builds_it.search(each.read_text())] == ["advised_runs.py"]
