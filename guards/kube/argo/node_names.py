"""Tell from an Argo node's name where in the Workflow it belongs.

The name is the path of steps that leads to the node, such as `run[1].workers[0].preflight`.
"""

import re

from guards.kube.fields import get_str
from guards.kube.ports import Object
from guards.shared.stages import TEMPLATE_REF_STEP

_IN_TEMPLATE_REF = re.compile(rf"\]\.{TEMPLATE_REF_STEP}[\[.(]")


def is_in_template_ref(node: Object) -> bool:
    """Return whether the Argo node is part of a hook that calls a user's template through `templateRef`.

    Template names cannot show this, because a user's template may have the same name as one of this project's.
    """
    return bool(_IN_TEMPLATE_REF.search(get_str(node, "name")))


def own_template_name(node: Object) -> str:
    """Return the node's template name. Empty if the node is inside a `templateRef` hook."""
    return "" if is_in_template_ref(node) else get_str(node, "templateName")


def descendant_prefix(node: Object) -> str:
    """Return how the names of all nodes below this one start. Argo names a child `PARENT[INDEX].STEP`."""
    return get_str(node, "name") + "["
