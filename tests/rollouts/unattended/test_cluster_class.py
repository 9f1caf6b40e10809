"""Under a ClusterClass, one commit changes the workers' spec long after the control plane's."""

import pytest

from tests.rollouts.unattended.installation import Installation
from tests.rollouts.unattended.test_stopped_pools import release_control_plane, stopped_workers
from tests.support.rollouts.harness import CP, NEW

pytestmark = pytest.mark.thorough


class Classy(Installation):
    """A Cluster with a ClusterClass, whose workers get a new version once the control plane has it."""

    wanted = ""

    def set_version(self, version):
        self.wanted = version
        self.touch(self.cluster)
        self.change_pool_spec("cp", version=version)
        self.referee.committed(["cp"])
        self.send_event()

    def upgrade(self):
        self.set_version(NEW)
        self.schedule_when(lambda: self.converged, lambda: self.after(20, self.change_pool_spec, "w", version=NEW))

    def _render(self, record):
        item = super()._render(record)
        if record.kind == "Cluster":
            version = self.wanted or self.control_plane.template.version
            item["spec"]["topology"] = {"version": version, "workers": {"machineDeployments": [{"name": "w"}]}}
            reconciled = {"type": "TopologyReconciled", "status": "True"}
            item["status"]["conditions"] = [*item["status"].get("conditions", ()), reconciled]
        if record.kind == "MachineDeployment":
            item["metadata"]["labels"] = item["metadata"]["labels"] | {"topology.cluster.x-k8s.io/deployment-name": "w"}
        return item


@pytest.mark.parametrize("removals", [pytest.param(1, marks=pytest.mark.deep), 3, 4])
def test_an_interrupted_upgrade_is_continued_with_its_workers(install, removals):
    site = install(kind=Classy, provider="kubeadm")
    site.upgrade()
    site.until_removed(removals).overflow()
    site.live()
    assert len(site.removed) == 5
    assert not site.urgent


def test_the_workers_new_version_does_not_end_a_stop(install):
    site = install("all", kind=Classy, provider="kubeadm")
    site.upgrade()
    site.until_removed(3).stop()
    site.live()
    site.replay()
    site.live()
    site.push_replicas("cp", 5)
    site.live()
    assert len(site.removed) == 3


def test_a_worker_commit_after_an_accident_is_not_rolled_out(install):
    site = install(kind=Classy, provider="kubeadm")
    site.upgrade()
    site.until_removed(3).overflow()
    site.push("w")
    site.live()
    assert len(site.removed) == 3
    assert site.advised("capi-rollout submit")


def test_stopped_workers_stay_held_when_they_get_a_new_version(install):
    site = release_control_plane(stopped_workers(install, "continue", kind=Classy, provider="kubeadm"))
    site.set_version(NEW)
    site.live(until=lambda: len(site.removed) == 4)
    site.live(120)
    site.change_pool_spec("w", version=NEW)
    site.referee.committed(["w"])
    site.live()
    assert site.removed == ["w-1", *CP]
