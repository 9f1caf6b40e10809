"""What the commands print about a Machine that an operator has marked."""

import pytest

from guards.shared.naming import PAUSED_ANNOTATION, SKIP_REMEDIATION
from guards.simulator import faults
from tests.support.cli.enforced import CP, FIRST, commands_in

pytestmark = pytest.mark.thorough


def switch_off(lab, pool, annotation):
    name = lab.person.machines(lab.person.pool(pool))[0].name
    faults.annotate_machine(lab.person, name, annotation)
    faults.cut_power(lab.person, name)
    lab.person.advance(3600)
    return name


@pytest.mark.parametrize("is_outdated", [False, True])
@pytest.mark.parametrize(
    ("pool", "annotation"), [(CP, SKIP_REMEDIATION), (FIRST, SKIP_REMEDIATION), (FIRST, PAUSED_ANNOTATION)]
)
def test_explain_offers_to_end_the_maintenance_and_no_removal(lab, pool, annotation, is_outdated):
    if is_outdated:
        lab.commit(pool)
    name = switch_off(lab, pool, annotation)
    text = lab.cli("explain").stdout
    assert f"kubectl -n default annotate machines.cluster.x-k8s.io {name} {annotation}-" in commands_in(text)
    assert [
        words for words in ("delete machine", "delete-machine", "gate open", "deadlock", "stalled") if words in text
    ] == []


def test_release_prints_the_command_for_a_machine_that_was_paused_by_hand(lab):
    name = switch_off(lab, FIRST, PAUSED_ANNOTATION)
    assert f"annotate machines.cluster.x-k8s.io {name} {PAUSED_ANNOTATION}-" in lab.cli("release", "--yes").stdout


def test_override_warns_of_the_mark(lab):
    lab.commit(FIRST)
    name = switch_off(lab, FIRST, SKIP_REMEDIATION)
    assert "[maintenance]" in lab.cli("gate", "open", "--machine", name, "--reason", "x", "--dry-run").output


@pytest.mark.deep
def test_marked_machine_is_neither_stalled_nor_being_replaced(lab):
    lab.commit(FIRST)
    switch_off(lab, FIRST, SKIP_REMEDIATION)
    assert "stalled" not in lab.cli("status").stdout
    assert lab.document("plan")["pools"][0]["underWay"] == []
