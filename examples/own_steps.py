"""Add your own steps in Python: an etcd snapshot before the rollout, and a storage check after each machine.

    python -m examples.own_steps | kubectl apply -f -

This prints the orchestrator's own WorkflowTemplate, so triggered and manual runs execute the hooks. It needs the
ServiceAccount of the hooks too: to write all manifests, call `workflows.export(with_own_steps(site), ".")` instead.
"""

import yaml
from hera.workflows import Container, ExistingVolume, SecretVolume, script

from workflows import Hook, Site, workflow_template

SNAPSHOT = Container(  # the Secret `etcd-backup` holds `config`, a talosconfig of the role os:etcd:backup
    name="own-etcd-snapshot",
    image="ghcr.io/siderolabs/talosctl:v1.13.9",
    command=["/talosctl", "--talosconfig=/talos/config", "--nodes=192.168.10.11"],
    args=["etcd", "snapshot", "/backup/{{workflow.name}}.db"],
    volumes=[
        SecretVolume(name="talos", secret_name="etcd-backup", mount_path="/talos"),  # noqa: S106 - its name
        ExistingVolume(name="backup", claim_name="etcd-backup", mount_path="/backup"),
    ],
)


@script()
def ceph_is_healthy(machine: str) -> None:
    from time import sleep  # noqa: TID251 - a hook runs in real time
    from urllib.request import urlopen

    while True:  # until the hook's timeout. The URL must be reachable from the management cluster.
        with urlopen("http://ceph-mgr.example.org:9283/metrics", timeout=10) as metrics:
            if b"\nceph_health_status 0" in metrics.read():
                return
        print(f"Ceph is not yet healthy after the replacement of {machine}")
        sleep(30)


def with_own_steps(site: Site) -> Site:
    # With a `storage` entry, Ceph recovers only after the storage step, so this hook must follow that step.
    storage = Hook(name="own-storage", python=ceph_is_healthy, timeout="2h", after_storage=True)
    return site.with_hooks(before_rollout=[SNAPSHOT], after_machine=[storage])


if __name__ == "__main__":
    site = with_own_steps(Site.load("rollout.yaml"))
    print(yaml.safe_dump(workflow_template(site), sort_keys=False))
