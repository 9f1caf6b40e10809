"""A node loses power while another is being replaced. The printed commands must recover the cluster."""

import re
import threading

import pytest

from tests.system.nodes.lab import Lab, execute, holds, wait_for
from tests.system.nodes.observation import observed

pytestmark = pytest.mark.nodes
SLOW_WIPE = "pre-terminate.delete.hook.machine.cluster.x-k8s.io/wipe"


def printed_commands(lab: Lab, explain: str) -> list[str]:
    explanation = lab.shell(explain)
    explanation.wait()
    advice = explanation.output.partition("Last resort")[0]
    return re.findall(r"^ +((?:kubectl|capi-rollout|\S*python -m workflows) .*)$", advice, re.MULTILINE)


def test_a_dead_worker_stops_the_rollout_and_is_replaced_first(lab: Lab) -> None:
    lab.install(parameters={"repairAfter": "1m"})
    before = lab.machines("workers")
    lab.management("annotate", "machines", *before, f"{SLOW_WIPE}=")
    with observed(lab) as figures:
        lab.change_workers()
        run = lab.shell("capi-rollout submit --scope workers --watch")
        (first,) = wait_for("a worker is being replaced", lab.leaving)
        healthy, dead = (name for name in before if name != first)  # Cluster API would take the older one next
        execute("docker", "kill", dead)
        assert run.wait() == 3
        assert "machines are not Ready" in " ".join(run.output.split())
        lab.management("annotate", "machines", *before, f"{SLOW_WIPE}-")
        wait_for("its successor is available", lambda: sum(holds(m, "Available") for m in lab.machines().values()) == 5)
        threading.Event().wait(30)
        assert (lab.leaving(), lab.machines().keys() & before) == ([], {healthy, dead})

        explain = re.search(r"state and remedies: (.*? explain( -\S+ \S+)+)", " ".join(run.output.split()))[1]
        *preparations, submit = printed_commands(lab, explain)
        for command in preparations:
            assert lab.shell(command).wait() == 0
        run = lab.shell(submit)
        assert wait_for("the next worker is being replaced", lab.leaving) == [dead]
        assert run.wait() == 0
    assert before.keys().isdisjoint(lab.machines())
    assert figures["fewest nodes"] == 4
