"""The Python API of CAPI Rollout Orchestrator (see docs/python.md), and its command line.

    from workflows import Site, hera_workflow_template, submit, wait

    site = Site.load("rollout.yaml")
    template = hera_workflow_template(site)
    result = wait(submit(site, "homelab", {"scope": "workers"}))

The names in `__all__` are stable; the modules that define them may move.
"""

from importlib import import_module
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from workflows.exporter.files import export
    from workflows.library.drill import DrillResult, drill
    from workflows.library.hook_runs import HookResult, run_hook
    from workflows.library.objects import hera_backstop, hera_workflow, hera_workflow_template, step
    from workflows.library.own_workflows import mutex, pod_settings, rollout
    from workflows.library.runs import (
        MaybeSubmitted,
        Run,
        RunError,
        RunResult,
        StillRunning,
        connect_cluster,
        submit,
        wait,
    )
    from workflows.library.simulation.checks import evaluate_check
    from workflows.library.simulation.faults import Fault
    from workflows.library.simulation.results import HookCall, Moment, SimulatedRun
    from workflows.library.simulation.run import simulate
    from workflows.sensor import trigger
    from workflows.site import Hook, Site, SiteError, Storage
    from workflows.template import build as workflow_template

__all__ = [
    "DrillResult",
    "Fault",
    "Hook",
    "HookCall",
    "HookResult",
    "MaybeSubmitted",
    "Moment",
    "Run",
    "RunError",
    "RunResult",
    "SimulatedRun",
    "Site",
    "SiteError",
    "StillRunning",
    "Storage",
    "connect_cluster",
    "drill",
    "evaluate_check",
    "export",
    "hera_backstop",
    "hera_workflow",
    "hera_workflow_template",
    "mutex",
    "pod_settings",
    "rollout",
    "run_hook",
    "simulate",
    "step",
    "submit",
    "trigger",
    "wait",
    "workflow_template",
]

_DEFINITIONS = {
    "DrillResult": ("workflows.library.drill", "DrillResult"),
    "Fault": ("workflows.library.simulation.faults", "Fault"),
    "Hook": ("workflows.site", "Hook"),
    "HookCall": ("workflows.library.simulation.results", "HookCall"),
    "HookResult": ("workflows.library.hook_runs", "HookResult"),
    "MaybeSubmitted": ("workflows.library.runs", "MaybeSubmitted"),
    "Moment": ("workflows.library.simulation.results", "Moment"),
    "Run": ("workflows.library.runs", "Run"),
    "RunError": ("workflows.library.runs", "RunError"),
    "RunResult": ("workflows.library.runs", "RunResult"),
    "SimulatedRun": ("workflows.library.simulation.results", "SimulatedRun"),
    "Site": ("workflows.site", "Site"),
    "SiteError": ("workflows.site", "SiteError"),
    "StillRunning": ("workflows.library.runs", "StillRunning"),
    "Storage": ("workflows.site", "Storage"),
    "connect_cluster": ("workflows.library.runs", "connect_cluster"),
    "drill": ("workflows.library.drill", "drill"),
    "evaluate_check": ("workflows.library.simulation.checks", "evaluate_check"),
    "export": ("workflows.exporter.files", "export"),
    "hera_backstop": ("workflows.library.objects", "hera_backstop"),
    "hera_workflow": ("workflows.library.objects", "hera_workflow"),
    "hera_workflow_template": ("workflows.library.objects", "hera_workflow_template"),
    "mutex": ("workflows.library.own_workflows", "mutex"),
    "pod_settings": ("workflows.library.own_workflows", "pod_settings"),
    "rollout": ("workflows.library.own_workflows", "rollout"),
    "run_hook": ("workflows.library.hook_runs", "run_hook"),
    "simulate": ("workflows.library.simulation.run", "simulate"),
    "step": ("workflows.library.objects", "step"),
    "submit": ("workflows.library.runs", "submit"),
    "trigger": ("workflows.sensor", "trigger"),
    "wait": ("workflows.library.runs", "wait"),
    "workflow_template": ("workflows.template", "build"),
}


if not TYPE_CHECKING:  # a type checker would otherwise accept any misspelt name

    def __getattr__(name: str) -> object:
        """Import a public API name on first use. Hera takes a second to load, and most commands do not need it."""
        if name not in _DEFINITIONS:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        module, attribute = _DEFINITIONS[name]
        return getattr(import_module(module), attribute)

    def __dir__() -> list[str]:
        return sorted({*globals(), *__all__})
