"""Read back what an exported admission policy holds in one cluster. The patterns fit the policy of every release.

The settings exist only inside the policy's CEL expressions. An exempt pool appears there as `'lab/control-plane'` or
`'lab/workers/NAME'`, and a gated DELETE as a clause like this one:

    (variables.cluster in ['lab']
      && request.userInfo.username == 'system:serviceaccount:NAMESPACE:NAME'
      && 'HOOK-ANNOTATION' in ...)

The first condition can also be negated, or be `true` for all clusters.
"""

import re
from dataclasses import dataclass

from guards.kube.access import Kind
from guards.kube.fields import get_list, get_str, get_str_list
from guards.kube.ports import Object
from guards.shared.naming import CLUSTER_LABEL

POLICY = Kind("ValidatingAdmissionPolicy", "admissionregistration.k8s.io", "validatingadmissionpolicies", ("v1",))
_GATED_DELETE = re.compile(
    r"\((?:true|(?P<negated>!\()?variables\.cluster in \[(?P<clusters>[^]]*)\]\)?)"
    r"\s*&& request\.userInfo\.username == 'system:serviceaccount:(?P<account>[^']+)'"
    r"\s*&& '(?P<hook>[^']+)' in"
)


@dataclass(frozen=True, slots=True)
class GatePolicy:
    """The settings of an admission policy that concern one cluster."""

    selects_cluster: bool = True
    gated_service_account: str = ""  # NAMESPACE/NAME whose DELETE of a Machine is held; empty if none is
    hook_annotation: str = ""  # the annotation that such a Machine must have
    exempt_pool_keys: tuple[str, ...] = ()  # such as `control-plane` or `workers/NAME`


def read_policy(policy: Object, cluster: str) -> GatePolicy:
    """Return what a ValidatingAdmissionPolicy holds in this cluster. Raises Malformed."""
    selects_cluster = True
    for selector in get_list(policy, "spec", "matchConstraints", "objectSelector", "matchExpressions"):
        if get_str(selector, "key") == CLUSTER_LABEL:
            selects_cluster = cluster in get_str_list(selector, "values")

    expressions = "\n".join(get_str(variable, "expression") for variable in get_list(policy, "spec", "variables"))
    exempt = tuple(re.findall(rf"'{re.escape(cluster)}/(control-plane|workers/[^']+)'", expressions))

    for clause in _GATED_DELETE.finditer(expressions):
        applies_to_cluster = clause["clusters"] is None or f"'{cluster}'" in clause["clusters"]
        if clause["negated"]:
            applies_to_cluster = not applies_to_cluster
        if applies_to_cluster:
            account = clause["account"].replace(":", "/")
            return GatePolicy(
                selects_cluster, gated_service_account=account, hook_annotation=clause["hook"], exempt_pool_keys=exempt
            )
    return GatePolicy(selects_cluster, exempt_pool_keys=exempt)
