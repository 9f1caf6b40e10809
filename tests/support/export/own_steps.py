"""A program that inserts its own steps into the entrypoint of the template, by the documented Python API."""

from typing import Any

import yaml
from hera.workflows import Container, ExistingVolume, SecretVolume, models

from workflows import Site, hera_workflow_template


def shell(name: str, command: str) -> Container:
    return Container(name=name, image="busybox:1.37", command=["sh", "-ec", command])


SNAPSHOT = Container(  # the Secret `etcd-backup` holds `config`, a talosconfig of the role os:etcd:backup
    name="etcd-snapshot",
    image="ghcr.io/siderolabs/talosctl:v1.13.9",
    command=["/talosctl", "--talosconfig=/talos/config", "--nodes=192.168.10.11"],
    args=["etcd", "snapshot", "/backup/{{workflow.name}}.db"],
    volumes=[
        SecretVolume(name="talos", secret_name="etcd-backup", mount_path="/talos"),
        ExistingVolume(name="backup", claim_name="etcd-backup", mount_path="/backup"),
    ],
)
STORAGE = shell("storage", "wget -qO- http://rook-ceph-mgr.rook-ceph:9283/metrics | grep '^ceph_health_status 0'")
SMOKE_TEST = shell("smoke-test", "wget -qO- http://podinfo.default:9898/healthz")

OWN = {
    "control-plane": (SNAPSHOT, "'{{=steps.preflight.outputs?.parameters?.decision ?? 'unknown'}}' == 'roll'"),
    "workers": (STORAGE, "'{{steps.control-plane.status}}' == 'Succeeded'"),
    "not-terminated": (SMOKE_TEST, "'{{steps.workers.status}}' == 'Succeeded'"),
}
"""The custom steps with their `when` conditions, keyed by the name of the built-in step that each
is inserted before.
"""


def build(site: Site) -> dict[str, Any]:
    template = hera_workflow_template(site)
    template.name = "rollout-with-own-steps"
    rollout = next(each for each in template.templates if each.name == template.entrypoint)
    for place, (own, when) in OWN.items():
        index = [parallel.root[0].name for parallel in rollout.steps].index(place)
        step = models.WorkflowStep(name=own.name, template=own.name, when=when)
        rollout.steps.insert(index, models.ParallelSteps(root=[step]))
        template.templates.append(own)
    return template.to_dict()


if __name__ == "__main__":
    print(yaml.safe_dump(build(Site.load("rollout.yaml")), sort_keys=False))
