"""The types with which a type checker finds mistakes in calls of the public API. They have no effect at run time."""

from typing import Literal, TypedDict

ScopeName = Literal["all", "control-plane", "workers"]
PhaseName = Literal["beforeRollout", "beforeMachine", "afterMachine", "afterRollout"]


class Unchecked(str):
    """A string that a type checker accepts as any scope, phase, step name or value of a run parameter.

    Wrap a `str` variable or an Argo expression in it. The value is still validated at run time.
    """

    __slots__ = ()


class RunParameters(TypedDict, total=False):
    """The type of a dictionary of [run parameters](configuration.md#parameters). Every key is optional.

    A count is an `int`, a switch is a `bool`, and a duration is a string such as `90m`.
    """

    clusterName: str
    clusterNamespace: str
    pools: str
    scope: ScopeName | Unchecked
    maxConcurrentUnavailable: int | Unchecked
    pollInterval: str
    controlPlaneTimeout: str
    workersTimeout: str
    handoverGrace: str
    budgetScope: Literal["scope", "cluster"] | Unchecked
    maxRemediations: int | Unchecked
    remediate: Literal["reboot-delete", "reboot"] | Unchecked
    rebootMode: Literal["default", "powercycle", "force"] | Unchecked
    stuckAfter: str
    requiredConditions: str
    tcpGeneration: int | str
    acknowledge: bool | Unchecked
    allowTwoControlPlanes: bool | Unchecked
    allowTalosAdmin: bool | Unchecked
    repairAfter: str
    repair: bool | Unchecked
    repairMachines: str
    replaceMachine: str
