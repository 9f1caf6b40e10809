"""The names of the node test, whose DaemonSets in the workload cluster try each Node from the pod network.

A pod prints one line for each of its tests, `TIME TEST RESULT DETAIL`, and repeats that about every 10 seconds. A run
reads those lines. The run makes two further tests itself, because they need no line.
"""

from enum import StrEnum

NAMESPACE = "capi-rollout-node-test"
DAEMON_SET = "node-test"
RESOLVER_DAEMON_SET = "resolver"
"""Its pods make the test of that name, because a pod gets either cluster DNS or the Node's own resolver."""


class NodeTest(StrEnum):
    """Each value names the test in the pod's log, in a baseline and in a waiver."""

    PEERS = "peers"
    API = "api"
    DNS = "dns"
    RESOLVER = "resolver"
    KUBELET = "kubelet"  # the API server can read the pod's log
    CLOCK = "clock"  # the Node's Lease has the right time


POD_TESTS = (NodeTest.PEERS, NodeTest.API, NodeTest.DNS, NodeTest.RESOLVER)
"""The tests that the pods make and print."""


class NodeTestResult(StrEnum):
    PASS = "pass"  # noqa: S105 - no password
    FAIL = "fail"
    SKIP = "skip"  # there was nothing to try, as without any other Node
