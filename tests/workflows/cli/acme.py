"""Register a made-up control plane, run the commands against it, and print what they did as JSON.

The registry is read at import, so this runs in a process of its own: `python -m tests.workflows.cli.acme FOLDER`.
"""

import json
import os
import sys
from dataclasses import replace
from importlib.util import find_spec, module_from_spec
from pathlib import Path
from typing import Any

from guards.kube.access import CONTROL_PLANE_GROUP, Kind
from guards.kube.capi.control_planes.adapter import DeleteGate
from guards.kube.capi.control_planes.talos import TALOS

ACME = replace(
    TALOS,
    provider="acme",
    kind=Kind("AcmeControlPlane", CONTROL_PLANE_GROUP, "acmecontrolplanes", ("v1alpha3",)),
    strategy_path=("spec", "upgradePolicy"),
    infrastructure_path=("spec", "hardware"),
    image="acme-controller",
    gate=DeleteGate(hook="pre-terminate.delete.hook.machine.cluster.x-k8s.io/acme"),
    event="acme",
)
NAMES = {
    "TalosControlPlane": "AcmeControlPlane",
    "taloscontrolplanes": "acmecontrolplanes",
    "rolloutStrategy": "upgradePolicy",
    "infrastructureTemplate": "hardware",
}


def register() -> None:
    """Import the registry of control-plane providers with the fictional Acme provider added to its list.

    That list is the only place that a contributor edits to add a provider.
    """
    spec = find_spec("guards.kube.capi.control_planes.registry")
    assert spec
    assert spec.name not in sys.modules
    head = "ADAPTERS: tuple[Adapter, ...] = ("
    source = Path(str(spec.origin)).read_text()
    assert head in source
    module = sys.modules[spec.name] = module_from_spec(spec)
    module.__dict__["ACME"] = ACME
    exec(source.replace(head, f"{head}ACME, "), module.__dict__)


def renamed(text: str, *, back: bool = False) -> str:
    for pair in NAMES.items():
        text = text.replace(*(pair[::-1] if back else pair))
    return text


def serve_as_acme(server: Any, folder: Path) -> None:
    """Serve the simulated TalosControlPlane as an AcmeControlPlane, and no TalosControlPlane at all."""
    from tests.support.cli.fakeapi import kubeconfig, not_found

    answer = server.answer

    def translated(method: str, path: str, body: Any) -> tuple[int, Any]:
        if "cluster.x-k8s.io" not in path.partition("?")[0]:
            return answer(method, path, body)
        if "taloscontrolplanes" in path:
            return not_found("")
        code, found = answer(method, renamed(path, back=True), json.loads(renamed(json.dumps(body), back=True)))
        return code, json.loads(renamed(json.dumps(found)))

    server.answer = translated
    os.environ["KUBECONFIG"] = str(kubeconfig(folder / "config", server.url))


def run(*argv: str) -> dict[str, Any]:
    from typer.testing import CliRunner

    from workflows.cli import app

    result = CliRunner().invoke(app, argv, catch_exceptions=False)
    return {"exit": result.exit_code, "stdout": result.stdout, "stderr": result.stderr}


def installed(folder: Path) -> dict[str, Any]:
    from guards.simulator import faults
    from tests.support.cli.installation import Installation
    from workflows.site import load

    run("init", "--cluster", "homelab", "--machines", "v1alpha3/MetalMachine", "--provider", "acme", "--site", "a.yaml")
    server = Installation(load("a.yaml"))
    serve_as_acme(server, folder)
    pod = server.the("Deployment", "cacppt")["spec"]["template"]["spec"]
    pod["serviceAccountName"], pod["containers"][0]["image"] = "own", "example.org/acme-controller:v0.5.13"
    assert isinstance(ACME.gate, DeleteGate)
    for machine in server.simulation.records_of_kind("Machine"):
        faults.annotate_machine(server.simulation, machine.name, ACME.gate.hook)
    return {"init": run("init"), "export": run("export"), "doctor": run("doctor", "--site", "a.yaml", "-o", "json")}


def rolling(folder: Path) -> dict[str, Any]:
    from tests.support.cli.simulated import Cluster
    from tests.support.status.world import world

    server = Cluster(world("healthy", 3))
    server.works = lambda: True  # freezes the simulated time
    serve_as_acme(server, folder)
    found: dict[str, Any] = {"plan": run("plan", "-o", "json")}
    for command in ("brake", "release"):
        found[command] = run(command, "--yes") | {"paused": server.person.is_paused(server.person.control_plane)}
    return found


def in_git(folder: Path) -> dict[str, Any]:
    from tests.support.verify.trees import CLUSTER, committed, written

    del os.environ["KUBECONFIG"]
    committed(written(folder, {"all.yaml": renamed(CLUSTER)}))
    head, name, rest = renamed(CLUSTER).partition("name: homelab-cp\n")
    rest = rest.replace("maxSurge: 0", "maxSurge: 1", 1).replace("version: v1.36.1", "version: v1.36.2", 1)
    written(folder, {"all.yaml": head + name + rest})
    os.chdir(folder)
    return {"verify": run("verify", ".", "-o", "json"), "plan --git": run("plan", "--git", "HEAD", "-o", "json")}


if __name__ == "__main__":
    register()
    sys.path.insert(0, os.getcwd())
    here = Path(sys.argv[1])
    os.chdir(here)
    print(json.dumps(installed(here) | rolling(here) | in_git(here / "git")))
