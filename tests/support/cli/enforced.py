"""A simulated cluster in enforce mode, served over HTTP, for testing CLI commands with a kubeconfig but no
rollout.yaml.
"""

import json
from typing import Any

from click.testing import Result
from typer.testing import CliRunner

from guards.core.gate.machines.order import outdated_in_deletion_order
from guards.kube.access import MACHINE_SET
from tests.support.cli.simulated import Cluster
from tests.support.simulator import permit_edits
from tests.support.status.world import RUN, Person, poller
from workflows.cli import app

CP, FIRST, SECOND = "homelab-cp", "storage", "apps"


def commands_in(explanation: str) -> list[str]:
    """Return the commands that `explain` has printed on lines of their own."""
    return [line.strip() for line in explanation.splitlines() if line.startswith(" " * 6)]


class Enforced(Cluster):
    """A simulated cluster in enforce mode. Its time passes only when a test advances it."""

    def __init__(self) -> None:
        super().__init__(Person(seed=3, cluster="homelab", workers={SECOND: 2, FIRST: 3}, enforce=True), FIRST)
        self.works = lambda: True

    def cli(self, *argv: str) -> Result:
        return CliRunner().invoke(app, [*argv, "--cluster", "homelab"], catch_exceptions=False)

    def document(self, *argv: str) -> Any:
        return json.loads(self.cli(*argv, "-o", "json").stdout)

    def commit(self, *pools: str) -> None:
        for pool in pools:
            self.person.change_pool_spec(pool, config="2")
        self.person.advance(300)

    def outdated(self, name: str) -> list[str]:
        """Return the names of a pool's outdated machines in deletion order."""
        snapshot = poller(self.person).poll()
        return [
            m.name for pool in snapshot.pools if pool.name == name for m in outdated_in_deletion_order(snapshot, pool)
        ]

    def permit(self, pool: str) -> None:
        """Write a permit for one worker, as a run does."""
        sets = self.person.list(MACHINE_SET, "default", "", dict)
        (old,) = (each for each in sets if pool in each["metadata"]["name"] and each["spec"]["replicas"])
        entry = {key: old["metadata"][key] for key in ("name", "uid", "generation")}
        entry |= {"kind": "MachineSet", "floor": old["spec"]["replicas"] - 1}
        entry |= {"grantedAt": f"{self.person.now():%Y-%m-%dT%H:%M:%SZ}"}
        permit_edits.patch(self.person, run=f"argo/{RUN}", permits=[entry])
