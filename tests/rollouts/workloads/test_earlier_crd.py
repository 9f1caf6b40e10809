"""The key is on, but the installed CRD cannot store a baseline."""

import pytest

from guards.kube.errors import Invalid
from guards.simulator import permits
from tests.support.workloads import WithWorkloads


@pytest.mark.thorough
def test_no_machine_goes_and_the_log_names_the_file_to_apply():
    def reject_baselines(body, send):
        for name, record in body.get("status", {}).get("replacements", {}).items():
            if "baseline" in record:
                raise Invalid(f'strict decoding error: unknown field "status.replacements.{name}.baseline"')
        return send()

    lab = WithWorkloads("w")
    lab.around_write = reject_baselines
    run = lab.run(60, scope="workers")
    assert lab.removed == []
    assert "apply gate-crd.yaml" in run.logged("gate")


@pytest.mark.thorough
def test_run_is_refused_if_the_crd_cannot_store_the_baseline_of_the_cluster(monkeypatch):
    monkeypatch.setattr(permits, "STATUS_FIELDS", permits.STATUS_FIELDS - {"workloads"})
    lab = WithWorkloads("w")
    assert "apply gate-crd.yaml" in lab.run(60).sentence
    assert lab.removed == []


@pytest.mark.thorough
def test_current_crd_lets_the_first_machine_go():
    lab = WithWorkloads("w")
    lab.run(60)
    assert lab.removed == ["w-1"]
