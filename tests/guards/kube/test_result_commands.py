"""Tests that the kubectl pause commands in a run's Result can be recovered from the message text that Argo stores."""

from dataclasses import replace

from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.migrations.messages import split_pause_commands

FAILED = Result(Exit.REFUSED, "two machines are down [G2]", commands=("kubectl one", "kubectl two"))


def test_status_message_and_pause_commands_can_be_recovered_from_the_text_of_a_run_result() -> None:
    assert split_pause_commands(FAILED.text) == (FAILED.sentence, FAILED.commands)


def test_pause_commands_are_not_appended_twice_to_the_status_message() -> None:
    public = replace(FAILED, sentence=FAILED.text)
    assert (public.reason, public.text) == (FAILED.sentence, FAILED.text)


def test_text_of_a_result_is_just_its_status_message_if_it_suggests_no_commands() -> None:
    assert Result(Exit.DONE, "done.").text == "done."


def test_long_status_message_is_truncated_to_leave_room_for_the_kubectl_pause_commands() -> None:
    stored = replace(FAILED, sentence="é" * 5_000).text_within(4_096)
    assert len(stored.encode()) <= 4_096
    assert split_pause_commands(stored)[1] == FAILED.commands


def test_only_complete_pause_commands_are_parsed_from_a_status_message() -> None:
    said = "w-1 is down. Brake: one; two (release with another)."
    assert split_pause_commands(said) == ("w-1 is down", ("one", "two"))
    assert split_pause_commands(f"{said} It is stuck")[0] == "w-1 is down. It is stuck"
    assert split_pause_commands(said[: said.index("two") + 2]) == ("w-1 is down", ()), "half a command is never offered"
    assert split_pause_commands(said[:-3]) == ("w-1 is down", ("one", "two"))
