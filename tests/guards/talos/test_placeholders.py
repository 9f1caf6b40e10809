"""A value that is filled in later exempts itself from talosctl's check, and nothing else."""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from guards.judge.rules import judge
from guards.judge.successor import Capabilities
from guards.judge.talos.placeholders import NO_OP_PATCH, blank_placeholders
from guards.talos.talosctl import talosctl_session
from tests.guards.judge.pools import successor
from tests.support.talos.samples import strategic

MTU = "machine:\n  network:\n    interfaces:\n    - interface: ${LINK}\n      mtu: ${MTU}\n"
SUBNET = "machine:\n  kubelet:\n    nodeIP:\n      validSubnets:\n      - ${SUBNET}\n"
SCRIPT = "cluster:\n  inlineManifests:\n  - name: a\n    contents: ls ${FOLDER}\n"
TYPO = "  features: {kubePrism: {enabeld: true}}\n"
WRONG_TYPE = "  install: {wipe: perhaps}\n"
INVALID = "  nodeLabels: {'a b': c}\n"
HEALTHY = {
    "number and required name": [MTU],
    "item of a list": [SUBNET],
    "secret store": ["machine: {ca: {crt: '<path:a#b>'}}"],
    "encrypted": ["machine: {install: {wipe: 'ENC[AES256_GCM,data:a]'}}"],
    "key": ["machine:\n  features:\n    ${FEATURE}: true\n"],
    "later patch": [MTU, "machine: {install: {wipe: true}}"],
    "YAML 1.1 word": ["apiVersion: v1alpha1\nkind: HostnameConfig\nauto: off\nhostname: ${NAME}\n"],
}
FAULTY = {
    "typo in another patch": [MTU, f"machine:\n{TYPO}"],
    "typo in the same patch": [MTU + TYPO],
    "typo in the placeholder's key": ["machine:\n  features:\n    kubePrism:\n      prot: ${PORT}\n"],
    "wrong type": [MTU + WRONG_TYPE],
    "invalid value in a later patch": [MTU, f"machine:\n{INVALID}"],
    "invalid value in an earlier patch": [f"machine:\n{INVALID}", MTU],
    "invalid value beside an invalid placeholder": [SUBNET + INVALID],
    "invalid value beside a script": [f"{SCRIPT}machine:\n{INVALID}"],
}


@pytest.fixture(scope="module")
def levels(tool: Callable[[str], str]) -> Iterator[Callable[[list[str]], list[str]]]:
    with talosctl_session(Path(tool("talosctl"))) as program:

        def of_talosctl(patches: list[str]) -> list[str]:
            machine = successor(
                config=strategic(*patches),
                capabilities=Capabilities(get_talosctl=lambda: program, may_have_placeholders=True),
            )
            return [str(found.level) for rule, found in judge(machine) if rule.name == "rejected_by_talosctl"]

        yield of_talosctl


@pytest.mark.thorough
@pytest.mark.parametrize("case", HEALTHY)
def test_unknown_value_is_only_reported_as_not_checked(case: str, levels: Callable[[list[str]], list[str]]) -> None:
    assert levels(HEALTHY[case]) == ["not checked"]


@pytest.mark.thorough
@pytest.mark.parametrize("case", FAULTY)
def test_mistake_beside_an_unknown_value_is_refused(case: str, levels: Callable[[list[str]], list[str]]) -> None:
    assert "error" in levels(FAULTY[case])


@pytest.mark.parametrize(
    ("patch", "expected"),
    [
        ("a: off\nb: 0o644\nc: '1'\nd: ${D}\n", "a: off\nb: 0o644\nc: '1'\nd: null\n"),
        ("a: {{ .a }}\n", "a: null\n"),
        (
            "- {op: remove, path: '/${A}'}\n- {op: add, path: /a, value: '${A}'}\n",
            "- {op: add, path: /a, value: null}\n",
        ),
        ("kind: ${KIND}\na: b\n", NO_OP_PATCH),
        ("${PATCH}", NO_OP_PATCH),
        ("a:\n${LINES}\nb: c\n", NO_OP_PATCH),
        ("a: &a [*a, '${A}']\n", "a: &id001 [*id001]\n"),
    ],
)
def test_blanking_changes_only_what_is_unknown(patch: str, expected: str) -> None:
    assert blank_placeholders(patch, successor().pool.placeholder_pattern) == expected
