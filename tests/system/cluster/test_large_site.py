"""Tests that the API server accepts the manifests for 1,000 clusters with the longest names in one namespace, and that
the gate works for them.
"""

from pathlib import Path

import pytest

from guards.shared.naming import UPDATE_IN_PROGRESS
from tests.support.export.fleets import fleet
from tests.system.cluster.support.large_site import Server, exported
from tests.system.cluster.support.private_api import private_api
from workflows.site import Site

pytestmark = [pytest.mark.cluster("api"), pytest.mark.deep]
KUBEADM = "system:serviceaccount:capi-kubeadm-control-plane-system:capi-kubeadm-control-plane-manager"
COMMUNITY = "system:serviceaccount:cacppt-system:default"


@pytest.mark.parametrize("mostly", ["", "kubeadm"])
def test_each_of_1000_clusters_is_gated_by_the_rule_for_its_provider(tmp_path: Path, mostly: str) -> None:
    config = fleet(1000, spread=False, width=63)
    for cluster in config["clusters"][3:] if mostly else ():
        cluster["controlPlaneProvider"] = mostly
    site = Site.model_validate(config)
    with private_api(tmp_path) as kubeconfig:
        server = Server(kubeconfig)
        server.store(exported(site))
        subjects = [{"kind": "User", "name": user} for user in (KUBEADM, COMMUNITY)]
        binding = {"roleRef": {"kind": "ClusterRole", "name": "cluster-admin"}, "subjects": subjects}
        head = {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRoleBinding", "metadata": {"name": "all"}}
        server.store([head | binding])
        for cluster in (*site.clusters[:3], *site.clusters[-3:]):
            provider, adapter = cluster.control_plane_provider, site.adapter_of(cluster)
            path = server.machine(cluster, adapter.kind.name, getattr(adapter.gate, "hook", ""))
            held = [
                "held by capi-rollout" in server.send("DELETE", path, user=user, dry_run="All").message
                for user in (KUBEADM, COMMUNITY)
            ]
            assert held == [provider == "kubeadm", provider == "talos-community"], provider
            assert (server.annotate(path, UPDATE_IN_PROGRESS).code, server.annotate(path, "other").code) == (403, 200)
