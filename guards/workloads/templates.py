"""Tell which workloads got a new pod template while they still worked. If one then breaks, its update is to blame.

Surveys are too far apart to show whether a change came before or after a failure, so the controllers alone are listed
between them. There are too many digests to store, so a new pod excuses no change that it has not seen itself.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field
from datetime import datetime, timedelta

from guards.workloads.controllers import Controller

_WORKED_FOR = timedelta(minutes=2)
"""How long before a change all pods must have been Ready. A crashing pod is Ready at some moments."""
_PROVEN_AFTER = timedelta(minutes=10)
"""From this age on, a template that works excuses no later failure."""


@dataclass(slots=True)
class _Template:
    digest: str
    troubled_at: datetime | None = None  # when it last lacked a Ready pod
    updated_at: datetime | None = None  # set while the change excuses a failure


@dataclass
class TemplateWatch:
    _templates: dict[str, _Template] = field(default_factory=dict)
    _observed_at: datetime | None = None

    def observe(self, controllers: Iterable[Controller], now: datetime) -> None:
        """Compare all controllers of the cluster with those of the last call."""
        has_gap = self._observed_at is None or now - self._observed_at > _WORKED_FOR
        templates = {}
        for controller in controllers:
            template = self._templates.get(str(controller)) or _Template(controller.template_digest)
            if template.digest != controller.template_digest:
                template.digest = controller.template_digest
                if template.updated_at or not (has_gap or _is_within(template.troubled_at, _WORKED_FOR, now)):
                    template.updated_at = now

            if not 0 < controller.wanted_pods <= controller.ready_pods:
                template.troubled_at = now
            works = controller.is_rolled_out and not _is_within(template.troubled_at, _WORKED_FOR, now)
            if works and not _is_within(template.updated_at, _PROVEN_AFTER, now):
                template.updated_at = None
            templates[str(controller)] = template
        self._templates = templates
        self._observed_at = now

    def note_broken(self, name: str, now: datetime) -> None:
        """Record what only the pods of an observed workload show."""
        self._templates[name].troubled_at = now

    def exists(self, name: str) -> bool:
        return name in self._templates

    def was_updated(self, name: str) -> bool:
        return self._templates[name].updated_at is not None


def _is_within(instant: datetime | None, period: timedelta, now: datetime) -> bool:
    return instant is not None and now - instant < period
