"""Tests of the config key `protect`, which rejects pool deletions: its exported manifests, and what
`doctor` verifies.
"""

import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from guards.shared.admission import HELD_POOLS_ANNOTATION, SCALE_DOWN_STEP_LABEL
from tests.support.cli.doctor import BINDING, STATUS, Change, problems, reply
from tests.support.cli.doctor import doctor as doctor
from tests.support.cli.fixtures import ROOT, Run
from tests.support.cli.installation import Installation
from workflows.manifests.admission.objects import PERMITS_FILE, POLICY_FILE, build_gate_files
from workflows.manifests.admission.protection import BUDGET_LABEL
from workflows.site import Site, SiteError, load

POLICY = "ValidatingAdmissionPolicy"


def site(folder: Path, *clusters: dict[str, Any], **keys: Any) -> Site:
    base = load(ROOT / "tests/support/defaults/rollout.yaml").model_dump(by_alias=True, mode="json")
    entry = {"name": "homelab", "infrastructure": base["clusters"][0]["infrastructure"]}
    listed = [entry | each for each in clusters or [{}]]
    (folder / "rollout.yaml").write_text(yaml.safe_dump({"image": base["image"], "clusters": listed, **keys}))
    return load(folder / "rollout.yaml")


def test_config_with_an_invalid_user_fails_to_load(tmp_path: Path) -> None:
    with pytest.raises(SiteError, match=r"clusterApiUser.*a Kubernetes user name"):
        site(tmp_path, clusterApiUser="a' || true")


def test_protect_setting_adds_admission_policies_only_for_the_clusters_that_have_it_enabled(tmp_path: Path) -> None:
    clusters = {}, {"name": "off", "protect": False}, {"name": "watched", "enforce": False}
    keys = {"enforce": True, "parameters": {"maxConcurrentUnavailable": "2"}}
    plain, protected = (
        build_gate_files(site(tmp_path, *clusters, **keys, **more)) for more in ({"protect": False}, {})
    )
    assert not re.search("capi-rollout.protect", json.dumps(plain))
    assert [each["metadata"]["name"] for each in protected[POLICY_FILE] if "protect" in each["metadata"]["name"]] == [
        "capi-rollout-protect.default",
        "capi-rollout-protect-scale.default",
        "capi-rollout-protect-cluster.default",
        "capi-rollout-protect-infrastructure.default",
        "capi-rollout-protect-crds.default",
        "capi-rollout-protect.default.homelab",
        "capi-rollout-protect-scale.default",
        "capi-rollout-protect-cluster.default",
        "capi-rollout-protect-infrastructure.default",
        "capi-rollout-protect-crds.default",
    ]
    assert [each["metadata"]["labels"].get("capi-rollout/protect") for each in protected[PERMITS_FILE]] == ["2", None]


@pytest.mark.thorough
def test_export_prints_command_to_delete_leftover_policy_binding_after_protect_is_disabled(
    run: Run, folder: Path
) -> None:
    site(folder, enforce=True, protect=True)
    assert run("export").exit_code == 0
    site(folder, protect=False)
    bindings = run("export").output.partition("delete validatingadmissionpolicybinding")[2].partition("&&")[0]
    assert "capi-rollout-protect.default.homelab" in bindings.split()


@pytest.fixture
def cluster(folder: Path, request: pytest.FixtureRequest) -> Iterator[Installation]:
    installed = Installation(site(folder, enforce=True, protect=getattr(request, "param", True)))
    yield installed
    installed.close()


@pytest.mark.deep
@pytest.mark.parametrize("cluster", [False], indirect=True)
def test_doctor_needs_the_core_controllers_user_for_health_checks_even_without_protect(
    doctor: Run, cluster: Installation
) -> None:
    assert problems(doctor, "protect")[1] == []
    account("other")(cluster)
    code, (row,) = problems(doctor, "protect")
    assert (code, "MachineHealthCheck" in row, "set clusterApiUser" in row) == (3, True, True), row


def account(name: str) -> Change:
    return lambda c: c.the("Deployment", "capi-controller")["spec"]["template"]["spec"].update(serviceAccountName=name)


def budget(cluster: Installation) -> None:
    cluster.the("RolloutPermit", "")["metadata"]["labels"]["capi-rollout/protect"] = "9"


def only_warns(cluster: Installation) -> None:
    cluster.the(BINDING, "capi-rollout-protect-scale")["spec"]["validationActions"] = ["Warn"]


def admits_the_probe(cluster: Installation) -> None:
    reply(STATUS, cluster.answer("GET", STATUS.removesuffix("/status"), None))(cluster)


CASES: dict[str, Change] = {
    "capi-rollout-protect.default does not exist": lambda c: c.remove(POLICY, "capi-rollout-protect."),
    "capi-rollout-protect-scale.default differs from the export": only_warns,
    "lacks the config file's protect, budget": budget,
    "no admission policy rejected the probe": admits_the_probe,
    "set clusterApiUser: system:serviceaccount:programs:other": account("other"),
}
MAIN_CASES = ("capi-rollout-protect-scale.default differs from the export", "no admission policy rejected the probe")


@pytest.mark.thorough
@pytest.mark.parametrize(
    "seen", [*MAIN_CASES, *(pytest.param(each, marks=pytest.mark.deep) for each in CASES if each not in MAIN_CASES)]
)
def test_doctor_detects_each_misconfiguration_of_the_pool_deletion_protection(
    doctor: Run, cluster: Installation, seen: str
) -> None:
    assert problems(doctor, "protect")[1] == []
    CASES[seen](cluster)
    code, (row,) = problems(doctor, "protect")
    assert code == 3, row
    assert seen in row, row


@pytest.mark.deep
def test_doctor_passes_but_suggests_protect_option_for_a_cluster_without_it(
    doctor: Run, cluster: Installation, folder: Path
) -> None:
    site(folder, protect=False)
    assert len(problems(doctor, "protect")[1]) == 1, "the RolloutPermit still has the label"
    metadata = cluster.the("RolloutPermit", "")["metadata"]
    del metadata["labels"][BUDGET_LABEL], metadata["labels"][SCALE_DOWN_STEP_LABEL]
    del metadata["annotations"][HELD_POOLS_ANNOTATION]
    (row,) = (each for each in json.loads(doctor("-o", "json").stdout)["checks"] if each["check"] == "protect")
    assert row["result"] == "good"
    assert "protect: false" in row["seen"]


@pytest.mark.deep
def test_doctor_names_the_policies_that_remain_after_protect_is_turned_off(doctor: Run, folder: Path) -> None:
    assert problems(doctor, "gate-leftovers")[1] == []
    site(folder, protect=False)
    (row,) = problems(doctor, "gate-leftovers")[1]
    parts = re.findall(r"capi-rollout-protect-(\w+)\.default", row)
    assert sorted(parts) == ["cluster", "crds", "infrastructure", "scale"]


@pytest.mark.deep
def test_doctor_reports_leftover_protect_policy_binding_of_a_cluster_in_watch_mode(doctor: Run, folder: Path) -> None:
    site(folder, enforce=False)
    assert any("capi-rollout-protect.default.homelab" in row for row in problems(doctor, "gate-leftovers")[1])
