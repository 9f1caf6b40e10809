"""Tests of the maxConcurrentClusters limit on a real Argo semaphore, and of CLI commands that act on all clusters."""

import json
from pathlib import Path

import pytest

from tests.system.cluster.gate.support.fleet import fleet, is_queued, nodes, slow_wipe
from tests.system.cluster.gate.support.lab import CLUSTER, ENDED, WEB
from tests.system.cluster.support.management import Management

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep, pytest.mark.timeout(2400)]
CLUSTERS, LIMIT = 10, 3
WATCHED = 1, {"enforce": False}


def test_ten_clusters_are_rolled_out_three_at_a_time(management: Management, tmp_path: Path) -> None:
    with fleet(management, tmp_path, LIMIT, [(1, {})] * CLUSTERS + [WATCHED]) as site:
        *enforced, watched = site.labs
        site.until("the gates", lambda: all(row["state"] == "up-to-date" for row in site.of_all("status")[1]))
        for lab in enforced:
            slow_wipe(lab, on=True)
            lab.commit(1, WEB)
        runs = [site.submit(lab) for lab in enforced]
        site.until("the slots to fill", lambda: sum(bool(lab.seen.departures) for lab in enforced) >= LIMIT)
        site.until("the others to queue", lambda: sum(map(is_queued, runs)) == CLUSTERS - LIMIT)
        states = sorted(row["state"] for row in site.of_all("status")[1])
        assert states == ["queued"] * (CLUSTERS - LIMIT) + ["rolling"] * LIMIT + ["up-to-date"]

        slow_wipe(watched, on=True)
        watched.commit(1, WEB)
        watching = site.submit(watched)
        site.until("the run in watch mode to begin", lambda: nodes(watching, "workers"))
        slow_wipe(watched, on=False)
        assert site.exit_of(watching) == 0, watching.message
        assert sum(bool(lab.seen.grants) for lab in enforced) == LIMIT

        for lab in enforced:
            slow_wipe(lab, on=False)
        assert [site.exit_of(run) for run in runs] == [0] * CLUSTERS
        assert site.most_rolling(enforced) == LIMIT
        assert [(lab.seen.violations(), lab.available(WEB, 1)) for lab in enforced] == [([], 1)] * CLUSTERS


def test_max_concurrent_clusters_limit_counts_only_runs_that_are_actively_rolling_out(
    management: Management, tmp_path: Path
) -> None:
    """The many notification Secrets make the exporter move each cluster's settings, including `enforce`, into a
    ConfigMap.
    """
    absent = [{"name": f"absent-{n}", "notify": {"receiver": "ntfy", "secret": f"team-{n}"}} for n in range(33)]
    labs = [(1, {}), (1, {}), (2, {"approval": {"afterFirstMachine": True}})]
    with fleet(management, tmp_path, 1, labs, absent) as site:
        first, second, canary = site.labs
        site.until("the gates", lambda: all(row["state"] == "up-to-date" for row in site.of_all("status")[1][:3]))
        slow_wipe(first, on=True)
        first.commit(1, WEB)
        holder = site.submit(first)
        site.until("the first departure", lambda: first.seen.departures)

        # A run watches a cluster whose machines have only just become Ready, and takes a turn for that.
        preflight = "preflight", "--cluster-name", CLUSTER, "--cluster-namespace", second.namespace, "--scope=workers"
        site.until("a settled cluster", lambda: "converged: " in management.guards(*preflight).stdout)
        idle = site.submit(second)
        site.until("the end of the idle run", lambda: idle.phase in ENDED or is_queued(idle))
        assert nodes(idle, "queue-workers") == [], nodes(idle, "preflight")
        assert site.exit_of(idle) == 0

        second.commit(1, WEB)
        canary.commit(1, WEB)
        refused, stopped = site.submit(second), site.submit(canary)
        site.until("both to queue", lambda: is_queued(refused) and is_queued(stopped))
        status = json.loads(site.cli(second, "status", "-o", "json"))
        about_the_run = [each["level"] for each in status["insights"] if refused.name in each["what"]]
        assert (status["run"]["step"], about_the_run) == ("queue", ["info"])
        assert "maxConcurrentClusters" in site.cli(second, "explain")
        site.cli(canary, "stop")
        site.until("the end of the stopped run", lambda: stopped.phase in ENDED)
        assert [each["exit"] for each in json.loads(site.cli(canary, "runs", "-o", "json"))] == [75]
        assert holder.phase not in ENDED

        management.patch("clusters", CLUSTER, {"spec": {"paused": True}}, second.namespace)
        management.patch("workflows", holder.name, {"spec": {"shutdown": "Terminate"}}, site.namespace)
        assert (site.exit_of(refused), nodes(refused, "workers"), second.seen.grants) == (3, [], []), refused.message
        assert "maxConcurrentClusters" in site.cli(second, "report", refused.name, "--all")
        slow_wipe(first, on=False)
        management.patch("clusters", CLUSTER, {"spec": {"paused": False}}, second.namespace)

        suspended = site.submit(canary)
        site.until("the approval stop", lambda: nodes(suspended, "wait-for-approval"))
        slow_wipe(second, on=True)
        holder = site.submit(second)
        site.until("a departure beside the suspended run", lambda: second.seen.departures)
        management.run("argo", "resume", "-n", site.namespace, suspended.name)
        site.until("the resumed run to queue", lambda: is_queued(suspended))
        assert len(canary.seen.departures) == 1
        site.cli(second, "stop")
        assert site.exit_of(suspended) == 0, suspended.message
        slow_wipe(second, on=False)

        site.until("the last replacement", lambda: second.available(WEB, 1) == 1)
        code, rows = site.of_all("submit", "--scope", "workers")
        assert [row["state"] for row in rows] == ["done"] * 3 + ["failed"] + ["not-started"] * 32, rows[:4]
        assert code == rows[3]["exit"] != 0
        assert [lab.seen.violations() for lab in site.labs] == [[], [], []]
