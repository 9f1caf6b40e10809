"""Test of upgrading capi-rollout while a failing health check holds a rollout.

The earlier release runs in real pods.
"""

import json
import shutil
from dataclasses import replace

import pytest

from ci.cluster import network, pods
from ci.image.build import build
from tests.cluster.earlier_release import Release, extracted
from tests.cluster.gate.lab import CP, WEB, Lab, NewLab
from tests.cluster.gate.provision import apply_export
from tests.cluster.gate.storage import CHECKED, set_storage
from tests.cluster.management import Object, Run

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
    submit = "-m", "workflows", "submit", "--site", "rollout.yaml", "--scope", "workers", "-o", "name"
    name = lab.management.run(*release.python, *submit).stdout.strip().split("/")[-1]
    old_run = Run(lab.management, name, lab.namespace)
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
