"""The `/metrics` of the LINSTOR stand-in. Like the real ones, they show a part of what the REST API has."""

from collections.abc import Iterator

from linstor.sharedconsts import ConnectionStatus

from tests.support.storage.linstor import ERROR, Linstor

STATES = {"UpToDate": 1, "Diskless": 4, "Inconsistent": 5, "Failed": 6}
DETACHED, UNKNOWN = 90, -1


def metrics(linstor: Linstor) -> bytes:
    lines = ["# TYPE linstor_info gauge", 'linstor_info{version="1.33.3"} 1.0']
    for metric, labels, value in _samples(linstor):
        pairs = ",".join(f'{name}="{text}"' for name, text in labels.items())
        lines.append(f"linstor_{metric}{{{pairs}}} {value}")
    lines += ["linstor_scrape_duration_seconds 0.012", 'jvm_memory_bytes_used{area="heap",} 1.2E8', ""]
    return "\n".join(lines).encode()


def _samples(linstor: Linstor) -> Iterator[tuple[str, dict[str, str], float | str]]:
    for node in linstor.get("/v1/nodes")[1]:
        labels = {"node": node["name"], "nodetype": "SATELLITE"}
        yield "node_state", labels, float(ConnectionStatus[node["connection_status"]].value)
    for name, volume in linstor.volumes.items():
        labels = {"resource_group": f"sc-{name}", "name": f"pvc-{name}"}
        yield "resource_definition_resource_count", labels, float(len(volume.replicas))
    for replica in linstor.get("/v1/view/resources")[1]:
        for part in replica["volumes"]:
            labels = {"volume": part["volume_number"], "node": replica["node_name"], "resource": replica["name"]}
            labels |= {"device_path": "/dev/drbd1000", "storage_pool": part["storage_pool_name"]}
            state = part.get("state", {}).get("disk_state")
            is_detached = state == "Diskless" and "DRBD_DISKLESS" not in replica.get("flags", ())
            yield "volume_state", labels, float(DETACHED if is_detached else STATES.get(state, UNKNOWN))
            yield "volume_allocated_size_bytes", labels, _bytes(part["allocated_size_kib"])
    for pool in linstor.get("/v1/view/storage-pools")[1]:
        labels = {"node": pool["node_name"], "driver": pool["provider_kind"], "storage_pool": pool["storage_pool_name"]}
        for part in ("free", "total"):
            kib = 0 if pool["provider_kind"] == "DISKLESS" else pool.get(f"{part}_capacity")
            yield f"storage_pool_capacity_{part}_bytes", labels, _bytes(kib)
        errors = [report for report in pool.get("reports", ()) if report["ret_code"] == ERROR]
        yield "storage_pool_error_count", labels, float(len(errors))


def _bytes(kib: int | None) -> str:
    """Java writes a large number as 1.073741824E9."""
    return "NaN" if kib is None else f"{kib * 1024:.14E}".replace("E+", "E")
