"""Finished enforce-mode runs of six machines with the timings of bare metal, as `report` finds them."""

from contextlib import redirect_stdout
from functools import partial
from io import StringIO
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any
from unittest.mock import patch

from guards.core.verdict import Result
from guards.output.journal import Journal
from guards.simulator.timing import METAL
from tests.support.hooks.argo import AFTER, BEFORE, Hooked, HookedRun
from tests.support.rollouts.harness import Run
from tests.support.rollouts.lab import DAY, PATIENT

HOOKS = {"": {BEFORE: ["prepare"], AFTER: ["check-disk"]}}


class KeepsOutputs(Run):
    """A run whose pods keep their times and all their outputs in the Workflow, where `report` reads them."""

    def step(self, verb: str) -> Result:
        key = str(len(self.nodes))
        with TemporaryDirectory() as folder:
            with patch("tests.support.rollouts.harness.Journal", partial(Journal, outputs=Path(folder))):
                result = super().step(verb)
            written = [{"name": p.name, "value": p.read_text(encoding="utf-8")} for p in Path(folder).iterdir()]
        self.nodes[key] |= {"outputs": {"parameters": written}, "finishedAt": f"{self.cluster.now():%FT%TZ}"}
        return result


class KeptRun(KeepsOutputs, HookedRun):
    def _end_node(self, node: dict, ok: bool, **fields: object) -> None:
        super()._end_node(node, ok, finishedAt=f"{self.cluster.now():%FT%TZ}", **fields)


def homelab(hooks: dict = HOOKS) -> Hooked:
    """Return a cluster in which a commit has changed both pools."""
    return Hooked("cp", "w", hooks=hooks, timings=METAL)


def finished(lab: Hooked, **parameters: str) -> dict[str, Any]:
    """Run a Workflow to its end, and return it."""
    began = f"{lab.now():%FT%TZ}"
    with patch("tests.support.hooks.argo.HookedRun", KeptRun), redirect_stdout(StringIO()):
        run = lab.start(**PATIENT | parameters).execute(DAY)
    body = lab.find("Workflow", run.name).body
    metadata = {"name": run.name, "uid": run.name, "creationTimestamp": began, "labels": {"capi-rollout/scope": "all"}}
    return body | {"metadata": metadata, "status": body["status"] | {"finishedAt": f"{lab.now():%FT%TZ}"}}
