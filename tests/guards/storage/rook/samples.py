"""Rook's objects, with the fields that its operator writes and we read."""

from datetime import datetime

from guards.kube.ports import Object

NAMESPACE = "rook-ceph"


def osd_deployment(number: int, uuid: str, hostname: str, claim: str = "") -> Object:
    """Return an OSD's Deployment. Without a hostname, it is portable."""
    labels = {"app": "rook-ceph-osd", "osd": str(number), "topology-location-host": crush_name(hostname or claim)}
    pod: Object = {"containers": [{"name": "osd", "image": "ceph", "env": [{"name": "ROOK_OSD_UUID", "value": uuid}]}]}
    if hostname:
        pod["nodeSelector"] = {"kubernetes.io/hostname": hostname}
    if claim:
        labels["ceph.rook.io/pvc"] = claim
        pod["volumes"] = [{"name": claim, "persistentVolumeClaim": {"claimName": claim}}]
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": f"rook-ceph-osd-{number}", "namespace": NAMESPACE, "labels": labels},
        "spec": {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}},
    }


def crush_name(hostname: str) -> str:
    return hostname.replace(".", "-")


def reported(status: Object, now: datetime) -> Object:
    """Return the CephCluster status that Rook makes of `ceph status`, as in its `toCustomResourceStatus`."""
    details = {
        code: {"severity": each["severity"], "message": each["summary"]["message"]}
        for code, each in status["health"]["checks"].items()
    }
    ceph = {"health": status["health"]["status"], "fsid": status["fsid"], "lastChecked": f"{now:%FT%TZ}"}
    return {"ceph": ceph | ({"details": details} if details else {})}
