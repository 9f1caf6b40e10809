"""Tell the user how to shorten a Cluster API controller's `--sync-period`, and how to keep it short.

Normally, the flag is added to the controller's Deployment. But the Cluster API Operator generates that Deployment from
a *provider object*, such as a CoreProvider, and would undo the change. In that case, the provider object is patched.
"""

import json
import shlex

from guards.kube.access import pluralize_kind
from guards.kube.fields import get_list, get_str, get_str_list
from guards.kube.ports import Object
from workflows.holding.deployments import find_container, read_flag

RECOMMENDED_PERIOD = "1m"
SYNC_PERIOD_FLAG = "--sync-period"
OPERATOR_GROUP = "operator.cluster.x-k8s.io"
TURTLES_GROUP = "turtles-capi.cattle.io"
"""Rancher Turtles runs the Cluster API Operator's reconciler on a kind of its own, which has the same fields."""


def find_operator_owner(deployment: Object) -> Object | None:
    """Return the owner reference to the provider object whose operator would undo a change to the Deployment."""
    for owner in get_list(deployment, "metadata", "ownerReferences"):
        if api_group_of(owner) in (OPERATOR_GROUP, TURTLES_GROUP):
            return owner
    return None


def api_group_of(owner: Object) -> str:
    return get_str(owner, "apiVersion").partition("/")[0]


def describe_how_to_persist(deployment: Object, image: str) -> str:
    """Return advice on how to keep a shortened period when the controller is upgraded.

    The Helm charts of the Cluster API Operator and of Rancher Turtles create their provider objects as Helm hooks. Each
    upgrade deletes and recreates those objects, and so discards a manual patch.
    """
    owner = find_operator_owner(deployment)
    if owner is None:
        return "An upgrade of Cluster API undoes the change. If git has that object, set the period there too."
    if api_group_of(owner) == TURTLES_GROUP:
        return "An upgrade of Rancher Turtles can undo the change, so repeat `capi-rollout install` after each."

    container = {
        "name": get_str(find_container(deployment, image) or {}, "name"),
        "args": {SYNC_PERIOD_FLAG: RECOMMENDED_PERIOD},
    }
    return (
        "If git or Helm has the provider, set the period there too. The Operator's chart ignores manager.syncPeriod, "
        f"so add to the provider's values: deployment: {json.dumps({'containers': [container]})}"
    )


def build_patch_command(deployment: Object, image: str) -> str:
    """Return the kubectl command that sets the recommended `--sync-period` on a controller."""
    command = ["kubectl", "-n", get_str(deployment, "metadata", "namespace"), "patch"]
    patch: Object | list[Object]
    if owner := find_operator_owner(deployment):
        resource = f"{pluralize_kind(get_str(owner, 'kind'))}.{api_group_of(owner)}"
        command += [resource, get_str(owner, "name"), "--type", "merge"]
        patch = _provider_patch(deployment, image)
    else:
        command += ["deployment", get_str(deployment, "metadata", "name"), "--type", "json"]
        patch = _deployment_patch(deployment, image)
    return shlex.join([*command, "-p", json.dumps(patch, separators=(",", ":"))])


def _provider_patch(deployment: Object, image: str) -> Object:
    """Return the merge patch for the provider object from which an operator generates the Deployment."""
    manager: Object = {"syncPeriod": RECOMMENDED_PERIOD}
    if read_flag(deployment, "sync-period", image=image):
        manager["additionalArgs"] = {SYNC_PERIOD_FLAG: None}  # the Operator rejects a flag that is also set there
    return {"spec": {"manager": manager}}


def _deployment_patch(deployment: Object, image: str) -> list[Object]:
    """Return the JSON patch that appends the flag to the arguments of the controller's container."""
    container = find_container(deployment, image) or {}
    index = get_list(deployment, "spec", "template", "spec", "containers").index(container)
    path = f"/spec/template/spec/containers/{index}/args"
    flag = f"{SYNC_PERIOD_FLAG}={RECOMMENDED_PERIOD}"
    if get_str_list(container, "args"):
        return [{"op": "add", "path": f"{path}/-", "value": flag}]  # the last of a repeated flag wins
    return [{"op": "add", "path": path, "value": [flag]}]
