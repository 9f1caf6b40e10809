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
    from workflows.library.errors import MaybeSubmitted, RunError, StillRunning
    from workflows.library.hook_runs import HookResult, run_hook
    from workflows.library.objects import hera_backstop, hera_workflow, hera_workflow_template, step
    from workflows.library.own_workflows import guard_settings, mutex, pod_settings, rollout
    from workflows.library.runs import Run, RunResult, connect_cluster, submit, wait
    from workflows.library.simulation.checks import evaluate_check
    from workflows.library.simulation.faults import Fault
    from workflows.library.simulation.results import HookCall, Moment, SimulatedRun
    from workflows.library.simulation.run import simulate
    from workflows.sensor import trigger
    from workflows.site import Hook, Site, SiteError, Storage
    from workflows.site.sections.checks import HealthCheck, Objects, Prometheus
    from workflows.site.sections.clusters import Cluster, Exempt, Infrastructure
    from workflows.site.sections.hooks import HookContainer, HookEnv, Hooks, TemplateRef
    from workflows.site.sections.installation import (
        Argo,
        EventBus,
        Events,
        Hosts,
        Image,
        JetStream,
        Notification,
        Remediation,
    )
    from workflows.site.sections.pods import Limits, PodTemplate, Requests, Resources, Secret, Toleration
    from workflows.site.sections.pools import BoardOverlay, ControlPlane, ImageFactory, Pool
    from workflows.site.sections.preconditions import (
        ClusterPreconditions,
        DisruptionBudgets,
        Preconditions,
        TalosctlImage,
    )
    from workflows.site.sections.storage import Volumes
    from workflows.site.sections.waits import Approval, PoolApproval
    from workflows.site.sections.workload_rules import WorkloadRule
    from workflows.template import build as workflow_template

__all__ = [
    "Approval",
    "Argo",
    "BoardOverlay",
    "Cluster",
    "ClusterPreconditions",
    "ControlPlane",
    "DisruptionBudgets",
    "DrillResult",
    "EventBus",
    "Events",
    "Exempt",
    "Fault",
    "HealthCheck",
    "Hook",
    "HookCall",
    "HookContainer",
    "HookEnv",
    "HookResult",
    "Hooks",
    "Hosts",
    "Image",
    "ImageFactory",
    "Infrastructure",
    "JetStream",
    "Limits",
    "MaybeSubmitted",
    "Moment",
    "Notification",
    "Objects",
    "PodTemplate",
    "Pool",
    "PoolApproval",
    "Preconditions",
    "Prometheus",
    "Remediation",
    "Requests",
    "Resources",
    "Run",
    "RunError",
    "RunResult",
    "Secret",
    "SimulatedRun",
    "Site",
    "SiteError",
    "StillRunning",
    "Storage",
    "TalosctlImage",
    "TemplateRef",
    "Toleration",
    "Volumes",
    "WorkloadRule",
    "connect_cluster",
    "drill",
    "evaluate_check",
    "export",
    "guard_settings",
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
    "Approval": ("workflows.site.sections.waits", "Approval"),
    "Argo": ("workflows.site.sections.installation", "Argo"),
    "BoardOverlay": ("workflows.site.sections.pools", "BoardOverlay"),
    "Cluster": ("workflows.site.sections.clusters", "Cluster"),
    "ClusterPreconditions": ("workflows.site.sections.preconditions", "ClusterPreconditions"),
    "ControlPlane": ("workflows.site.sections.pools", "ControlPlane"),
    "DisruptionBudgets": ("workflows.site.sections.preconditions", "DisruptionBudgets"),
    "DrillResult": ("workflows.library.drill", "DrillResult"),
    "EventBus": ("workflows.site.sections.installation", "EventBus"),
    "Events": ("workflows.site.sections.installation", "Events"),
    "Exempt": ("workflows.site.sections.clusters", "Exempt"),
    "Fault": ("workflows.library.simulation.faults", "Fault"),
    "HealthCheck": ("workflows.site.sections.checks", "HealthCheck"),
    "Hook": ("workflows.site", "Hook"),
    "HookCall": ("workflows.library.simulation.results", "HookCall"),
    "HookContainer": ("workflows.site.sections.hooks", "HookContainer"),
    "HookEnv": ("workflows.site.sections.hooks", "HookEnv"),
    "HookResult": ("workflows.library.hook_runs", "HookResult"),
    "Hooks": ("workflows.site.sections.hooks", "Hooks"),
    "Hosts": ("workflows.site.sections.installation", "Hosts"),
    "Image": ("workflows.site.sections.installation", "Image"),
    "ImageFactory": ("workflows.site.sections.pools", "ImageFactory"),
    "Infrastructure": ("workflows.site.sections.clusters", "Infrastructure"),
    "JetStream": ("workflows.site.sections.installation", "JetStream"),
    "Limits": ("workflows.site.sections.pods", "Limits"),
    "MaybeSubmitted": ("workflows.library.errors", "MaybeSubmitted"),
    "Moment": ("workflows.library.simulation.results", "Moment"),
    "Notification": ("workflows.site.sections.installation", "Notification"),
    "Objects": ("workflows.site.sections.checks", "Objects"),
    "PodTemplate": ("workflows.site.sections.pods", "PodTemplate"),
    "Pool": ("workflows.site.sections.pools", "Pool"),
    "PoolApproval": ("workflows.site.sections.waits", "PoolApproval"),
    "Preconditions": ("workflows.site.sections.preconditions", "Preconditions"),
    "Prometheus": ("workflows.site.sections.checks", "Prometheus"),
    "Remediation": ("workflows.site.sections.installation", "Remediation"),
    "Requests": ("workflows.site.sections.pods", "Requests"),
    "Resources": ("workflows.site.sections.pods", "Resources"),
    "Run": ("workflows.library.runs", "Run"),
    "RunError": ("workflows.library.errors", "RunError"),
    "RunResult": ("workflows.library.runs", "RunResult"),
    "Secret": ("workflows.site.sections.pods", "Secret"),
    "SimulatedRun": ("workflows.library.simulation.results", "SimulatedRun"),
    "Site": ("workflows.site", "Site"),
    "SiteError": ("workflows.site", "SiteError"),
    "StillRunning": ("workflows.library.errors", "StillRunning"),
    "Storage": ("workflows.site", "Storage"),
    "TalosctlImage": ("workflows.site.sections.preconditions", "TalosctlImage"),
    "TemplateRef": ("workflows.site.sections.hooks", "TemplateRef"),
    "Toleration": ("workflows.site.sections.pods", "Toleration"),
    "Volumes": ("workflows.site.sections.storage", "Volumes"),
    "WorkloadRule": ("workflows.site.sections.workload_rules", "WorkloadRule"),
    "connect_cluster": ("workflows.library.runs", "connect_cluster"),
    "drill": ("workflows.library.drill", "drill"),
    "evaluate_check": ("workflows.library.simulation.checks", "evaluate_check"),
    "export": ("workflows.exporter.files", "export"),
    "guard_settings": ("workflows.library.own_workflows", "guard_settings"),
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
        from guards.shared.speed import rare_garbage_collection

        module, attribute = _DEFINITIONS[name]
        with rare_garbage_collection():
            return getattr(import_module(module), attribute)

    def __dir__() -> list[str]:
        return sorted({*globals(), *__all__})
