"""A pool's next machine from plain values, and what the rules find about it."""

from typing import Any

import yaml

from guards.judge.findings import RuleFinding
from guards.judge.rules import RULES
from guards.judge.successor import NO_LOCATION, ConfigObject, Successor
from guards.shared.located import to_node


def part(kind: str, spec: Any) -> ConfigObject:
    return ConfigObject(kind, "lab", to_node(spec, NO_LOCATION))


def talos(*patches: Any, contract: object = "v1.12", **more: Any) -> dict[str, Any]:
    return {"talosVersion": contract, "strategicPatches": [yaml.safe_dump(each) for each in patches], **more}


def installer(tag: str, name: str = "ghcr.io/siderolabs/installer") -> dict[str, Any]:
    return {"machine": {"install": {"image": f"{name}:{tag}"}}}


def successor(
    version: str = "v1.35.1",
    config: Any = None,
    template: tuple[str, Any] = ("MetalMachineTemplate", {}),
    *,
    control_plane: bool = True,
    **more: Any,
) -> Successor:
    """Return a Talos machine if there is a `config`, otherwise a kubeadm machine."""
    kind = "KubeadmConfig" if config is None else "TalosConfig"
    pool, bootstrap = part("Pool", {}), more.pop("bootstrap", part(kind, config or {}))
    return Successor(
        pool, control_plane, to_node(version, NO_LOCATION), kind, bootstrap, template[0], part(*template), **more
    )


def found(machine: Successor, rule: str) -> list[RuleFinding]:
    (chosen,) = (each for each in RULES if each.name == rule)
    return list(chosen.find(machine))


def levels(machine: Successor, rule: str) -> str:
    return " ".join(each.level for each in found(machine, rule))
