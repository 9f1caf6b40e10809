"""Builders of objects that name images, and a helper that runs the `images` probe."""

from typing import Any

import yaml

from guards.core.outcomes import PreconditionOutcome, Status
from guards.kube.ports import Object
from guards.parameters import Scope
from guards.probes import images as probe
from guards.probes.context import ProbeContext
from guards.shared.preconditions import validate_waiver
from tests.support.core.builders import after, old, parameters, pool, snapshot
from tests.support.probes.workers import Stored, stored, workers

SECRET = "hunter2"


def evaluated(
    objects: list[Object], *, kept: Any = None, at: float = 0, pools: int = 1, version: str = "v1.35.1", **knobs: Any
) -> list[PreconditionOutcome]:
    poll = snapshot(old("w-1"), at=after(at))
    context = ProbeContext(Stored(objects), parameters(**knobs), poll, process_cache={} if kept is None else kept)
    found = [each for _ in range(pools) for each in probe.check_images(context, pool(Scope.WORKERS, version=version))]
    for each in found:
        validate_waiver(f"{each.rule}/{each.object_name}")
        assert SECRET not in repr(each)
    return found


def statuses(objects: list[Object], **options: Any) -> list[Status]:
    """Return the statuses for a pool without a version, from which no default image follows."""
    return [each.status for each in evaluated(objects, version="", **options)]


def metal3(url: str, checksum: str = "0" * 64, **more: str) -> list[Object]:
    return workers("Metal3MachineTemplate", {"image": {"url": url, "checksum": checksum, **more}})


def patches(*mirrors: str, image: str = "talos/installer:v1") -> Object:
    """Return Talos patches that set the installer image and its registry mirrors.

    Fallback to the origin is off, so only the mirrors are contacted.
    """
    registries = {"mirrors": {"*": {"endpoints": list(mirrors), "skipFallback": True}}}
    machine = {"install": {"image": f"registry.invalid/{image}"}, "registries": registries}
    return {"strategicPatches": [yaml.safe_dump({"machine": machine})]}


def talos(*mirrors: str, **options: str) -> list[Object]:
    return workers("DevMachineTemplate", {}, patches(*mirrors, **options))


def environment(name: str, initrd: str = "new", status: str = "True") -> Object:
    url = f"http://user:{SECRET}@boot.invalid"
    spec = {"kernel": {"url": f"{url}/kernel"}, "initrd": {"url": f"{url}/new"}}
    conditions = [{"url": f"{url}/kernel", "status": "True"}, {"url": f"{url}/{initrd}", "status": status}]
    return stored("Environment", name, spec=spec, status={"conditions": conditions})
