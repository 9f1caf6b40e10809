"""Tests of the exported Argo CD health checks on real pools whose rollout the gate is holding."""

from pathlib import Path

import pytest

from guards.kube.access import MACHINE_DEPLOYMENT, TALOS_CONTROL_PLANE
from tests.support.export.lua import health
from tests.system.cluster.gate.support.lab import CP, WEB
from tests.system.cluster.gate.support.provision import provisioned
from tests.system.cluster.support.management import Management, wait_for
from workflows.manifests.admission.health import build_health_checks
from workflows.site import load

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]


def test_argo_cd_health_shows_pools_as_held_until_the_commit_is_reverted(
    management: Management, tmp_path: Path
) -> None:
    with provisioned(management, tmp_path, {CP: 3, WEB: 1}) as lab:
        lua = build_health_checks(load(lab.site))

        def shown() -> list[tuple[str, bool]]:
            pools = {TALOS_CONTROL_PLANE: CP, MACHINE_DEPLOYMENT: WEB}.items()
            found = [health(lua[kind], management.get(kind.plural, name, lab.namespace)) for kind, name in pools]
            print(found)
            return [(status, "is held" in message) for status, message in found]

        lab.commit(1, WEB, CP)
        wait_for("both pools to be held", lambda: shown() == [("Progressing", True), ("Healthy", True)], 45, 3)
        lab.commit(0, WEB, CP)
        wait_for("both pools to be at rest", lambda: shown() == [("Healthy", False)] * 2, 45, 3)
