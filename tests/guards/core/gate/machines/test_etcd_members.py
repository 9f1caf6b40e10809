"""The etcd members that a successor joins, and the versions that the advice to revert tells the operator to keep."""

from dataclasses import replace

import pytest

from guards.core.gate.machines.versions import members_at_next_join, revert_limit
from guards.core.model import Machine
from tests.support.core.builders import after, deleting, machine, old, pool, snapshot, starting

NEWER = (old("cp-4", created_at=after(1)), old("cp-5", created_at=after(2)))


@pytest.mark.parametrize(
    ("machines", "names"),
    [
        pytest.param((old("cp-3"), *NEWER), "cp-4 cp-5", id="the oldest goes first"),
        pytest.param((machine("cp-3"), *NEWER), "cp-5 cp-3", id="one that is up to date stays"),
        pytest.param((old("cp-3"), NEWER[0], replace(NEWER[1], has_delete_annotation=True)), "cp-3 cp-4", id="marked"),
        pytest.param((deleting("cp-3"), *NEWER), "cp-4 cp-5", id="one is being deleted"),
        pytest.param((old("cp-3", is_leaving_etcd=True), *NEWER), "cp-4 cp-5", id="one is leaving"),
        pytest.param((old("cp-3"), NEWER[0], starting("cp-6")), "cp-3 cp-4", id="a successor joins first"),
        pytest.param((old("cp-2"), old("cp-3"), *NEWER), "cp-4 cp-5", id="a surplus goes too"),
    ],
)
def test_the_members_that_a_successor_joins(machines: tuple[Machine, ...], names: str) -> None:
    assert [each.name for each in members_at_next_join(snapshot(*machines), pool())] == names.split()


@pytest.mark.parametrize(
    ("members", "worker", "oldest"),
    [
        ("v1.14.0 v1.14.0 v1.14.0", "v1.14.0", "v1.14"),
        ("v1.14.0 v1.14.0", "v1.13.9", "v1.14"),
        ("v1.11.0 v1.11.0 v1.11.0", "v1.11.0", "v1.11"),
        ("v1.12.6 v1.12.6 v1.12.6", "v1.10.9", "v1.11"),
        ("v1.12.6 v1.12.6 v1.12.6", "v1.11.0", ""),
        ("", "v1.14.0", ""),
        ("v1.14.0 v1.14.0 v1.13.9", "v1.13.9", ""),
        ("v1.13.9 v1.13.9 v1.13.9", "v1.12.6", ""),
        ("v1.10.9 v1.10.9 v1.10.9", "v1.9.6", ""),
    ],
)
def test_the_advice_to_revert_names_the_oldest_talos_that_can_join(members: str, worker: str, oldest: str) -> None:
    machines = [machine(f"cp-{number}", talos_version=each) for number, each in enumerate(members.split())]
    limit = revert_limit(snapshot(*machines, machine("w-1", talos_version=worker)))
    assert f"Talos {oldest} or newer" in limit if oldest else limit == ""


def test_the_advice_to_revert_has_no_limit_without_an_etcd_member() -> None:
    assert revert_limit(snapshot(starting("cp-1"))) == ""


@pytest.mark.parametrize(
    ("members", "worker", "talos", "oldest"),
    [
        pytest.param("v1.36.1 v1.36.1 v1.36.1", "v1.35.4", "v1.13.9", "v1.36", id="the control plane is upgraded"),
        pytest.param("v1.36.1 v1.36.1 v1.36.1", "v1.35.4", "", "v1.36", id="the same without Talos"),
        pytest.param("v1.36.1 v1.36.1 v1.36.1", "v1.36.1", "v1.14.0", "v1.36", id="beside the limit of etcd"),
        pytest.param("v1.36.1 v1.36.1 v1.35.4", "v1.35.4", "v1.14.0", "v1.35", id="an old member remains"),
        pytest.param("v1.36.1 v1.36.1", "v1.35.4", "v1.14.0", "v1.35", id="the last successor has not joined"),
        pytest.param("v1.36.1 v1.36.1", "v1.35.4", "v1.13.9", "", id="so nothing limits the revert"),
        pytest.param("v1.36.1 v1.36.1", "v1.36.1", "v1.14.0", "v1.36", id="a member is missing, but not in an upgrade"),
        pytest.param("v1.36.1 v1.36.1 v1.36.1", "v1.36.0", "v1.13.9", "", id="a patch version can go back"),
    ],
)
def test_the_advice_to_revert_names_the_oldest_kubernetes_that_a_run_accepts(
    members: str, worker: str, talos: str, oldest: str
) -> None:
    machines = [machine(f"cp-{n}", version=each, talos_version=talos) for n, each in enumerate(members.split())]
    limit = revert_limit(snapshot(*machines, machine("w-1", version=worker, talos_version=talos)))
    assert f"Kubernetes {oldest} or newer" in limit if oldest else limit == ""
