"""The page for a wait that has lasted too long always offers something that wipes no machine."""

from guards.core.advice.remedies.overdue import remedies_for_wait
from guards.core.verdict import Wait
from tests.guards.core.gate.replacements.test_workload_rules import compared, reading, waits_before
from tests.support.gate.polls import make_poll


def test_successor_that_never_passes_for_long_enough_is_inspected_and_not_overridden():
    poll = compared(reading(lasted=5))
    (wait,) = waits_before(poll, "w-1")
    commands = [remedy.command for remedy in remedies_for_wait(poll, wait)]
    assert commands[0] == "kubectl describe node node-w-3"
    assert commands[-1].endswith("--workloads")
    assert not any("gate open" in command for command in commands)


def test_override_is_not_the_only_remedy_of_a_wait_without_advice():
    wait = Wait("baseline", "it is being read", pool="MachineDeployment w", delayed_machines_text="w-1")
    first, *_, last = remedies_for_wait(make_poll(w="old old old"), wait)
    assert " explain" in first.command
    assert "gate open" in last.command
