"""The paths of the fields that Cluster API moved between v1beta1 and v1beta2.

All but `status_path` are fields of a MachineDeployment.
"""

from guards.kube.capi.conditions import CONDITIONS_PATH


def status_path(version: str) -> tuple[str, ...]:
    """Return the path of the v1beta2-style status fields, which v1beta1 nests under `status.v1beta2`."""
    return CONDITIONS_PATH[version][:-1]


def deployment_strategy_path(version: str) -> tuple[str, ...]:
    return ("spec", "rollout", "strategy") if version == "v1beta2" else ("spec", "strategy")


def rollout_after_path(version: str) -> tuple[str, ...]:
    return ("spec", "rollout", "after") if version == "v1beta2" else ("spec", "rolloutAfter")


def deletion_order_path(version: str) -> tuple[str, ...]:
    if version == "v1beta2":
        return ("spec", "deletion", "order")
    return ("spec", "strategy", "rollingUpdate", "deletePolicy")


def min_ready_path(version: str) -> tuple[str, ...]:
    if version == "v1beta2":
        return ("spec", "template", "spec", "minReadySeconds")
    return ("spec", "minReadySeconds")
