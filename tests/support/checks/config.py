"""Pieces of a rollout.yaml that has `checks`."""

METAL = {"version": "v1alpha3", "machines": "MetalMachine", "templates": "MetalMachineTemplate"}
POOL = {"replicas": 3, "version": "v1.35.0", "talosVersion": "v1.12", "machineTemplate": "metal"}


def query(name: str = "a", /, **changes: str) -> dict:
    return {"name": name, "prometheus": {"url": "https://prometheus", "query": "up"} | changes}
