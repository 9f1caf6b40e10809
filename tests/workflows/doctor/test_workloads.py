"""`doctor` suggests `preconditions.workloads`, and verifies the CRD that it needs."""

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.support.cli.doctor import doctor as doctor
from tests.support.cli.doctor import problems
from tests.support.cli.fakeapi import status
from tests.support.cli.fixtures import ROOT, Run
from tests.support.cli.installation import Installation
from workflows.manifests.admission import crd
from workflows.site import load

pytestmark = pytest.mark.thorough


@pytest.fixture
def cluster() -> Iterator[Installation]:
    with closing(Installation(load(ROOT / "tests/support/defaults/rollout.yaml"))) as installed:
        yield installed


def set_key(cluster: Installation, folder: Path, value: str) -> None:
    config = folder / "rollout.yaml"
    config.write_text(config.read_text() + f"preconditions: {{workloads: {value}}}\n")
    cluster.apply(load(config))


def downgrade_crd(cluster: Installation) -> None:
    (version,) = cluster.the("CustomResourceDefinition", crd.NAME)["spec"]["versions"]
    fields = version["schema"]["openAPIV3Schema"]["properties"]["status"]["properties"]
    del fields["replacements"]["additionalProperties"]["properties"]["baseline"]


def test_missing_key_is_only_a_suggestion_even_with_an_old_crd(doctor: Run, cluster: Installation) -> None:
    downgrade_crd(cluster)
    code, (row,) = problems(doctor, "workloads")
    assert code == 0
    assert "set preconditions.workloads: true" in row


def test_explicit_false_is_a_choice(doctor: Run, cluster: Installation, folder: Path) -> None:
    set_key(cluster, folder, "false")
    assert problems(doctor, "workloads") == (0, [])


def test_watch_mode_gets_no_suggestion(doctor: Run, folder: Path) -> None:
    config = folder / "rollout.yaml"
    config.write_text(config.read_text().replace("enforce: true", "enforce: false"))
    assert problems(doctor, "workloads")[1] == []


def test_old_crd_fails_with_the_command_that_updates_it(doctor: Run, cluster: Installation, folder: Path) -> None:
    set_key(cluster, folder, "true")
    downgrade_crd(cluster)
    assert "workloads" in doctor("-o", "name").stdout.split()
    (row,) = problems(doctor, "workloads")[1]
    assert row.endswith("capi-rollout export && kubectl apply -f overlay/management/capi-rollout/gate-crd.yaml")


def test_unreadable_crd_is_no_pass(doctor: Run, cluster: Installation, folder: Path) -> None:
    set_key(cluster, folder, "true")
    cluster.replies[f"/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{crd.NAME}"] = status(403, "forbidden")
    (row,) = problems(doctor, "workloads")[1]
    assert "could not be checked" in row
