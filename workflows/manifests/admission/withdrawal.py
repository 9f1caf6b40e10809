"""The gate's rule for the backstop, which may take permissions away, but must not grant a permit or an override.

RBAC can only let it write the whole status of a RolloutPermit. `validations` explains the notation.
"""

from guards.kube.access import ROLLOUT_PERMIT
from guards.shared.naming import BACKSTOP_NAME
from workflows.manifests.metadata import Manifest

_ONLY_WITHDRAWS = """\
[oldObject.?status.orValue({})].all(old, [object.?status.orValue({})].all(new,
  // An override stays as it is, or goes.
  new.?overrides.orValue({}).all(key, key in old.?overrides.orValue({}) && new.overrides[key] == old.overrides[key])
  // A permit stays as it is, or is revoked. It stays listed, because a run must still reckon with a late write.
  && new.?permits.orValue([]).all(p, has(p.revokedAt) || p in old.?permits.orValue([]))
  && old.?permits.orValue([]).all(p, new.?permits.orValue([]).exists(kept, kept.uid == p.uid))
  // The other fields hold machines, or decide what a run permits. The last two say what the backstop has seen.
  && (old.map(key, key) + new.map(key, key)).all(key,
    key in ['overrides', 'permits', 'overrideHistory', 'released', 'rebuilt']
    // The mark of the Lease may be set, which only holds runs.
    || key == 'hadLease' && new.?hadLease.orValue(false)
    || key in old && key in new && old[key] == new[key])))"""


def build_validation(run_namespace: str) -> Manifest:
    """Return the validation for the backstop that runs in this namespace."""
    expression = f"""\
// The backstop may only take permissions away.
request.userInfo.username != 'system:serviceaccount:{run_namespace}:{BACKSTOP_NAME}'
|| request.kind.kind != '{ROLLOUT_PERMIT.name}' || {_ONLY_WITHDRAWS}"""
    message = "the backstop may only remove overrides, revoke permits and note what it has seen"
    return {"expression": expression, "message": message, "reason": "Invalid"}
