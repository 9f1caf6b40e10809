"""Tests of a MachineDeployment whose only change is to take its bootstrap data from a user-provided Secret."""

import json

import pytest

from tests.system.cluster.support.management import Management, Run
from tests.system.cluster.support.recording import Recording, recording

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]

SECRET = "given"


def other_bootstrap_data(management: Management, lab: str) -> tuple[Run, Recording]:
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": SECRET, "namespace": "default"}}
    management.apply(json.dumps(secret | {"stringData": {"value": "any"}}))
    bootstrap = {"configRef": None, "dataSecretName": SECRET}
    with recording(management, lab) as seen:
        change = {"spec": {"template": {"spec": {"bootstrap": bootstrap}}}}
        management.patch("machinedeployments", f"{lab}-workers", change)
        return management.submit(lab, "--scope", "workers", "--poll-interval", "10s").ended(420), seen


@pytest.mark.plays.with_args(other_bootstrap_data)
def test_changed_bootstrap_secret_is_a_rollout_that_ends_after_all_workers_are_replaced(
    played: tuple[Run, Recording],
) -> None:
    run, seen = played
    assert (run.exit, run.output("preflight", "decision")) == (0, "roll"), run.message
    assert len(seen.seen) == 6 + 3, "three workers were replaced before it was done"
    workers = [one["spec"]["bootstrap"] for one in seen.machines.values() if "-workers-" in one["metadata"]["name"]]
    assert workers == [{"dataSecretName": SECRET}] * 3
