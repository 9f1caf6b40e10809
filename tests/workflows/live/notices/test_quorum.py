"""When `explain` says that etcd has probably lost quorum, and when it must not."""

from dataclasses import replace

import pytest

from guards.core.lease_state import LeaseState
from guards.core.model import Machine
from guards.core.rollout.advance import build_poll
from guards.core.run_state import RunState
from guards.shared.values import Ready
from tests.support.core import builders
from tests.support.core.builders import CLUSTER, CP, NOON, WORKERS, after, deleting, pool, snapshot, stale, starting
from workflows.live.situation import Situation
from workflows.status.advice_text import explain_situation

NO_ETCD = "EtcdMemberHealthy: Failed to connect to etcd: failed to get etcd status: context deadline exceeded"


def up(*numbers: int) -> list[Machine]:
    return [builders.old(f"cp-{each}", node_ready_status=Ready.TRUE) for each in numbers]


def dead(*numbers: int) -> list[Machine]:
    return [builders.down(f"cp-{each}", ready_status=Ready.UNKNOWN, is_kubelet_unresponsive=True) for each in numbers]


def doubted(*numbers: int, seconds: float = 100) -> list[Machine]:
    """Return members whose etcd KubeadmControlPlane has been unable to inspect for `seconds`."""
    facts = {
        "ready_reason": "ReadyUnknown",
        "not_ready_message": NO_ETCD,
        "is_connection_down": False,
        "node_ready_status": Ready.TRUE,
    }
    return [
        stale(f"cp-{each}", ready_since=after(-seconds), outdated_reasons=("version",), **facts) for each in numbers
    ]


def unwell(*numbers: int, cause: str) -> list[Machine]:
    return [builders.down(f"cp-{each}", node_ready_status=Ready.TRUE, not_ready_message=cause) for each in numbers]


def without_network(number: int) -> Machine:
    return builders.down(f"cp-{number}", node_ready_status=Ready.FALSE)


NEW = starting("cp-9")
JOINING = builders.down("cp-9", created_at=after(-60), node_ready_status=Ready.FALSE)
CASES: dict[str, tuple[list[Machine], int, bool, bool]] = {
    # name: (control-plane machines, replicas, the workload API is reachable, quorum is probably lost)
    "kubeadm: a node froze during a replacement": ([*doubted(1, 2), NEW], 3, False, True),
    "kubeadm: no member answers": (doubted(1, 2, 3), 3, True, True),
    "kubeadm: two members are unhealthy": ([*up(1), *unwell(2, 3, cause="EtcdMemberHealthy: alarm")], 3, True, True),
    "two of three are down": ([*up(1), *dead(2, 3)], 3, True, True),
    "three of five are down": ([*up(1, 2), *dead(3, 4, 5)], 5, True, True),
    "one of three is down during a replacement": ([*up(1), *dead(2), NEW], 3, True, True),
    "two of five are down during a replacement": ([*up(1, 2), *dead(3, 4), NEW], 5, True, True),
    "no API during a replacement": ([*up(1, 2), NEW], 3, False, True),
    "no API during a deletion": ([*up(1, 2), deleting("cp-3")], 3, False, True),
    "no API after one of three went down": ([*up(1, 2), *dead(3)], 3, False, True),
    "no API after two of five went down": ([*up(1, 2, 3), *dead(4, 5)], 5, False, True),
    "load balancer": (up(1, 2, 3), 3, False, False),
    "load balancer, and the conditions have expired": ([stale(f"cp-{n}") for n in (1, 2, 3)], 3, False, False),
    "load balancer of a single member": (up(1), 1, False, False),
    "load balancer during a replacement in five": ([*up(1, 2, 3, 4), NEW], 5, False, False),
    "kubeadm: one failed connection": (doubted(1, 2, 3, seconds=10), 3, True, False),
    "an ordinary replacement": ([*up(1, 2), NEW], 3, True, False),
    "a handover": ([*up(1), deleting("cp-2"), JOINING], 3, True, False),
    "the last new member has no network yet": ([*up(1), replace(JOINING, name="cp-8", uid="8"), NEW], 3, True, False),
    "one of three is down": ([*up(1, 2), *dead(3)], 3, True, False),
    "two of five are down": ([*up(1, 2, 3), *dead(4, 5)], 5, True, False),
    "healthy etcd: three of five have no network": ([*up(1, 2), *map(without_network, (3, 4, 5))], 5, True, False),
    "healthy etcd: two of three are down": ([*up(1), *dead(2, 3)], 3, True, True),
    "disk pressure on two": ([*up(1), *unwell(2, 3, cause="Node.DiskPressure")], 3, True, False),
}


def explained(case: str) -> tuple[str, tuple[str, ...]]:
    machines, replicas, reachable, _ = CASES[case]
    cluster = replace(CLUSTER, remote_connection_status=Ready.TRUE if reachable else Ready.FALSE)
    control_plane = pool(CP, replicas=replicas, etcd_healthy=case.startswith("healthy etcd"))
    seen = snapshot(*machines, pools=(control_plane, pool(WORKERS)), cluster=cluster)
    poll = build_poll(RunState(started_at=NOON), seen, builders.parameters())
    return explain_situation(Situation(poll, LeaseState(), None, None, "argo", (), ()))


@pytest.mark.parametrize("case", CASES)
def test_explain_leads_with_lost_quorum_only_if_etcd_has_probably_lost_it(case: str) -> None:
    text, commands = explained(case)
    if CASES[case][-1]:
        assert text.startswith(
            "etcd has probably lost quorum: bring a control-plane node back, and delete nothing [quorum]\n"
        )
        assert all(" describe " in each or "/paused=true" in each for each in commands)
    else:
        assert "quorum" not in text


def test_explain_prints_a_condition_message_once_for_all_machines_that_have_it() -> None:
    text, _ = explained("kubeadm: a node froze during a replacement")
    assert text.count(NO_ETCD) == 1
    assert "cp-1, cp-2 are " in text
