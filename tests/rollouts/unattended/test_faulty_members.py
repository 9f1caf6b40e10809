"""A Ready control-plane machine whose etcd member is faulty is named, and the printed command replaces it."""

import pytest

from guards.core.advice.remedies.etcd_members import faulty_member_findings
from guards.simulator import etcd_faults
from tests.rollouts.unattended.installation import Installation
from tests.rollouts.unattended.recipes import cli, follow, remedies, remedy_with, settle
from tests.support.gate.polls import make_poll

pytestmark = pytest.mark.thorough


@pytest.mark.parametrize("fault", [etcd_faults.stop_etcd, etcd_faults.demote_to_learner])
def test_kubeadm_machine_reports_its_own_member(fault):
    site = Installation(provider="kubeadm")
    fault(site, "cp-2")
    site.live(900)
    follow(site, remedy_with(site, "--replace cp-2"))
    assert (settle(site).exit, site.removed) == (0, ["cp-2"])


def test_explain_blames_no_talos_machine_without_evidence_but_says_how_to_find_it():
    site = Installation()
    etcd_faults.demote_to_learner(site, "cp-2")
    site.live(900)
    assert "learner" in cli(site, "explain")
    assert "Find the faulty etcd member" in cli(site, "explain")
    commands = [remedy["command"] for remedy in remedies(site)]
    assert any(command.endswith("etcd status") for command in commands)
    assert not any("submit" in command for command in commands)


@pytest.mark.parametrize(("blamed", "named"), [("cp-2", ["cp-2"]), ("cp-22", []), ("cp-1 and cp-2", [])])
def test_talos_providers_message_leads_to_the_one_machine_that_it_names(blamed, named):
    problems = (f"EtcdClusterHealthyCondition is False: {blamed}: service is not healthy: etcd",)
    poll = make_poll(
        cp="new new new", cp_pool={"provider": "talos", "etcd_healthy": False, "health_problems": problems}
    )
    (finding,) = faulty_member_findings(poll)
    assert [remedy.run.replaced_machine for remedy in finding.remedies if remedy.run] == named


def test_run_names_a_successor_that_stays_a_learner(monkeypatch):
    site = Installation()
    monkeypatch.setattr(site.etcd, "promote", lambda machine: site.etcd.join(machine) and False)
    site.submit(replaceMachine="cp-1")
    sentence = settle(site).sentence
    assert "cp-4 is stuck as a learner" in sentence
    assert "--replace cp-4" in sentence
