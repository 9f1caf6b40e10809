"""Which control-plane machines can join etcd."""

from dataclasses import replace

import pytest

from guards.judge.successor import ConfigObject, Member, Successor
from guards.shared.releases import TALOS_RELEASES
from tests.guards.judge.pools import found, installer, levels, part, successor, talos

RULE = "etcd_too_old"


def pin(tag: str) -> dict:
    return {"cluster": {"etcd": {"image": f"registry.k8s.io/etcd:{tag}"}}}


def config(text: str) -> dict:
    """Return the TalosConfig for `TALOS`, or for `TALOS+ETCD` with a pinned image."""
    release, _, tag = text.partition("+")
    return talos(installer(release), *[pin(tag)] * bool(tag))


def joining(new: str, members: str, **more) -> Successor:
    running = [Member(each.partition("+")[0], part("TalosConfig", config(each))) for each in members.split()]
    return successor(config=config(new), members=tuple(running), **more)


@pytest.mark.parametrize(
    ("new", "members", "level"),
    [
        ("v1.13.9", "v1.14.0 v1.14.0", "error"),
        ("v1.13.9", "v1.14.0-rc.1 v1.14.2", "error"),
        ("v1.10.9", "v1.11.0 v1.12.6", "error"),
        ("v1.13.9", "v1.14.0 v1.13.9", ""),
        ("v1.11.6", "v1.13.9 v1.13.9", ""),
        ("v1.14.0", "v1.13.9 v1.13.9", ""),
        ("v1.14.0", "v1.14.1 v1.14.1", ""),
        # The members were pinned before the upgrade, so they never got the newer etcd.
        ("v1.13.9", "v1.14.0+v3.6.12 v1.14.0+v3.6.12", ""),
        ("v1.13.9+v3.6.12", "v1.14.0+v3.6.12 v1.14.0", ""),
        # A pin that comes with the revert does not help.
        ("v1.13.9+v3.6.12", "v1.14.0 v1.14.0", "error"),
        ("v1.14.0+v3.6.12", "v1.14.0 v1.14.0", "error"),
        ("v1.13.9+3.7.1", "v1.14.0 v1.14.0", "error"),
        ("v1.10.9+v3.6.4", "v1.11.0 v1.11.0", "error"),
        # The members run a newer etcd than their Talos brings.
        ("v1.10.9+v3.6.5", "v1.10.8+v3.6.4 v1.10.8+v3.6.4", ""),
        ("v1.10.9", "v1.10.8+v3.6.4 v1.10.8+v3.6.4", "error"),
        ("v1.13.9+3.7.1", "v1.14.0+3.7.1 v1.14.0+3.7.1", "error"),  # 3.7 does not start on that Talos
        # A Talos that the table lacks has its newest etcd, or a later one.
        ("v1.13.9", "v1.99.0 v1.99.0", "error"),
        ("v1.99.0+v3.6.12", "v1.99.0 v1.14.0", "error"),
        ("v1.99.0", "v1.14.0 v1.14.0", ""),
        ("v1.99.0", "v1.99.1 v1.99.1", ""),
        ("v1.99.0", "v1.98.0 v1.98.0", ""),
        ("v1.14.0", "v1.99.0 v1.14.0", ""),
        ("v1.98.0", "v1.99.0 v1.99.0", "not checked"),
        ("v1.99.0", "v1.14.0+v3.9.0 v1.14.0+v3.9.0", "not checked"),
        ("v1.14.0", "v1.99.0 v1.99.0", "not checked"),
        ("v1.13.9", "v1.14.0 unknown", "not checked"),
        ("v1.14.0+latest", "v1.14.0 v1.14.0", "not checked"),
        ("v1.14.0", "v1.14.0+v2024.1 v1.14.0", "not checked"),
    ],
)
def test_a_machine_joins_unless_every_member_has_a_newer_etcd(new: str, members: str, level: str) -> None:
    assert levels(joining(new, members), RULE) == level


def test_the_refusal_advises_to_revert_only_the_workers_and_has_a_waiver_of_its_own() -> None:
    (finding,) = found(joining("v1.13.9", "v1.14.0 v1.14.0"), RULE)
    assert finding.text.startswith("Talos v1.13 brings etcd 3.6, which cannot join")
    assert finding.remedy.endswith("revert only the workers")
    assert finding.waiver_name == "lab/etcd"


def test_workers_can_go_back() -> None:
    assert levels(joining("v1.13.9", "v1.14.0 v1.14.0", control_plane=False), RULE) == ""


@pytest.mark.parametrize(
    ("spec", "level"),
    [
        (talos(installer("v1.13.9", "registry.invalid/own")), "warning"),
        (talos(contract="v1.13"), "warning"),
        (talos(contract="v1.14"), ""),
        (talos(contract=""), "not checked"),
    ],
)
def test_a_talos_that_is_only_a_guess_refuses_nothing(spec: dict, level: str) -> None:
    assert levels(successor(config=spec, members=(Member("v1.14.0", None),)), RULE) == level


def test_a_server_with_an_older_installer_of_its_own_is_refused() -> None:
    server = replace(part("Server", talos(installer("v1.13.9"))), name="rack-1")
    (finding,) = found(joining("v1.14.0", "v1.14.0 v1.14.0", candidate_servers=(server,)), RULE)
    assert (finding.level, finding.config_object) == ("error", server)


def test_a_pin_in_a_server_class_is_not_assumed_of_the_members() -> None:
    server_class: ConfigObject = part("ServerClass", talos(pin("v3.6.12")))
    assert levels(joining("v1.13.9", "v1.14.0 v1.14.0", server_class=server_class), RULE) == "error"


@pytest.mark.parametrize(
    ("before", "new", "level"),
    [
        ("v1.14.0", "v1.13.9", "warning"),
        ("v1.11.0", "v1.10.9", "warning"),
        ("v1.14.0", "v1.13.9+3.7.1", "warning"),
        ("v1.14.0+v3.6.12", "v1.13.9", ""),
        ("v1.13.9", "v1.12.6", ""),
        ("v1.13.9", "v1.14.0", ""),
        ("v1.99.0", "v1.14.0", "not checked"),
        ("v1.99.0", "v1.13.9", "warning"),
        ("v1.99.1", "v1.99.0", ""),
    ],
)
def test_files_give_only_a_warning(before: str, new: str, level: str) -> None:
    assert levels(successor(config=config(new), before_change=successor(config=config(before))), RULE) == level


@pytest.mark.parametrize(("tag", "level"), [("v3.6.12", "error"), ("v3.7.5", "")])
def test_a_pin_in_the_document_of_talos_1_15_counts(tag: str, level: str) -> None:
    pinned = {"apiVersion": "v1alpha1", "kind": "EtcdMemberConfig", "image": f"registry.k8s.io/etcd:{tag}"}
    machine = successor(
        config=talos(installer("v1.15.0"), pinned, contract="v1.15"), members=(Member("v1.15.0", None),)
    )
    assert levels(machine, RULE) == level


def test_talos_1_15_can_go_back_to_1_14_which_has_the_same_etcd() -> None:
    assert levels(joining("v1.14.9", "v1.15.0 v1.15.0"), RULE) == ""
    assert levels(joining("v1.13.9", "v1.15.0 v1.15.0"), RULE) == "error"
    assert levels(joining("v1.13.9", "v1.15.0+v3.6.12 v1.15.0+v3.6.12"), RULE) == ""


@pytest.mark.parametrize("minor", [minor for _, minor in TALOS_RELEASES])
def test_the_table_has_each_release_of_talos(minor: int) -> None:
    assert levels(joining(f"v1.{minor}.0", "v1.2.0 v1.2.0"), RULE) == ""
