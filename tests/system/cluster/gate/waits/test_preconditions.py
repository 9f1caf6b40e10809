"""A commit that is known to be bad costs no machine, and the corrected commit rolls out."""

import json

import pytest

from tests.system.cluster.gate.support.kubeadm import reconfigure
from tests.system.cluster.gate.support.lab import CP, WEB, Lab, NewLab, version
from tests.system.cluster.gate.support.layout import KUBEADM
from tests.system.cluster.gate.test_kubeadm_rollouts import finished_runs, triggered_runs

pytestmark = pytest.mark.cluster("events")
SETTINGS = {"preconditions": {"references": True}}


def planned(lab: Lab) -> tuple[int, list[str]]:
    """Return the exit code of `plan` and the rule ids of the errors that it reports."""
    done = lab.management.workflows("plan", "-o", "json", "--site", str(lab.site))
    return done.returncode, [each["rule"] for each in json.loads(done.stdout)["insights"] if each["level"] == "error"]


def template_name(lab: Lab) -> str:
    return lab.management.get(lab.control_planes, CP, lab.namespace)["spec"]["infrastructureTemplate"]["name"]


def use_for_workers(lab: Lab, template: str) -> None:
    lab.change(WEB, {"template": {"spec": {"infrastructureRef": {"name": template}}}})


def copy_template(lab: Lab, source: str, name: str) -> None:
    found = lab.management.get("devmachinetemplates", source, lab.namespace)
    lab.management.apply(json.dumps(found | {"metadata": {"name": name, "namespace": lab.namespace}}))


@pytest.mark.deep
def test_skipped_minor_version_and_missing_templates_cause_no_machine_removal(new_lab: NewLab) -> None:
    lab = new_lab({CP: 3, WEB: 1}, settings=SETTINGS, triggered=True)
    runs, existing = finished_runs(lab), template_name(lab)

    lab.change(CP, {"version": "v1.37.0"})
    (refused,) = triggered_runs(lab, runs)
    lab.finish(refused, 3, "minor-skip")
    assert "set the version to v1.36" in refused.message
    assert planned(lab) == (3, ["minor-skip"])

    use_for_workers(lab, "created-later")
    lab.change(CP, {"version": version(CP, 1), "infrastructureTemplate": {"name": "misspelt"}})
    (run,) = triggered_runs(lab, [*runs, refused])
    lab.reported(run, "DevMachineTemplate misspelt does not exist")
    lab.reported(run, "DevMachineTemplate created-later does not exist")
    assert planned(lab) == (3, ["missing-template"] * 2)
    status = lab.management.workflows("status", "--site", str(lab.site)).stdout
    assert "misspelt" in status
    assert not any(each in status for each in ("back-off", "backing off", "delete-machine"))
    lab.assert_held(5)
    assert (lab.seen.grants, lab.seen.departures) == ([], [])

    copy_template(lab, existing, "created-later")
    lab.change(CP, {"infrastructureTemplate": {"name": existing}})
    lab.finish(run)
    assert lab.seen.violations() == []
    assert (lab.available(CP, 1), [each.pool for each in lab.seen.departures]) == (3, [CP, CP, CP, WEB])


@pytest.mark.deep
def test_a_removed_kubelet_flag_causes_no_machine_removal(new_lab: NewLab) -> None:
    """The flag is in the workers' template, which the run must be allowed to read."""
    lab = new_lab({CP: 3, WEB: 1}, layout=KUBEADM, settings=SETTINGS)
    flags = [{"name": "pod-infra-container-image", "value": "pause"}]
    reconfigure(lab, WEB, joinConfiguration={"nodeRegistration": {"kubeletExtraArgs": flags}})
    lab.finish(lab.submit("workers"), 3, "removed-flag")
    assert planned(lab) == (3, ["removed-flag"])
    assert (lab.seen.grants, lab.seen.departures) == ([], [])


@pytest.mark.deep
def test_misspelt_template_name_blocks_the_worker_rollout_until_it_is_corrected(new_lab: NewLab) -> None:
    lab = new_lab({CP: 1, WEB: 1}, settings=SETTINGS)
    copy_template(lab, template_name(lab), "second")
    use_for_workers(lab, "secnod")
    assert planned(lab) == (3, ["missing-template"])
    run = lab.submit("workers")
    lab.reported(run, "DevMachineTemplate secnod does not exist")
    lab.assert_held(5)
    assert lab.seen.grants == []

    use_for_workers(lab, "second")
    lab.finish(run, 3, "new-run")
    lab.finish(lab.submit("workers"))
    assert (lab.seen.violations(), len(lab.seen.departures)) == ([], 1)
