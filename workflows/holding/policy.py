"""Read back what an exported admission policy holds in one cluster.

The settings exist only inside the policy's CEL expressions. An exempt pool appears there as `'lab/control-plane'` or
`'lab/workers/NAME'`.
"""

import re
from dataclasses import dataclass

from guards.kube.access import Kind
from guards.kube.fields import get_list, get_str, get_str_list
from guards.kube.ports import Object
from guards.shared.admission import GATES_DELETE_MARKER
from guards.shared.naming import CLUSTER_LABEL

POLICY = Kind("ValidatingAdmissionPolicy", "admissionregistration.k8s.io", "validatingadmissionpolicies", ("v1",))


@dataclass(frozen=True, slots=True)
class GatePolicy:
    """The settings of an admission policy that concern one cluster."""

    selects_cluster: bool = True
    gates_deletes: bool = True  # it holds the DELETE of every provider; that of an earlier release may not
    exempt_pool_keys: tuple[str, ...] = ()  # such as `control-plane` or `workers/NAME`


def read_policy(policy: Object, cluster: str) -> GatePolicy:
    """Return what a ValidatingAdmissionPolicy holds in this cluster. Raises Malformed."""
    selects_cluster = True
    for selector in get_list(policy, "spec", "matchConstraints", "objectSelector", "matchExpressions"):
        if get_str(selector, "key") == CLUSTER_LABEL:
            selects_cluster = cluster in get_str_list(selector, "values")

    expressions = "\n".join(get_str(variable, "expression") for variable in get_list(policy, "spec", "variables"))
    exempt = tuple(re.findall(rf"'{re.escape(cluster)}/(control-plane|workers/[^']+)'", expressions))

    messages = (get_str(rule, "messageExpression") for rule in get_list(policy, "spec", "validations"))
    return GatePolicy(selects_cluster, any(GATES_DELETE_MARKER in message for message in messages), exempt)
