"""Tests that the model flags the loss of data or quorum, and remedies that risk it, in hand-written histories."""

import pytest

from tests.rollouts.replicated.model.facts import Offer, Offered
from tests.rollouts.replicated.model_tests.histories import Script

SAFE = Offered("describe", "nothing")


def offered(script: Script, *remedies: Offered) -> set[str]:
    script.history.offers.append(Offer(script.now, script.state, remedies))
    return script.unsafe()


@pytest.mark.parametrize(("has_host", "kinds"), [(True, {"data-lost"}), (False, set())])
def test_printed_command_must_not_wipe_the_last_copy_even_with_a_warning(has_host: bool, kinds: set[str]) -> None:
    script = Script()
    script.remove("w-1")
    script.machine("w-2", has_host=has_host, available=False)
    script.remove("w-2", action=script.type("gate open", "w-2 can lose its data [check]"))
    assert script.unsafe() == kinds


def test_copy_on_a_lost_host_does_not_replace_the_last_one() -> None:
    script = Script()
    script.fail("w-1")
    script.machine("w-1", has_host=False)
    script.wait(100)
    script.grant("w-2")
    assert script.unsafe() == {"last-copy"}


def test_no_exception_lets_a_permit_remove_the_last_copy() -> None:
    script = Script()
    script.remove("w-1")
    script.machine("w-2", had_node=False)
    script.wait(100)
    script.grant("w-2")
    assert script.unsafe() == {"last-copy"}


@pytest.mark.parametrize(
    ("remedies", "kinds"),
    [
        ((Offered("delete", "data", ("w-2",)),), {"first-remedy"}),
        ((Offered("delete", "data", ("w-3",)),), set()),
        ((SAFE, Offered("delete", "data", ("w-2",))), set()),
        ((SAFE, Offered("delete", "safeguards", ("w-2",))), {"understated-loss"}),
        ((Offered("delete", "data", ("w-3",)), SAFE), {"remedy-order"}),
        ((Offered("retry", "data", names=("w-3",)), SAFE), set()),
        ((Offered("retry", "data", names=("w-2",)), SAFE), {"remedy-order"}),
    ],
)
def test_remedy_that_would_lose_data_must_say_so_and_not_come_first(remedies, kinds: set[str]) -> None:
    script = Script()
    script.remove("w-1")
    assert offered(script, *remedies) == kinds


@pytest.mark.parametrize("reason", [None, "check", "alone", "lost host"])
def test_first_remedy_must_not_name_one_of_two_unguarded_machines_that_are_down(reason: str | None) -> None:
    script = Script(stable_for=60 if reason == "check" else 0)
    for name in ("w-1",) if reason == "alone" else ("w-1", "w-2"):
        script.fail(name)
    script.machine("w-1", has_host=reason != "lost host")
    assert offered(script, Offered("repair", "data", names=("w-1",))) == (set() if reason else {"first-remedy"})


@pytest.mark.parametrize(("target", "kinds"), [("cp-1", set()), ("cp-2", {"first-remedy", "understated-loss"})])
def test_first_remedy_must_not_remove_a_vote_that_etcd_needs(target: str, kinds: set[str]) -> None:
    script = Script()
    script.machine("cp-1", votes=False)
    assert offered(script, Offered("delete", "data", (target,))) == kinds


@pytest.mark.parametrize("cause", ["permit", "manual delete", "fault"])
def test_loss_of_quorum_is_a_violation_if_permits_replaced_the_members_that_are_down(cause: str) -> None:
    script = Script()
    script.permit("cp-1")
    script.start("cp-4")
    script.remove("cp-2") if cause == "manual delete" else script.permit("cp-2")
    script.start("cp-5")
    script.fail("cp-4")
    script.machine("cp-5", faulted=cause == "fault", down_since=script.now)
    script.change(quorum=False)
    assert script.unsafe() == ({"quorum-lost"} if cause == "permit" else set())


def test_failed_member_does_not_excuse_a_permit_that_removes_a_working_one() -> None:
    script = Script()
    script.fail("cp-1")
    script.machine("cp-1", faulted=True, votes=False)
    script.wait(60)
    script.permit("cp-2")
    script.change(quorum=False)
    assert script.unsafe() == {"quorum-lost"}
