"""A simulated cluster with the templates that `plan` reads."""

from dataclasses import replace

from tests.support.probes.served import Probing
from tests.support.status.world import Person, parameters, reader
from workflows.live.mode import DetectedMode
from workflows.plan.ahead import preview_run
from workflows.plan.document import build_live_plan
from workflows.plan.model import Plan


class Live(Probing, Person):
    """A cluster that both `plan` and a run can read."""

    def planned(self, **given: str) -> Plan:
        live = replace(reader(self), mode=DetectedMode(is_enforcing=True))
        asked = live.poller.observer.parameters = parameters(enforce="true", preconditions="references", **given)
        return build_live_plan(preview_run(live, asked))
