"""Tests of upgrading capi-rollout in the middle of a rollout.

The earlier release runs in real pods.
"""

import json
import shutil
from dataclasses import replace

import pytest

from ci.cluster import network, pods
from ci.image.build import build
from tests.system.cluster.gate.support.faults import permits_unused
from tests.system.cluster.gate.support.lab import CP, WEB, Lab, NewLab
from tests.system.cluster.gate.support.provision import apply_export
from tests.system.cluster.gate.support.storage import CHECKED, set_storage
from tests.system.cluster.stuck_machines.disturbed import kill_step
from tests.system.cluster.support.earlier_release import LATEST, WITHOUT_EXPIRY, Release, extracted
from tests.system.cluster.support.management import Management, Object, Run

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]
POLICY = "ValidatingAdmissionPolicy"


def install(lab: Lab, release: Release) -> dict[str, Object]:
    """Install an earlier capi-rollout release for the test cluster, but keep the current CRD, which all tests share.

    test_gate_upgrade.py covers the earlier CRD.
    """
    with network.outside():
        image = build(release.tree)
    pods.import_images([image.archive])
    site = shutil.copy(lab.site, release.tree / "rollout.yaml")
    release.export(site)
    return apply_export(replace(lab.management, image=image.reference), site, with_crd=False)


def submit(lab: Lab, release: Release) -> Run:
    command = "-m", "workflows", "submit", "--site", "rollout.yaml", "--scope", "workers", "-o", "name"
    name = lab.management.run(*release.python, *command).stdout.strip().split("/")[-1]
    return Run(lab.management, name, lab.namespace)


def upgrade(lab: Lab) -> None:
    shutil.rmtree(lab.site.parent / "overlay/management/pinned")
    apply_export(lab.management, lab.site)


def replace_one_and_hold(lab: Lab, run: Run, count: int) -> None:
    set_storage(lab, "ok")
    lab.until(run, "a departure", lambda: len(lab.seen.departures) == count)
    set_storage(lab, f"rebuilding-{count}")
    lab.until(run, "the replacement", lambda: lab.available(WEB, 1) == count)
    lab.reported(run, f"rebuilding-{count}")


def test_rollout_blocked_by_a_health_check_can_be_completed_after_this_tool_is_upgraded(
    new_lab: NewLab, tmp_path_factory: pytest.TempPathFactory
) -> None:
    release = extracted(tmp_path_factory.mktemp("release"))
    lab = new_lab({CP: 1, WEB: 3}, settings=CHECKED)
    earlier = install(lab, release)
    lab.commit(1, WEB)
    old_run = submit(lab, release)
    replace_one_and_hold(lab, old_run, 1)

    upgrade(lab)  # a running Workflow keeps its template and image
    lab.assert_held()
    replace_one_and_hold(lab, old_run, 2)
    assert "roster" not in lab.seen.status
    lab.cli("stop")
    assert old_run.ended().phase == "Failed"

    lab.management.apply(json.dumps(earlier[POLICY]))
    refused = lab.submit("workers")
    lab.finish(refused, 3, "gate")
    assert "earlier release" in refused.message
    lab.management.apply(json.dumps(lab.exported[POLICY]))

    run = lab.submit("workers")
    lab.until(run, "a record", lambda: lab.seen.replacements)
    lab.reported(run, "rebuilding-2")
    lab.assert_held()
    (record,) = lab.seen.replacements.values()
    assert (record["cause"], record["successor"], len(lab.seen.grants)) == ("inferred", lab.machines(WEB)[-1], 2)

    set_storage(lab, "ok")
    lab.finish(run)
    assert lab.seen.violations() == []
    assert (lab.available(WEB, 1), lab.seen.replacements) == (3, {})


@pytest.mark.parametrize("commit", [WITHOUT_EXPIRY, LATEST])
def test_run_with_hooks_that_an_earlier_release_started_finishes_after_the_upgrade(
    commit: str, new_lab: NewLab, tmp_path_factory: pytest.TempPathFactory, management: Management
) -> None:
    release = extracted(tmp_path_factory.mktemp("release"), commit)
    note = {"name": "note", "container": {"image": management.image, "command": ["python", "-c", "print('noted')"]}}
    lab = new_lab({CP: 1, WEB: 2}, settings={"hooks": {"beforeMachine": [note], "afterMachine": [note]}})
    install(lab, release)
    lab.commit(1, WEB)
    run = submit(lab, release)
    lab.until(run, "a departure", lambda: lab.seen.departures, 300)
    upgrade(lab)
    lab.finish(run)
    assert (lab.seen.violations(), lab.log(run).count("noted")) == ([], 4)
    assert json.loads(lab.cli("report", "-o", "json"))["run"]["replaced"] == 2


def test_permit_that_is_unused_during_the_upgrade_stays_valid_and_gets_an_expiry_from_the_next_run(
    new_lab: NewLab, tmp_path_factory: pytest.TempPathFactory
) -> None:
    release = extracted(tmp_path_factory.mktemp("release"), WITHOUT_EXPIRY)
    lab = new_lab({CP: 1, WEB: 3})
    install(lab, release)
    with permits_unused(lab):
        lab.commit(1, WEB)
        old_run = submit(lab, release)
        lab.until(old_run, "a permit", lambda: lab.seen.outstanding)
        upgrade(lab)
        lab.plan_births(WEB, [{"node": "not-ready"}])
    new = lab.until(old_run, "the replacement", lab.faulty)  # the new policy has accepted the earlier permit

    with permits_unused(lab):
        lab.set_node(new, None)
        (permit,) = lab.until(old_run, "the next permit", lambda: lab.seen.outstanding)
        assert "expiresAt" not in permit
        kill_step(lab.management, old_run.pod("workers"), lab.namespace)
        lab.management.api.delete_all("workflows", lab.namespace, label_selector="capi-rollout/cluster")
        run = lab.submit("workers")
        first = lab.until(run, "an expiry", lambda: lab.seen.outstanding[0].get("expiresAt"))
        renewed = lab.until(run, "a renewal", lambda: (at := lab.seen.outstanding[0]["expiresAt"]) > first and at)
        assert lab.seen.outstanding == [permit | {"expiresAt": renewed}]
    lab.finish(run)
    assert (lab.seen.violations(), lab.available(WEB, 1), len(lab.seen.grants)) == ([], 3, 3)
