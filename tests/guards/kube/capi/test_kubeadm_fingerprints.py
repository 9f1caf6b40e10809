"""Which changes of a kubeadm configuration count as a new spec."""

import pytest

from guards.kube.capi.fingerprints import kubeadm_config_hash


def test_kubeadm_fields_that_outdate_no_machine_are_no_new_spec():
    config = {"files": [{"path": "/a"}]}
    in_place = {"clusterConfiguration": {"dns": {"imageTag": "v2"}}, "joinConfiguration": {"discovery": {"file": "x"}}}
    assert kubeadm_config_hash(config | in_place) == kubeadm_config_hash(config)
    assert kubeadm_config_hash({"files": [{"path": "/b"}]}) != kubeadm_config_hash(config)
    assert in_place["clusterConfiguration"]["dns"]


@pytest.mark.parametrize(
    ("config_format", "policy", "is_same"),
    [("cloud-config", "IfNotPresent", True), ("ignition", "IfNotPresent", False), ("cloud-config", "Always", False)],
)
def test_kubeadm_defaults_that_are_written_out_are_no_new_spec(config_format, policy, is_same):
    node = {"nodeRegistration": {"imagePullPolicy": policy}}
    config = {"format": config_format, "initConfiguration": node, "joinConfiguration": node}
    assert (kubeadm_config_hash(config) == kubeadm_config_hash({})) is is_same
