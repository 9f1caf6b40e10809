"""The words in a Helm chart's name, values or files which suggest that it may affect machines."""

import re

from workflows.plan.accounting.kinds import MACHINE_KEYWORDS
from workflows.verify.tree import APPLIER_KIND_PATTERN

_MACHINE_HINTS_IN_CONTENT = re.compile(
    # Names of providers and of host management
    r"\b(capi|capm3|kubeadm\w*|metal3|ironic|sidero|tinkerbell|kamaji|k0smotron|turtles|bmc|clusterclass)\b"
    # Keys in Helm values, such as `controlPlane:` or `nodePools:`
    r"|\b(control_?plane\w*|(machine|node|worker)_?(pool|group|template|count)s?|machines|workers|talos\w*)[\"']?:"
    # `kubernetesVersion`, or both words with a few separators, as in `k8s: {version`
    r"|(kubernetes|k8s)[\W_]{0,8}version"
    # A version that looks like a Kubernetes release, from v1.25 to v1.49
    r"|\bversion\W+v1\.(2[5-9]|[34]\d)\.\d"
    r"|kind\W+Namespace\b",
    re.IGNORECASE,
)
"""Matches provider names, typical values of a cluster's chart, and a Namespace manifest, which may contain pools."""
MACHINE_HINTS_IN_NAME = re.compile(
    # `cluster`, except in the names of applications such as `rook-ceph-cluster`
    r"(?<!ceph-)(?<!redis-)(?<!valkey-)(?<!rabbitmq-)(?<!postgres-)(?<!metrics-)\bclusters?\b"
    # Words for machines, and short names of providers such as `capv`
    r"|\b(machines?|nodes|workers|(node|worker)?pools?|hosts|control-?planes?|talos|cap[a-z]|namespaces)\b"
    # GitOps tools, and unresolved variables
    r"|\b(argo-?cd|flux2?|fleet|rancher)\b|\{\{|\$\{"
)
"""Matches the name of a chart or release that may concern machines.

These are words such as `cluster` (too common in values to count there), GitOps tools, and unresolved variables.
"""


def has_machine_hint(text: str) -> bool:
    patterns = MACHINE_KEYWORDS, _MACHINE_HINTS_IN_CONTENT, APPLIER_KIND_PATTERN
    return any(pattern.search(text) for pattern in patterns)
