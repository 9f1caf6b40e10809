"""Two workers lose power, and they hold both instances of a CloudNativePG database."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

import pytest

from tests.system.nodes import database
from tests.system.nodes.lab import Lab, execute, holds, wait_for

pytestmark = pytest.mark.nodes
REPAIR = "capi-rollout submit --repair --watch"


@dataclass
class Outage:
    lab: Lab
    workers: set[str]
    primary: str
    replica: str
    """The Machine of the replica."""
    instance: str
    """The PostgreSQL instance of the replica."""

    @property
    def replace_the_replica(self) -> str:
        return f"capi-rollout submit --replace {self.replica} --data-exists-elsewhere --yes --watch"

    def removed(self) -> set[str]:
        return self.workers.difference(self.lab.machines("workers")).union(self.lab.leaving())

    def failing_run(self, command: str) -> str:
        run = self.lab.shell(command)
        assert run.wait() == 3
        return " ".join(run.output.split())

    def bring_the_database_back(self) -> None:
        """Switch the primary's worker on, and let the operator clone a new replica from it."""
        execute("docker", "start", self.primary)
        execute("docker", "exec", self.primary, "sh", "/etc/lab-network.sh")
        wait_for("the primary's worker is back", lambda: holds(self.lab.machines()[self.primary], "Available"))
        database.destroy(self.lab, self.instance)
        wait_for("the database is healthy again", lambda: database.is_healthy(self.lab), 900)


@pytest.fixture
def small_database(doomed_lab: Lab) -> Iterator[Lab]:
    with database.running(doomed_lab, instances=2):
        yield doomed_lab


@contextmanager
def outage_of(lab: Lab) -> Iterator[Outage]:
    """Switch both workers off while a rollout is pending and rows are committed. At the end, read every row back."""
    (_, primary), (instance, replica) = database.instance(lab, "primary"), database.instance(lab, "replica")
    outage = Outage(lab, set(lab.machines("workers")), primary, replica, instance)
    with database.written_to(lab) as rows:
        lab.change_workers()
        wait_for("the workers are outdated", lambda: not any(holds(m, "UpToDate") for m in lab.machines("w").values()))
        execute("docker", "kill", primary, replica)
        wait_for("two workers are down", lambda: sum(holds(m, "Available") for m in lab.machines("w").values()) == 1)
        assert "may go only if you name them" in outage.failing_run(REPAIR)
        assert outage.removed() == set()
        yield outage
    assert outage.removed() == {replica}
    assert rows["rows"] > 0
    assert rows["lost"] == 0
    assert rows["fewest instances"] == 0
    assert rows["instances"] == 2


def test_only_the_named_one_of_two_workers_that_are_off_is_removed(small_database: Lab) -> None:
    lab = small_database
    lab.install(parameters={"repairAfter": "1m"})
    with outage_of(lab) as outage:
        lab.management("annotate", "machine", outage.replica, "cluster.x-k8s.io/delete-machine=true")
        last_copy = f"{outage.primary} may hold the last copy"
        assert lab.shell(outage.replace_the_replica).wait() == 0
        assert outage.removed() == {outage.replica}
        assert last_copy in outage.failing_run(REPAIR)
        assert last_copy in outage.failing_run("capi-rollout submit --acknowledge --watch")
        outage.bring_the_database_back()


def test_with_a_storage_line_a_named_worker_stays_until_the_database_is_healthy_without_it(small_database: Lab) -> None:
    lab = small_database
    lab.guard(database.WIPED, "parameters: {repairAfter: 1m}")
    with outage_of(lab) as outage:
        lab.management("annotate", "machine", outage.replica, "cluster.x-k8s.io/delete-machine=true")
        held = lab.shell(f"{outage.replace_the_replica} --timeout 4m")
        assert held.wait() != 0
        assert "may be the last copy of PostgreSQL Cluster" in " ".join(held.output.split())
        assert lab.shell("capi-rollout stop").wait() == 0
        assert outage.removed() == set()
        outage.bring_the_database_back()
        assert lab.shell(outage.replace_the_replica).wait() == 0
