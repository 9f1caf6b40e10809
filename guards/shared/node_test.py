"""The names of the node test, a DaemonSet in the workload cluster that tries each Node from the pod network.

Its pod prints one line for each test, `TIME TEST RESULT DETAIL`, and repeats that at least every 15 seconds. A run
reads those lines. The run makes two further tests itself, because they need no line.
"""

from enum import StrEnum

NAMESPACE = "capi-rollout-node-test"
DAEMON_SET = "node-test"


class NodeTest(StrEnum):
    """Each value names the test in the pod's log, in a baseline and in a waiver."""

    PEERS = "peers"
    API = "api"
    DNS = "dns"
    RESOLVER = "resolver"
    KUBELET = "kubelet"  # the API server can read the pod's log
    CLOCK = "clock"  # the Node's Lease has the right time


POD_TESTS = (NodeTest.PEERS, NodeTest.API, NodeTest.DNS, NodeTest.RESOLVER)
"""The tests that the pod makes and prints."""


class NodeTestResult(StrEnum):
    PASS = "pass"  # noqa: S105 - no password
    FAIL = "fail"
    SKIP = "skip"  # there was nothing to try, as without any other Node
