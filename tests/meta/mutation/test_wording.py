"""The rule for wording leaves every decision and every command to be mutated."""

import ast

import pytest

from tests.meta.mutation.functions import Span
from tests.meta.mutation.wording import wording_in


def is_wording(body: str) -> bool:
    """Return whether the number 7, or else the literal "two words", is wording in a function with this body."""
    (function,) = ast.parse(f"def function(): {body}").body
    constants = {node.value: node for node in ast.walk(function) if isinstance(node, ast.Constant)}
    part = Span.of(constants.get(7) or constants["two words"])
    return any(span.contains(part) for span in wording_in(function))


@pytest.mark.parametrize(
    "body",
    [
        'return "two words"',
        'return f"it lacks {join_truncated(disks, 7)}"',
        'return "is down" if count < 7 else "are down"',
        'shown = disks[:7]; text = join_truncated(shown); return "it lacks " + text',
    ],
)
def test_part_of_a_sentence_is_wording(body: str) -> None:
    assert is_wording(body)


@pytest.mark.parametrize(
    "body",
    [
        'return "no quorum" if votes < 7 else ""',
        'return votes < 7 and "no quorum"',
        'votes = 7; return f"it has {votes}" if votes else ""',
        'return f"it has {(votes := 7)}", votes',
        'return Refused("no quorum", final=votes < 7)',
        'return f"the result is {client.delete(7)}"',
        'result = client.delete(7); return f"the result is {result}"',
        "alias = lists[7]; alias += more",
        'return f"osd.{7}"',
        'return f"kubectl delete machine {names[7]}"',
        'return f"{kubectl} delete machine {names[7]}"',
        'return ceph_command(namespace, "two words")',
        'return phase == "two words"',
        'return phase.startswith("two words")',
        'return table["two words"]',
        'return Wait(key="two words")',
        'signs = ("two words",); return any(sign in message for sign in signs)',
        'sign = "two words"; return sign in message',
    ],
)
def test_decision_change_command_or_key_is_not_wording(body: str) -> None:
    assert not is_wording(body)
