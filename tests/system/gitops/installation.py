"""Operator actions on a test cluster that Argo CD manages."""

import re
import secrets
from dataclasses import dataclass

from ci.cluster.settings import ROOT
from tests.system.cluster.gate.support.lab import CLUSTER, CP, WEB, Lab
from tests.system.cluster.gate.support.verdict import condition
from tests.system.cluster.support.management import wait_for
from tests.system.gitops.argocd import ArgoCd
from tests.system.gitops.repository import Repository

REPLICAS = {CP: 3, WEB: 2}
PERMIT = f"capi-rollout-{CLUSTER}"


@dataclass(frozen=True)
class Installation:
    repository: Repository
    argocd: ArgoCd
    lab: Lab

    def publish(self) -> None:
        """Export the manifests, commit them, and wait until Argo CD has synced the commit."""
        self.repository.export()
        self.argocd.sync(self.repository.commit())

    def hold_workers(self) -> None:
        """Commit a change of the workers alone, and wait until the gate holds it."""
        (workers,) = self.repository.config["clusters"][0]["workers"]
        workers["strategicPatches"] = [{"machine": {"nodeLabels": {"revision": f"r{secrets.token_hex(3)}"}}}]
        self.publish()
        wait_for("the workers to be outdated", lambda: self.outdated() == REPLICAS[WEB])
        self.lab.assert_held()
        assert self.lab.seen.departures == []

    def outdated(self) -> int:
        return sum(condition(each, "UpToDate") == "False" for each in self.lab.seen.machines)

    def runs(self) -> set[str]:
        return {each["metadata"]["name"] for each in self.lab.management.list("workflows", self.lab.namespace)}

    def wait_replaced(self, count: int) -> None:
        def replaced() -> bool:
            seen = self.lab.seen
            return len(seen.departures) >= count and not seen.down and len(seen.machines) == sum(REPLICAS.values())

        wait_for(f"{count} machines to be replaced", replaced, 180)
        assert len(self.lab.seen.departures) == count

    def follow(self, *headings: str, machine: str = "") -> None:
        """Run the kubectl commands under these headings of docs/with-kubectl-only.md, as they are written."""
        page = (ROOT / "docs/with-kubectl-only.md").read_text()
        blocks = [
            re.findall(rf"# {heading}\n.*?```sh\n(.*?)```", page, re.DOTALL)[0]
            for heading in ("With kubectl only", *headings)
        ]
        self.repository.shell("".join(blocks), NS=self.lab.namespace, CLUSTER=CLUSTER, POOL=WEB, MACHINE=machine)

    def rejection(self) -> str:
        """Return the API server's error for a dry run of a harmless Machine update; empty if it is admitted."""
        command = "annotate", "machine", self.lab.machines(CP)[0], "test/probe=1", "--dry-run=server"
        done = self.lab.management.run("kubectl", "-n", self.lab.namespace, *command, check=False)
        return done.stderr if done.returncode else ""
