"""Predict the pool for which Metal3 will reserve a released host.

For example, a worker of the pool `gpu` has host-1, and its template sets `nodeReuse`. On its release, the host gets the
node-reuse label `md-gpu`, and no other pool can take it.
"""

from collections.abc import Mapping

from guards.core.model import Pool
from guards.kube.access import CAPI_GROUP, INFRA_GROUP
from guards.kube.fields import (
    get_annotation,
    get_bool,
    get_label,
)
from guards.kube.ports import Object
from guards.parameters import Scope
from guards.probes.context import ProbeContext
from guards.shared.values import Reference

REUSE_LABEL = f"{INFRA_GROUP}/node-reuse"


def future_reservation(context: ProbeContext, holder: Object, new_templates: Mapping[str, Object]) -> str:
    """Return the node-reuse label that the host gets when this Metal3Machine releases it, or "" for no label.

    The machine's original template must set `nodeReuse`. For a control plane, the new template must set it too, because
    some provider versions read one template and some the other.
    """
    reuse_label = reuse_label_of_machine(holder)
    cloned_from = get_annotation(holder, f"{CAPI_GROUP}/cloned-from-name") or ""
    original_template = context.find_template(Reference(INFRA_GROUP, "Metal3MachineTemplate", cloned_from))
    if original_template is None:
        return ""

    relevant_templates = [original_template]
    is_control_plane = reuse_label.startswith("cp-")
    if is_control_plane and reuse_label in new_templates:
        relevant_templates.append(new_templates[reuse_label])
    reuses_hosts = all(get_bool(template, "spec", "nodeReuse") for template in relevant_templates)
    return reuse_label if reuses_hosts else ""


def reuse_label_of_pool(pool: Pool) -> str:
    if pool.scope is Scope.CONTROL_PLANE:
        return f"cp-{pool.name}"
    return f"md-{pool.name}"


def reuse_label_of_machine(machine: Object) -> str:
    """Return the value, such as `md-NAME`, that identifies this Metal3Machine's pool in Metal3's node-reuse label."""
    if name := get_label(machine, f"{CAPI_GROUP}/deployment-name"):
        return f"md-{name}"
    if name := get_label(machine, f"{CAPI_GROUP}/control-plane-name"):
        return f"cp-{name}"
    return ""
