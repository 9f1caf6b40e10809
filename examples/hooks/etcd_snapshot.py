"""Save a Talos etcd snapshot before the first machine is replaced.

    hooks:
      beforeRollout:
        - {name: etcd-snapshot, python: "hooks/etcd_snapshot.py:snapshot"}

Argo's namespace needs a PersistentVolumeClaim and a Secret, both named `etcd-backup`. The Secret holds a talosconfig
per cluster under the key `<namespace>.<cluster>`. It must name exactly one node; while that node is down, the hook
fails. The volume must be outside the cluster that is replaced, such as an NFS export. No RBAC permissions are needed.

    talosctl -n 192.168.10.11 config new default.homelab --roles os:etcd:backup --crt-ttl 8760h
    talosctl --talosconfig default.homelab config node 192.168.10.11
    kubectl -n argo create secret generic etcd-backup --from-file=default.homelab
    rm default.homelab

The hook also fails once that credential expires, here after a year.

A snapshot contains every Secret of the cluster. Each run writes one file, and nothing deletes old ones.
"""

from hera.workflows import Container, ExistingVolume, Parameter, SecretVolume

CLUSTER = "{{inputs.parameters.namespace}}.{{inputs.parameters.cluster}}"

snapshot = Container(
    name="etcd-snapshot",
    image="ghcr.io/siderolabs/talosctl:v1.12.6",
    inputs=[Parameter(name="namespace"), Parameter(name="cluster"), Parameter(name="run")],
    command=["/talosctl", f"--talosconfig=/talos/{CLUSTER}"],
    args=["etcd", "snapshot", "/backup/" + CLUSTER + ".{{inputs.parameters.run}}.db"],
    volumes=[
        SecretVolume(name="talos", secret_name="etcd-backup", mount_path="/talos"),
        ExistingVolume(name="backup", claim_name="etcd-backup", mount_path="/backup"),
    ],
)
