"""The steps that shorten the sync period of Cluster API's controllers, and restore it.

A controller whose write the gate has rejected retries less and less often, but at least once per sync period. A short
period therefore makes it use a new permit sooner. An annotation records that `install` has set the period, so that
`uninstall` does not revert a period that the user has chosen.

The period is normally a flag in the controller's Deployment. If the Cluster API Operator manages that Deployment, it
would undo an edit, so the period is set on the Operator's provider object instead. Whichever of the two objects has the
setting is called its holder.
"""

from collections.abc import Callable
from copy import deepcopy
from functools import partial

from guards.kube.api.client import Client
from guards.kube.capi.control_planes import registry
from guards.kube.fields import annotation, mapping, text
from guards.kube.ports import Object
from guards.shared.durations import parse_duration
from guards.shared.naming import MARK
from workflows.doctor.checks.sync_period import (
    OPTION,
    RECOMMENDED,
    gated_providers,
    group_of,
    how_to_keep,
    is_slow,
    operator_of,
    running,
)
from workflows.doctor.kinds import DEPLOYMENT, Place
from workflows.holding.deployments import container_of
from workflows.install.steps import Step
from workflows.site import Site

PREVIOUS = f"{MARK}previous-sync-period"
"""The annotation that marks a changed holder. It has a provider object's earlier period, and is otherwise empty."""
FLAG = f"{OPTION}={RECOMMENDED}"
OPERATOR_SECONDS = 30
Edit = Callable[[Object, str], Object]
"""A function that takes a holder and the controller's image name, and returns the edited holder."""


def shorten_steps(client: Client, controllers: list[Object], site: Site) -> list[Step]:
    """Return a step for each controller whose period is too long, unless the config file asks for a longer one."""
    wants_longer_period = site.sync_period and parse_duration(site.sync_period) > parse_duration(RECOMMENDED)
    if wants_longer_period or not site.enforced:
        return []

    effect = (
        "The controller restarts, and then uses a permit within a minute. It reconciles more often, so watch its load."
    )
    steps = []
    for deployment, image in running(controllers, gated_providers(site)):
        if is_slow(deployment, image):
            kind, namespace, name = _find_holder(client, deployment)
            run = partial(_shorten, client, deployment, image)
            details = (effect, how_to_keep(deployment, image))
            steps.append(Step(f"Set the sync period of {kind.name} {namespace}/{name} to {RECOMMENDED}", run, details))
    return steps


def restore_steps(client: Client, controllers: list[Object]) -> list[Step]:
    """Return a step for each controller whose period `install` has changed."""
    steps = []
    for deployment, image in running(controllers, registry.PROVIDERS):
        kind, namespace, name = _find_holder(client, deployment)
        if annotation(client.get(kind, namespace, name), PREVIOUS) is not None:
            run = partial(_edit_holder, client, deployment, image, restored)
            steps.append(Step(f"Restore the sync period of {kind.name} {namespace}/{name}", run))
    return steps


def _find_holder(client: Client, deployment: Object) -> Place:
    """Return the object that holds a controller's sync period."""
    namespace = text(deployment, "metadata", "namespace")
    if owner := operator_of(deployment):
        kind = client.discovered(group_of(owner), text(owner, "kind"))
        return Place(kind, namespace, text(owner, "name"))
    return Place(DEPLOYMENT, namespace, text(deployment, "metadata", "name"))


def _shorten(client: Client, deployment: Object, image: str) -> None:
    """Set the period, and wait for the Operator to pass it on. If it does not, the final checks report that."""
    _edit_holder(client, deployment, image, shortened)
    namespace = text(deployment, "metadata", "namespace")
    name = text(deployment, "metadata", "name")
    for _ in range(OPERATOR_SECONDS):
        if not is_slow(client.get(DEPLOYMENT, namespace, name), image):
            return
        client.wait(1)


def _edit_holder(client: Client, deployment: Object, image: str, edit: Edit) -> None:
    kind, namespace, name = _find_holder(client, deployment)
    client.update(kind, namespace, edit(client.get(kind, namespace, name), image))


def shortened(holder: Object, image: str) -> Object:
    """Return a copy of the Deployment or provider object with the recommended period."""
    updated = deepcopy(holder)
    annotations = updated["metadata"].setdefault("annotations", {})
    if container := container_of(updated, image):
        container["args"] = [*container.get("args", []), FLAG]  # the last of a repeated flag wins
        annotations[PREVIOUS] = ""
        return updated

    # The holder is a provider object. The Operator's chart can omit its whole spec.
    manager = dict(mapping(updated, "spec", "manager"))
    updated["spec"] = {**mapping(updated, "spec"), "manager": manager}
    if period := text(manager, "additionalArgs", OPTION):
        # The Operator stops reconciling a provider that sets the flag in both places.
        manager.pop("syncPeriod", None)
        annotations[PREVIOUS] = annotations.get(PREVIOUS) or period
        manager["additionalArgs"][OPTION] = RECOMMENDED
    else:
        annotations.setdefault(PREVIOUS, manager.get("syncPeriod", ""))
        manager["syncPeriod"] = RECOMMENDED
    return updated


def restored(holder: Object, image: str) -> Object:
    """Undo `shortened`. A period that somebody has set since then stays."""
    updated = deepcopy(holder)
    previous = updated["metadata"].get("annotations", {}).pop(PREVIOUS, "")
    manager = updated.get("spec", {}).get("manager", {})
    if container := container_of(updated, image):
        container["args"] = [argument for argument in container.get("args", []) if argument != FLAG]
    elif manager.get("syncPeriod") in (RECOMMENDED, f"{RECOMMENDED}0s"):  # Go writes a duration in the second form
        del manager["syncPeriod"]
        if previous:
            manager["syncPeriod"] = previous
    elif previous and text(manager, "additionalArgs", OPTION) == RECOMMENDED:
        manager["additionalArgs"][OPTION] = previous
    return updated
