"""Recognize the Argo nodes of hooks that have failed, or whose pods were not scheduled in time."""

import re
from datetime import datetime

from guards.kube.argo.hook_groups import PHASES_BY_TEMPLATE
from guards.kube.argo.node_names import is_in_template_ref
from guards.kube.argo.nodes import FAILED_PHASES
from guards.kube.argo.unstarted import CANNOT_START_PREFIX, MAX_CAUSE_CHARS, pending_duration
from guards.kube.fields import get_dict, get_list, get_str
from guards.kube.ports import Object
from guards.shared.hooks import HOOK_TEMPLATE_PREFIX
from guards.shared.text import printable

_HOOK_NODE_NAME = re.compile(rf"\.({'|'.join(PHASES_BY_TEMPLATE)})\[\d+\]\.([a-z0-9-]+)")
"""Captures the phase and the hook in an Argo node's name, as in `.after-machine[0].smoke-test`."""


def describe_unscheduled_hook(workflow: Object, nodes: Object, now: datetime) -> str:
    """Describe a hook whose pod is still unscheduled after the hook's timeout. Empty if there is none.

    The kubelet enforces that timeout, so a pod that never gets a Node would not fail by itself.
    """
    spec = get_dict(workflow, "status", "storedWorkflowTemplateSpec")
    templates = {get_str(template, "name"): template for template in get_list(spec, "templates")}
    for node in nodes.values():
        if not is_hook(node) or get_str(node, "hostNodeName"):
            continue

        template = _hook_template(node, spec, templates)
        timeout_seconds = str(template.get("activeDeadlineSeconds"))
        name_match = _HOOK_NODE_NAME.search(get_str(node, "name"))
        if not name_match or not timeout_seconds.isdecimal():
            continue

        if pending_duration(node, now).total_seconds() > int(timeout_seconds):
            cause = printable(get_str(node, "message"), MAX_CAUSE_CHARS) or "it is not scheduled"
            phase_template, hook_name = name_match.groups()
            return f"{PHASES_BY_TEMPLATE[phase_template]} hook {hook_name} failed ({CANNOT_START_PREFIX}{cause})"
    return ""


def is_hook(node: Object) -> bool:
    return get_str(node, "templateName").startswith(HOOK_TEMPLATE_PREFIX) or is_in_template_ref(node)


def is_failed_hook(node: Object) -> bool:
    return is_hook(node) and get_str(node, "phase") in FAILED_PHASES


def _hook_template(node: Object, spec: Object, templates: dict[str, Object]) -> Object:
    """Return the template that sets a hook's timeout. A `templateRef` hook gets it from the spec's defaults."""
    if is_in_template_ref(node):
        return get_dict(spec, "templateDefaults")
    return templates.get(node["templateName"], {})
