"""Read back what an exported admission policy holds in one cluster. The patterns fit the policy of every release.

The settings exist only inside the policy's CEL expressions. An exempt pool appears there as `'lab/control-plane'` or
`'lab/workers/NAME'`, and a gated DELETE as a clause like this one:

    (variables.cluster in ['lab']
      && request.userInfo.username == 'system:serviceaccount:NAMESPACE:NAME'
      && 'HOOK-ANNOTATION' in ...)

The first condition can also be negated, or be `true` for all clusters.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field

from guards.kube.access import Kind
from guards.kube.capi.control_planes.adapter import Adapter, DeleteGate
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
    accounts_by_hook: Mapping[str, str] = field(default_factory=dict)
    """The NAMESPACE/NAME whose DELETE of a Machine is held, by the hook annotation that such a Machine must have."""
    exempt_pool_keys: tuple[str, ...] = ()  # such as `control-plane` or `workers/NAME`

    def gated_account(self, adapter: Adapter) -> str:
        """Return the ServiceAccount whose DELETE is held for this provider, or "" if none is."""
        return self.accounts_by_hook.get(adapter.gate.hook, "") if isinstance(adapter.gate, DeleteGate) else ""

    def covers(self, adapter: Adapter) -> bool:
        """Return whether the policy was exported for this provider, alone or together with all others."""
        if isinstance(adapter.gate, DeleteGate):
            return adapter.gate.hook in self.accounts_by_hook
        return len(self.accounts_by_hook) != 1  # with a single hook, it was exported for that hook's provider


def read_policy(policy: Object, cluster: str) -> GatePolicy:
    """Return what a ValidatingAdmissionPolicy holds in this cluster. Raises Malformed."""
    selects_cluster = True
    for selector in get_list(policy, "spec", "matchConstraints", "objectSelector", "matchExpressions"):
        if get_str(selector, "key") == CLUSTER_LABEL:
            selects_cluster = cluster in get_str_list(selector, "values")

    expressions = "\n".join(get_str(variable, "expression") for variable in get_list(policy, "spec", "variables"))
    exempt = tuple(re.findall(rf"'{re.escape(cluster)}/(control-plane|workers/[^']+)'", expressions))

    accounts_by_hook = {}
    for clause in _GATED_DELETE.finditer(expressions):
        applies_to_cluster = clause["clusters"] is None or f"'{cluster}'" in clause["clusters"]
        if clause["negated"]:
            applies_to_cluster = not applies_to_cluster
        if applies_to_cluster:
            accounts_by_hook[clause["hook"]] = clause["account"].replace(":", "/")
    return GatePolicy(selects_cluster, accounts_by_hook, exempt)
