"""`verify` and a run compare a Talos control plane with separate code, and agree on which edits replace machines.

tests/guards/kube/capi/test_templates.py shows the same for a MachineDeployment.
"""

import json
from pathlib import Path
from typing import Any

import pytest

from tests.guards.kube.capi.test_templates import DEEP_EQUAL, differences
from tests.support.plan.removals import commit
from tests.support.verify.trees import CLUSTER, loaded
from workflows.gitops.clusters.comparison import pair_with_base_objects
from workflows.gitops.edits.effect import Effect, predict_consequences

CONFIG = "{generateType: controlplane, talosVersion: v1.13}"


@pytest.mark.parametrize("case", DEEP_EQUAL)
def test_verify_and_the_run_agree_on_whether_a_talos_configuration_has_changed(case: str, tmp_path: Path) -> None:
    have, want, _ = DEEP_EQUAL[case]
    before, after = (loaded(tmp_path, {"all.yaml": CLUSTER.replace(CONFIG, json.dumps(each))}) for each in (have, want))
    replaced = [
        each.after[1].kind
        for each in pair_with_base_objects(after, before)
        if each.field_paths_with_effect(Effect.REPLACES)
    ]
    assert replaced == ["TalosControlPlane"] * bool(differences(have, want))


@pytest.mark.deep
def test_consequences_of_each_pool_are_computed_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    computed: list[str] = []

    def counted(item: Any, old: Any) -> Any:
        computed.append(item.name)
        return predict_consequences(item, old)

    monkeypatch.setattr("workflows.gitops.tree.predict_consequences", counted)
    assert commit(tmp_path, CLUSTER.replace("v1.36.1", "v1.36.2")).rollouts_by_cluster
    assert sorted(computed) == ["homelab-cp", "homelab-storage", "homelab-workers"]
