"""Check that a pool's rollout strategy and size allow a rollout without a spare machine.

Preflight applies these checks to the live objects, and `capi-rollout verify` to the manifests in Git.
"""

import math
import re
from collections.abc import Iterator

from guards.core.model import Pool
from guards.core.verdict import Finding
from guards.parameters import Scope
from guards.shared.messages.remedies import Remedy, Risk, safe_remedy, strategy_remedy

_MAX_SURGE_PATH = ("rollingUpdate", "maxSurge")
_MAX_UNAVAILABLE_PATH = ("rollingUpdate", "maxUnavailable")
_PERCENTAGE = re.compile(r"\d{1,3}%")
_QUOTED_NUMBER = re.compile(r"\d{1,5}")
_WORKERS_REMEDY = strategy_remedy("set maxSurge to 0 and maxUnavailable to 1")


def check_pool_strategy(pool: Pool) -> Iterator[Finding]:
    """Yield a finding for each setting of the pool's strategy that does not suit a cluster without a spare machine.

    The strategy must replace one machine at a time, and delete the old machine before it creates the new one.
    """
    if pool.scope is Scope.WORKERS and pool.replicas == 0:
        return  # it creates no machine
    if pool.strategy.type != "RollingUpdate":
        yield Finding(
            "strategy",
            f"rollout strategy is {pool.strategy.type}, must be RollingUpdate "
            f"({pool.strategy.type} replaces nothing by itself)",
            subject=pool.reference,
            field=("type",),
            remedies=(strategy_remedy("set the strategy to RollingUpdate"),),
        )
    elif pool.scope is Scope.CONTROL_PLANE:
        yield from _check_control_plane(pool)
    else:
        yield from _check_workers(pool)


def _check_control_plane(pool: Pool) -> Iterator[Finding]:
    surge = pool.strategy.max_surge
    # No value suits a single machine, which `check_pool_size` reports. A bool needs its own test because False == 0.
    if pool.replicas > 1 and (surge not in (0, "0") or isinstance(surge, bool)):
        yield Finding(
            "max-surge",
            f"maxSurge is {_describe_value(surge, default=1)}, must be 0 (there is no spare machine)",
            subject=pool.reference,
            field=_MAX_SURGE_PATH,
            remedies=(strategy_remedy("set maxSurge to 0"),),
        )


def _check_workers(pool: Pool) -> Iterator[Finding]:
    """Check that `maxSurge` resolves to 0 machines and `maxUnavailable` to 1. Yield a finding for each mismatch."""
    surge = resolve_machine_count(pool.strategy.max_surge, pool.replicas, default=1, up=True)
    unavailable = resolve_machine_count(pool.strategy.max_unavailable, pool.replicas, default=0, up=False)
    if surge == 0 and unavailable == 0:
        unavailable = 1  # as Cluster API does: with both at zero, the rollout could not progress

    if surge != 0:
        setting = _describe_value(pool.strategy.max_surge, default=1) + _describe_count(surge, pool)
        yield Finding(
            "max-surge",
            f"maxSurge is {setting}, must be 0 (there is no spare machine)",
            subject=pool.reference,
            field=_MAX_SURGE_PATH,
            remedies=(_WORKERS_REMEDY,),
        )

    if unavailable != 1:
        setting = _describe_value(pool.strategy.max_unavailable, default=0) + _describe_count(unavailable, pool)
        yield Finding(
            "max-unavailable",
            f"maxUnavailable is {setting}, must be 1",
            subject=pool.reference,
            field=_MAX_UNAVAILABLE_PATH,
            remedies=(_WORKERS_REMEDY,),
        )


def resolve_machine_count(value: int | str | None, replicas: int, default: int, *, up: bool) -> int | None:
    """Convert maxSurge or maxUnavailable to a machine count as Cluster API does, or None if it is invalid.

    `default` applies if the value is absent. A percentage of `replicas` is rounded `up`, or else down.
    """
    if value is None:
        return default
    if isinstance(value, int):
        return value
    if _PERCENTAGE.fullmatch(value):
        machines = int(value.removesuffix("%")) * replicas / 100
        return math.ceil(machines) if up else math.floor(machines)
    if _QUOTED_NUMBER.fullmatch(value):
        return int(value)
    return None


def _describe_value(value: int | str | None, default: int) -> str:
    return f"absent (means {default})" if value is None else repr(value)


def _describe_count(machines: int | None, pool: Pool) -> str:
    """Return the text that follows a setting's value in a message, such as ` = 2 of 8` after `'25%'`."""
    if machines is None:
        return ", neither a number nor a percentage"
    return f" = {machines} of {pool.replicas}"


def check_pool_size(pool: Pool, *, allow_two: bool) -> Iterator[Finding]:
    """Yield a finding if the control plane has fewer than three machines. `allow_two` accepts two."""
    problem = f"replicas is {pool.replicas}, must be 3 or more"
    if pool.replicas < 2:
        text = f"{problem}: a single machine needs a spare to be replaced"
        workers = safe_remedy("to roll out only the workers, submit with --scope workers")
        yield Finding("control-plane-size", text, subject=pool.reference, remedies=(workers,))
    elif pool.replicas == 2 and not allow_two:
        text = f"{problem}: etcd cannot tolerate a failure during the rollout"
        scale_up = safe_remedy("scale the control plane to 3")
        allow = Remedy("submit with --allow-two-control-planes if you accept that", loss=Risk.QUORUM)
        yield Finding("control-plane-size", text, subject=pool.reference, remedies=(scale_up, allow))


def parallel_rollout_finding(deployments: list[str], state: str, allowed: int) -> Finding:
    """Return the finding for MachineDeployments that would roll at once. `state` is a phrase like "are outdated"."""
    return Finding(
        "parallel-deployments",
        f"{len(deployments)} MachineDeployments {state} ({', '.join(deployments)}) and would roll in parallel, "
        f"{allowed} allowed",
        remedies=(safe_remedy("change one per commit"),),
    )
