"""The key is on, but the installed CRD cannot store a baseline."""

import pytest

from guards.simulator import permits
from tests.support.workloads import WithWorkloads


@pytest.mark.thorough
def test_run_is_refused_if_the_crd_cannot_store_the_baseline_of_the_cluster(monkeypatch):
    monkeypatch.setattr(permits, "STATUS_FIELDS", permits.STATUS_FIELDS - {"workloads"})
    lab = WithWorkloads("w")
    assert "capi-rollout install" in lab.run(60).sentence
    assert lab.removed == []


@pytest.mark.thorough
def test_current_crd_lets_the_first_machine_go():
    lab = WithWorkloads("w")
    lab.run(60)
    assert lab.removed == ["w-1"]
