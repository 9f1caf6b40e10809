"""The objects that a config file expects in the management cluster."""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import NamedTuple

from guards.kube.access import (
    WORKFLOW_TEMPLATE_KIND,
    Kind,
)
from guards.kube.errors import KubeError, Malformed
from guards.kube.fields import get_list, get_str
from guards.kube.ports import Object
from guards.shared.hooks import Phase
from guards.shared.naming import WORKFLOW_TEMPLATE
from workflows.doctor.kinds import (
    ALL_NAMESPACES,
    CLUSTER_TEMPLATE,
    EVENT_SOURCE,
    SENSOR,
    ObjectKey,
)
from workflows.manifests import rbac
from workflows.manifests.hook_needs import PodDependency, find_pod_dependencies
from workflows.sensor import TRIGGER_NAME, trigger_object_names
from workflows.site import Site
from workflows.site.storage_hooks import StorageHook


class HookTemplate(NamedTuple):
    """The Argo template that a hook runs."""

    owner: ObjectKey
    """The WorkflowTemplate or ClusterWorkflowTemplate that contains it."""
    name: str


def expected_namespaces(site: Site) -> list[str]:
    """Return the namespaces that must exist."""
    needed = [site.argo.namespace]
    if site.has_trigger:
        needed.append(site.trigger_namespace)
    needed += site.namespaces
    return list(dict.fromkeys(needed))


def required_accounts(site: Site) -> tuple[str, ...]:
    """Return the ServiceAccounts that the exported Roles are bound to."""
    accounts: list[str] = []
    for role in rbac.list_bound_roles(site):
        accounts += role.service_account_names
    return tuple(dict.fromkeys(accounts))


def trigger_objects(site: Site) -> list[tuple[Kind, str]]:
    """Return the kind and name of each Argo Events Sensor and EventSource that `doctor` looks for in the cluster.

    The default Sensor and EventSource are always included, even if `export` does not generate them.
    """
    objects = [(SENSOR, TRIGGER_NAME)]
    for kind_name, name in trigger_object_names(site):
        kind = SENSOR if kind_name == SENSOR.name else EVENT_SOURCE
        objects.append((kind, name))
    objects.append((EVENT_SOURCE, TRIGGER_NAME))
    return list(dict.fromkeys(objects))


def referenced_templates(site: Site) -> dict[HookTemplate, str]:
    """Map each template that a hook references by `templateRef` to that hook's name."""
    hook_names = {}
    for phase in Phase:
        for hook in site.hooks_in(phase):
            reference = hook.template_ref
            if reference is None:
                continue
            if reference.cluster_scope:
                owner = ObjectKey(CLUSTER_TEMPLATE, ALL_NAMESPACES, reference.name)
            else:
                owner = ObjectKey(WORKFLOW_TEMPLATE_KIND, site.argo.namespace, reference.name)
            hook_names[HookTemplate(owner, reference.template)] = hook.name
    return hook_names


def find_hook_needs(site: Site, objects: Mapping[ObjectKey, Object | KubeError]) -> Iterator[tuple[str, PodDependency]]:
    """Yield each hook's name with a claim or Secret that it needs.

    `objects` holds what `doctor` has read by name, or the error for each. The needs are taken from the applied
    templates among them, because `doctor` runs no hook code. A missing template is skipped: another check reports it.
    """
    hook_names = _exported_hooks(site) | referenced_templates(site)
    for template, hook_name in hook_names.items():
        owner = objects[template.owner]
        if isinstance(owner, KubeError):
            continue
        with suppress(Malformed):
            for need in _template_needs(owner, template.name):
                yield hook_name, need


def _exported_hooks(site: Site) -> dict[HookTemplate, str]:
    """Map the template of each user's hook in the orchestrator's WorkflowTemplate to that hook's name."""
    owner = ObjectKey(WORKFLOW_TEMPLATE_KIND, site.argo.namespace, WORKFLOW_TEMPLATE)
    hook_names = {}
    for phase in Phase:
        for hook in site.hooks_in(phase):
            if not isinstance(hook, StorageHook):
                hook_names[HookTemplate(owner, phase.template_of(hook.name))] = hook.name
    return hook_names


def _template_needs(owner: Object, name: str) -> Iterator[PodDependency]:
    """Yield the claims and Secrets that the named template of the WorkflowTemplate `owner` uses."""
    for template in get_list(owner, "spec", "templates"):
        if get_str(template, "name") == name:
            yield from find_pod_dependencies(template)
