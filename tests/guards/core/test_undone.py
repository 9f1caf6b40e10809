"""What a stop leaves undone."""

from dataclasses import replace

import pytest

from guards.core.freed import HostStage
from guards.core.replacements import Departure
from guards.core.undone import describe_broken_workloads, describe_unfinished_steps, with_unfinished_steps
from guards.core.verdict import Finding, Result, Wait
from guards.exits import Exit
from guards.parameters import Scope
from guards.shared.messages.remedies import safe_remedy
from tests.support.core.builders import parameters
from tests.support.gate.builders import opened, succeeded, vacant
from tests.support.hooks.polls import hooks
from tests.support.hosts.polls import ROOK, host
from tests.support.messages import says


def test_only_a_replacement_that_has_begun_is_unfinished() -> None:
    (step,) = describe_unfinished_steps(
        parameters(), [opened("w-1"), vacant("w-0", wait_message="a host")], [host(number=1)]
    )
    assert says(step, "w-0", "a host")


@pytest.mark.parametrize("stage", HostStage)
def test_freed_host_is_named_until_it_is_rebooted(stage) -> None:
    steps = describe_unfinished_steps(parameters(), [vacant("w-0")], [host(stage)])
    assert says(steps, "Server s-0") is (stage not in (HostStage.REBOOTED, HostStage.WIPING))


@pytest.mark.parametrize("scope", [Scope.CONTROL_PLANE, Scope.WORKERS])
def test_reboot_of_a_control_plane_host_names_the_quorum(scope) -> None:
    steps = describe_unfinished_steps(parameters(), [vacant("w-0")], [host(scope=scope)])
    assert says(steps, "quorum") is (scope is Scope.CONTROL_PLANE)


def test_pending_hooks_and_storage_steps_are_named() -> None:
    configured = parameters(enforce=True, storage=ROOK, **hooks(afterMachine=["storage-rook", "notify"]))
    _, storage, hook = describe_unfinished_steps(
        configured, [vacant("w-0", departures_awaiting_hooks=(Departure("w-0"),))], []
    )
    assert says(storage, "storage step storage-rook", "w-0")
    assert says(hook, "afterMachine hook notify", "w-0")


def test_stop_gets_the_undone_steps_and_keeps_its_other_findings() -> None:
    other = Finding("freed-host", "keep s-0")
    stop = Result.failed(Exit(3), Finding("stopped", "stopped", remedies=(safe_remedy("earlier"),)), other)
    result = with_unfinished_steps(replace(stop, commands=("pause",)), ["w-0 is unfinished"], [safe_remedy("finish")])
    assert result.findings == (
        Finding("stopped", "stopped; w-0 is unfinished", remedies=(safe_remedy("finish"),)),
        other,
    )
    assert (result.exit, result.commands, result.findings[0].gist) == (stop.exit, ("pause",), "stopped")


def test_stop_names_the_broken_workloads_of_its_open_replacements():
    broken = {"w-4": Wait("workload", "web is down"), "w-9": Wait("workload", "db is down")}
    (text,) = describe_broken_workloads([succeeded("w-1", "w-4"), succeeded("w-2", "w-5")], broken)
    assert says(text, "w-4", "web is down")
