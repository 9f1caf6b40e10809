"""The safety rules of a Cluster API rollout: a public API that only reads (docs/python.md), and the workflow's steps.

    import guards

    cluster = guards.Cluster.connect("homelab")
    guards.wait_until_settled(cluster, timeout="45m").raise_if_failed()

The names in `__all__` are stable. Behind them and behind each step is the same code:

    parameters ◀─ flags               steps ─▶ runner: poll, decide, log, wait
                                                 │         ▲
    kube/   API objects ─▶ Snapshot ─┐           │         │
                                     ├▶ Poll ─▶ core/rollout     ─▶ Verdict ─▶ output ─▶ log, exit code
            Lease ◀──────▶ RunState ─┘   ├────▶ core/gate        ─▶ permits
                                         └────▶ core/remediation ─▶ RemediationOrder ─▶ one reboot or delete
    talos/  machines ─────▶ TalosAnswers ────────▲

A pod goes from `__main__` through `start`, which builds its `services`, to `guards.steps.run_step`. To add a run
parameter, open `parameters`. `simulator` implements the interfaces of `kube` and `talos` in memory.
"""

from importlib import import_module
from typing import TYPE_CHECKING

__version__ = "0.3.0"
"""The version shared by the CLI, the image and the exported manifests."""

__all__ = [
    "Cluster",
    "Finding",
    "GuardError",
    "Machine",
    "Remedy",
    "Result",
    "RunParameters",
    "Unchecked",
    "preflight",
    "wait_until_settled",
    "within_budget",
]
_NAMES_BY_MODULE = {
    "guards.library.arguments": ("RunParameters", "Unchecked"),
    "guards.library.cluster": ("Cluster", "Machine"),
    "guards.library.functions": ("preflight", "wait_until_settled", "within_budget"),
    "guards.library.results": ("Finding", "GuardError", "Remedy", "Result"),
}

if TYPE_CHECKING:
    from guards.library.arguments import RunParameters, Unchecked
    from guards.library.cluster import Cluster, Machine
    from guards.library.functions import preflight, wait_until_settled, within_budget
    from guards.library.results import Finding, GuardError, Remedy, Result
else:  # hidden from type checkers, which would otherwise accept any misspelt name

    def __getattr__(name: str) -> object:
        """Import a public name on first use, so that a step installs its signal handlers before any slow import."""
        for module, names in _NAMES_BY_MODULE.items():
            if name in names:
                return getattr(import_module(module), name)
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")

    def __dir__() -> list[str]:
        return sorted({*globals(), *__all__})
