"""A lost quorum is called that in every message, beside no advice that removes a machine."""

import json
import re

import pytest

from guards.simulator import etcd_faults, faults
from tests.rollouts.unattended.installation import Installation
from tests.rollouts.unattended.recipes import cli, pages, settle, start

pytestmark = pytest.mark.thorough

REMOVES_A_MACHINE = re.compile(r"capi-rollout (submit|gate open|gate skip)|delete machines|delete-machine=")


def assert_named(text: str) -> None:
    assert "lost quorum" in text
    assert "delete nothing" in text
    assert not REMOVES_A_MACHINE.search(text), text


@pytest.mark.parametrize("provider", ["talos", "kubeadm"])
def test_member_that_dies_during_a_replacement(provider):
    site = Installation(provider=provider)
    site.plan("cp-4", provision=600)
    start(site, "cp")
    site.live(5)
    faults.cut_power(site, "cp-2")
    run = settle(site)
    for text in (run.sentence, pages(site)[-1], cli(site, "explain"), cli(site, "status"), cli(site, "plan")):
        assert_named(text)
    assert_named(json.dumps(json.loads(cli(site, "status -o json"))["insights"]))


def test_two_members_that_die_outside_a_rollout():
    site = Installation()
    for name in ("cp-1", "cp-2"):
        faults.cut_power(site, name)
    site.live(1500)
    refusal = cli(site, "submit --replace=cp-1 --yes")
    assert_named(refusal)
    assert "delete nothing" in cli(site, "submit --repair")
    assert_named(settle(site).sentence)
    assert_named(pages(site)[-1])
    assert not site.removed


def test_one_dead_member_is_no_lost_quorum():
    site = Installation()
    faults.cut_power(site, "cp-1")
    site.live(900)
    assert "lost quorum" not in cli(site, "explain")


@pytest.mark.parametrize("had_dead_member", [True, False])
def test_api_that_goes_away_is_a_lost_quorum_if_a_ready_machine_had_no_member(had_dead_member):
    site = Installation()
    if had_dead_member:
        etcd_faults.stop_etcd(site, "cp-2")
    site.live(1200)
    faults.cut_workload_api(site)
    site.live(600)
    assert ("lost quorum" in cli(site, "explain")) is had_dead_member
    if had_dead_member:
        assert_named(cli(site, "submit --replace=cp-2 --yes"))
