"""This version reads all that c78b227e stored, which adds freed hosts and `volumes` to the earlier formats."""

import json

import pytest

from guards.flags import read_parameters
from guards.kube.lease.annotations import encode_lease_state, parse_lease_state
from guards.kube.permits import matches_stored_status, parse_gate
from tests.compat.test_stored_retries import ENFORCED, leaves
from tests.compat.test_stored_state import at, ledger, stored, values

RELEASE = "c78b227e"
STATES = (*ENFORCED, "stopped", "host_released", "host_rebooted")
SERVER, INSTALLATION = "3c458a83-1db6-8222-f7ec-ecaf624a63f1", "be648b1e-24dc-9762-a49d-c05ee1f63cbd"


@pytest.mark.parametrize("name", [*STATES, "over_budget"])
def test_lease_is_written_back_with_every_value(name):
    lease = stored(name, RELEASE)["Lease"]
    rewritten = encode_lease_state(parse_lease_state(lease))
    assert lease["metadata"]["annotations"]
    for key, text in lease["metadata"]["annotations"].items():
        assert set(leaves(json.loads(text))) <= set(leaves(json.loads(rewritten[key]))), key


@pytest.mark.parametrize("name", STATES)
def test_rollout_permit_is_written_back_unchanged(name):
    assert matches_stored_status(parse_gate(stored(name, RELEASE)["RolloutPermit"]))


def test_released_host_keeps_its_identity_and_its_open_replacement():
    memory = ledger("host_released", RELEASE).run_state
    host = memory.hosts.freed_hosts[SERVER]
    assert values(host, "server machine node scope addresses") == (SERVER, "w-1", "w-1", "workers", ("10.90.1.2",))
    assert values(host, "stage since installation") == ("released", at("00:00:06.477"), INSTALLATION)
    assert values(host, "permitted marked down_before reboots") == (True, False, (), 0)
    assert host.reboot_blocked_reason.startswith("Sidero's controller is not ready")
    assert memory.hosts.host_awaited_at == at("00:00:47")
    (record,) = parse_gate(stored("host_released", RELEASE)["RolloutPermit"]).records.replacements
    assert values(record, "departed gone_at successor") == ("w-1", at("00:00:06"), "w-2")


def test_rebooted_host_keeps_its_request_and_the_boot_that_got_it():
    host = ledger("host_rebooted", RELEASE).run_state.hosts.freed_hosts[SERVER]
    assert values(host, "stage reboots rebooted_at boot_time") == ("rebooted", 1, at("00:00:18.108"), 1767486000)


def test_stopped_run_keeps_its_result_and_its_revoked_permit():
    objects = stored("stopped", RELEASE)
    assert values(parse_lease_state(objects["Lease"]).last_run, "workflow exit at") == ("run-1", 75, at("00:01:01.959"))
    (permit,) = parse_gate(objects["RolloutPermit"]).permits
    assert values(permit, "name min_replicas revoked_at") == ("a-47bc2", 2, at("00:01:01"))


def test_parameters_keep_the_lines_about_volumes_and_the_reboot():
    parameters = read_parameters({"clusterName": "homelab"} | stored("parameters", RELEASE))
    assert values(parameters, "all_volumes reboot_freed") == (True, True)
    assert [values(line, "driver storage_class data check") for line in parameters.volumes] == [
        ("nfs", None, "external", None),
        ("rbd.csi.ceph.com", None, None, "ceph"),
        (None, "scratch", "disposable", None),
        ("local", "", None, "ceph"),
    ]
