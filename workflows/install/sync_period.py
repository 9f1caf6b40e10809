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
from guards.kube.fields import get_annotation, get_dict, get_str
from guards.kube.ports import Object
from guards.shared.durations import parse_duration
from guards.shared.naming import KEY_PREFIX
from workflows.doctor.checks.sync_period import (
    RECOMMENDED_PERIOD,
    SYNC_PERIOD_FLAG,
    api_group_of,
    describe_how_to_persist,
    find_controllers,
    find_operator_owner,
    gated_providers,
    has_long_sync_period,
)
from workflows.doctor.kinds import DEPLOYMENT, ObjectKey
from workflows.holding.deployments import find_container
from workflows.install.steps import InstallStep
from workflows.site import Site

PREVIOUS_PERIOD_ANNOTATION = f"{KEY_PREFIX}previous-sync-period"
"""The annotation that marks a changed holder. Its value is the period to restore."""
_NO_PREVIOUS_PERIOD = ""
"""The annotation's value if removing our setting is enough, as it always is for a Deployment."""
_SHORT_PERIOD_FLAG = f"{SYNC_PERIOD_FLAG}={RECOMMENDED_PERIOD}"
_SHORT_PERIOD_SPELLINGS = (RECOMMENDED_PERIOD, f"{RECOMMENDED_PERIOD}0s")
"""Go writes the duration `1m` as `1m0s`, so a provider object can have either."""
OPERATOR_WAIT_SECONDS = 30
PeriodEdit = Callable[[Object, str], Object]
"""A function that takes a holder and the controller's image name, and returns the edited holder."""


def plan_shorter_sync_periods(client: Client, controllers: list[Object], site: Site) -> list[InstallStep]:
    """Return a step for each controller whose period is too long, unless the config file asks for a longer one."""
    if site.sync_period and parse_duration(site.sync_period) > parse_duration(RECOMMENDED_PERIOD):
        return []
    if not site.enforced:
        return []

    effect = (
        "The controller restarts, and then uses a permit within a minute. It reconciles more often, so watch its load."
    )
    steps = []
    for deployment, image in find_controllers(controllers, gated_providers(site)):
        if has_long_sync_period(deployment, image):
            kind, namespace, name = _find_holder(client, deployment)
            run = partial(_shorten, client, deployment, image)
            details = (effect, describe_how_to_persist(deployment, image))
            title = f"Set the sync period of {kind.name} {namespace}/{name} to {RECOMMENDED_PERIOD}"
            steps.append(InstallStep(title, run, details))
    return steps


def plan_sync_period_restore(client: Client, controllers: list[Object]) -> list[InstallStep]:
    """Return a step for each controller whose period `install` has changed."""
    steps = []
    for deployment, image in find_controllers(controllers, registry.PROVIDERS):
        kind, namespace, name = _find_holder(client, deployment)
        holder = client.get(kind, namespace, name)
        if get_annotation(holder, PREVIOUS_PERIOD_ANNOTATION) is not None:
            run = partial(_edit_holder, client, deployment, image, with_previous_period)
            steps.append(InstallStep(f"Restore the sync period of {kind.name} {namespace}/{name}", run))
    return steps


def _find_holder(client: Client, deployment: Object) -> ObjectKey:
    """Return the object that holds a controller's sync period."""
    namespace = get_str(deployment, "metadata", "namespace")
    if owner := find_operator_owner(deployment):
        kind = client.discovered(api_group_of(owner), get_str(owner, "kind"))
        return ObjectKey(kind, namespace, get_str(owner, "name"))
    return ObjectKey(DEPLOYMENT, namespace, get_str(deployment, "metadata", "name"))


def _shorten(client: Client, deployment: Object, image: str) -> None:
    """Set the period, and wait for the Operator to pass it on. If it does not, the final checks report that."""
    _edit_holder(client, deployment, image, with_short_period)
    namespace = get_str(deployment, "metadata", "namespace")
    name = get_str(deployment, "metadata", "name")
    for _ in range(OPERATOR_WAIT_SECONDS):
        if not has_long_sync_period(client.get(DEPLOYMENT, namespace, name), image):
            return
        client.wait(1)


def _edit_holder(client: Client, deployment: Object, image: str, edit: PeriodEdit) -> None:
    kind, namespace, name = _find_holder(client, deployment)
    holder = client.get(kind, namespace, name)
    client.update(kind, namespace, edit(holder, image))


def with_short_period(holder: Object, image: str) -> Object:
    """Return a copy of the Deployment or provider object with the recommended period."""
    updated = deepcopy(holder)
    annotations = updated["metadata"].setdefault("annotations", {})
    if container := find_container(updated, image):  # a Deployment
        container["args"] = [*container.get("args", []), _SHORT_PERIOD_FLAG]  # the last of a repeated flag wins
        annotations[PREVIOUS_PERIOD_ANNOTATION] = _NO_PREVIOUS_PERIOD
    else:  # a provider object
        manager = get_dict(updated, "spec", "manager")  # the Operator's chart can omit a provider's whole spec
        annotations[PREVIOUS_PERIOD_ANNOTATION] = _period_to_restore(manager, annotations)
        updated["spec"] = {**get_dict(updated, "spec"), "manager": _shortened_manager(manager)}
    return updated


def _period_to_restore(manager: Object, annotations: Object) -> object:
    """Return the period that an earlier `install` has recorded, or else the provider's current one."""
    if period := _period_in_additional_args(manager):
        return annotations.get(PREVIOUS_PERIOD_ANNOTATION) or period
    return annotations.get(PREVIOUS_PERIOD_ANNOTATION, manager.get("syncPeriod", _NO_PREVIOUS_PERIOD))


def _shortened_manager(manager: Object) -> Object:
    """Return a provider's `spec.manager` with the recommended period, in the form that it already uses.

    The forms are `{syncPeriod: 1m}` and `{additionalArgs: {--sync-period: 1m}}`. The Operator stops reconciling a
    provider that has both.
    """
    if _period_in_additional_args(manager):
        return _with_period_in_additional_args(_without_period_field(manager), RECOMMENDED_PERIOD)
    return {**manager, "syncPeriod": RECOMMENDED_PERIOD}


def with_previous_period(holder: Object, image: str) -> Object:
    """Undo `with_short_period`. A period that somebody has set since then stays."""
    updated = deepcopy(holder)
    annotations = updated["metadata"].get("annotations", {})
    previous_period = annotations.pop(PREVIOUS_PERIOD_ANNOTATION, _NO_PREVIOUS_PERIOD)
    manager = updated.get("spec", {}).get("manager", {})
    if container := find_container(updated, image):  # a Deployment
        container["args"] = [argument for argument in container.get("args", []) if argument != _SHORT_PERIOD_FLAG]
    elif manager:  # a provider object
        updated["spec"]["manager"] = _restored_manager(manager, previous_period)
    return updated


def _restored_manager(manager: Object, previous_period: str) -> Object:
    """Return a provider's `spec.manager` with the previous period, if it still has the one that `install` set."""
    if manager.get("syncPeriod") in _SHORT_PERIOD_SPELLINGS:
        restored = _without_period_field(manager)
        if previous_period:
            restored["syncPeriod"] = previous_period
        return restored
    if previous_period and _period_in_additional_args(manager) == RECOMMENDED_PERIOD:
        return _with_period_in_additional_args(manager, previous_period)
    return manager


def _period_in_additional_args(manager: Object) -> str:
    return get_str(manager, "additionalArgs", SYNC_PERIOD_FLAG)


def _with_period_in_additional_args(manager: Object, period: str) -> Object:
    return {**manager, "additionalArgs": {**manager["additionalArgs"], SYNC_PERIOD_FLAG: period}}


def _without_period_field(manager: Object) -> Object:
    return {key: value for key, value in manager.items() if key != "syncPeriod"}
