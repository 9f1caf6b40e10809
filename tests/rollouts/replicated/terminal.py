"""The operator's terminal: the real CLI in this process, and the few `kubectl` and `argo` commands that it prints."""

import json
import re
import shlex
from contextlib import chdir, nullcontext
from dataclasses import dataclass
from datetime import datetime, timedelta
from functools import cache
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import patch

from click.testing import CliRunner
from typer.main import get_command

from guards.kube.access import INFRA_GROUP, WORKFLOW, WORKFLOW_TEMPLATE_KIND
from guards.kube.errors import KubeError
from guards.parameters import USER_PARAMETER_SPECS
from guards.shared.naming import WORKFLOW_TEMPLATE
from guards.simulator import Simulation, faults
from guards.simulator.conditions import provider_id
from guards.simulator.simulation import RUN_NAMESPACE
from tests.rollouts.replicated.cluster import SlowCluster
from workflows.cli import app

KINDS = {
    "clusters.cluster.x-k8s.io": "Cluster",
    "machines.cluster.x-k8s.io": "Machine",
    "machinesets.cluster.x-k8s.io": "MachineSet",
    "machinedeployments.cluster.x-k8s.io": "MachineDeployment",
    "taloscontrolplanes.controlplane.cluster.x-k8s.io": "TalosControlPlane",
    "kubeadmcontrolplanes.controlplane.cluster.x-k8s.io": "KubeadmControlPlane",
}
program = cache(lambda: get_command(app))


@dataclass(frozen=True, slots=True)
class Output:
    exit: int
    text: str
    stdout: str = ""


class Client:
    """An administrator's API client of the simulated cluster. Its requests take no time."""

    read_limiter = SimpleNamespace(reset=lambda: None, set_rate=lambda *_: None)

    def __init__(self, cluster: SlowCluster) -> None:
        self._cluster = cluster

    def __getattr__(self, name: str):
        method = getattr(Simulation, name)

        def request(*arguments, **keywords):
            self._cluster.by_person = True
            try:
                return method(self._cluster, *arguments, **keywords)
            finally:
                self._cluster.by_person = False

        return request

    def now(self) -> datetime:
        return self._cluster.wall_clock()

    def server_ahead(self) -> timedelta:
        return timedelta(0)

    def watch(self, *_: object) -> None:
        """Watch nothing, so that the run's watches stay its own."""

    def wait(self, seconds: float):
        raise AssertionError("a command waits, but the simulation stands still while it runs")

    def get(self, kind, namespace, name):
        if (kind.name, namespace, name) != (WORKFLOW_TEMPLATE_KIND.name, RUN_NAMESPACE, WORKFLOW_TEMPLATE):
            return self.__getattr__("get")(kind, namespace, name)
        values = json.dumps({"default/homelab": self._cluster.installed()})
        step = {"inputs": {"parameters": [{"name": "siteValues", "value": values}]}}
        spec = {
            "arguments": {"parameters": [{"name": knob.name} for knob in USER_PARAMETER_SPECS]},
            "templates": [step],
        }
        metadata = {"namespace": namespace, "name": name}
        return {"apiVersion": "argoproj.io/v1alpha1", "kind": kind.name, "metadata": metadata, "spec": spec}

    def update(self, kind, namespace, body):
        """Update an object. Argo reacts to the approval or the stop of the active run."""
        if kind.name != WORKFLOW.name:
            return self.__getattr__("update")(kind, namespace, body)
        run = self._cluster.active_run
        if body["spec"].get("shutdown"):
            run.stop_soon(1)
        else:
            for key, node in body["status"]["nodes"].items():
                run.nodes[key] |= node
            run.publish()
        return body


class Terminal:
    def __init__(self, cluster: SlowCluster) -> None:
        self._cluster, self.client = cluster, Client(cluster)
        self.submitted: list[dict[str, str]] = []
        """The parameters of the runs that wait for the cluster's mutex."""

    def run(self, command: str) -> Output:
        """Run a command line as a shell would."""
        try:
            name, *words = shlex.split(command.replace("$(date +%s)", f"{self._cluster.now().timestamp():.0f}"))
        except ValueError as error:
            return Output(2, f"sh: {error}")
        if name == "capi-rollout":
            return self._submit(words) if words[0] == "submit" else self._cli(words)
        try:
            {"kubectl": self._kubectl, "argo": self._argo}[name](*_parsed(words))
        except (KubeError, LookupError, ValueError) as error:
            return Output(1, f"{name}: {error!r}")
        return Output(0, "")

    def _cli(self, words: list[str]) -> Output:
        connection = patch("workflows.terminal.options.connect_management_cluster", lambda *_: nullcontext(self.client))
        no_wait = patch("workflows.status.stop.wait_until_stop_is_past")  # the simulation stands still
        with connection, no_wait, chdir(Path(__file__).parent):  # a folder without a config file
            result = CliRunner().invoke(program(), words, catch_exceptions=False)
        return Output(result.exit_code, result.output.strip(), result.stdout)

    def _submit(self, words: list[str]) -> Output:
        """Let the CLI build the Workflow, and queue a run with exactly its arguments."""
        words = [word for word in words if word not in ("--watch", "--wait")]
        built = self._cli([*words, "--dry-run", "client", "-o", "json"])
        if built.exit:
            return built
        arguments = json.loads(built.stdout)["spec"]["arguments"]["parameters"]
        self.submitted.append({each["name"]: each["value"] for each in arguments})
        return Output(0, "")

    def _argo(self, words: list[str], flags: dict[str, str]) -> None:
        run = self._cluster.active_run
        if run is None or words != ["resume", run.name] or flags != {"-n": RUN_NAMESPACE}:
            raise LookupError("no such command or Workflow")
        if run.approval:
            run.approve()
        run.set_spec({key: value for key, value in run.spec.items() if key != "suspend"})

    def _kubectl(self, words: list[str], flags: dict[str, str]) -> None:
        cluster, (verb, kind, name, *rest) = self._cluster, words
        if flags.get("-n", "default") != cluster.namespace:
            raise LookupError("not found in this namespace")
        if (verb, rest) == ("patch", []) and re.fullmatch(r"metalmachines?(\.[\w.-]+)?", kind.lower()):
            return self._patch_infrastructure(name, flags)
        if (verb, kind, rest) == ("patch", "server.metal.sidero.dev", []):
            return self._patch_server(name, flags)
        if (record := cluster.find(KINDS[kind], name)) is None:
            raise LookupError(f"{kind} {name} not found")
        if (verb, KINDS[kind], rest) == ("delete", "Machine", []):
            return faults.delete(cluster, name)
        if verb != "annotate" or not rest:
            raise ValueError("unknown command")
        for word in rest:
            _annotate(record.annotations, word, overwrite="--overwrite" in flags)
        cluster.touch(record)
        for pool in cluster.pools():
            if pool is record or pool is getattr(record, "pool", None):
                cluster.schedule_reconcile(pool)
        return None

    def _patch_server(self, name: str, flags: dict[str, str]) -> None:
        """Withdraw a Sidero Server, which is named in its Machine's providerID."""
        [machine] = (each for each in self._cluster.machines() if provider_id(each) == f"sidero://{name}")
        if _after_patch({}, flags) != {"spec": {"accepted": False}}:
            raise ValueError("only the withdrawal of a Server is simulated")
        machine.server_address = ""

    def _patch_infrastructure(self, name: str, flags: dict[str, str]) -> None:
        body = self.client.get(self.client.discovered(INFRA_GROUP, "MetalMachine"), self._cluster.namespace, name)
        if _after_patch(body, flags)["metadata"].get("finalizers"):
            raise ValueError("only the removal of the finalizer is simulated")
        faults.remove_finalizer(self._cluster, self._cluster.find("MetalMachine", name).owner.name)


def _after_patch(body: dict, flags: dict[str, str]) -> dict:
    if flags["--type"] != "merge":
        raise ValueError("only a merge patch is simulated")
    return _merged(body, json.loads(flags["-p"]))


def _parsed(arguments: list[str]) -> tuple[list[str], dict[str, str]]:
    words, flags, rest = [], {}, iter(arguments)
    for word in rest:
        if word.startswith("-"):
            flag, equals, value = word.partition("=")
            flags[flag] = value if equals or flag == "--overwrite" else next(rest, "")
        else:
            words.append(word)
    return words, flags


def _annotate(annotations: dict[str, str], word: str, *, overwrite: bool) -> None:
    key, equals, value = word.partition("=")
    if not (equals or word.endswith("-")):
        raise ValueError(f"{word!r} is no annotation")
    if not equals:
        annotations.pop(word[:-1], None)
    elif annotations.get(key, value) != value and not overwrite:
        raise ValueError(f"{key} already has a value, and --overwrite is false")
    else:
        annotations[key] = value


def _merged(old: object, change: object) -> object:
    """Apply a JSON merge patch (RFC 7386)."""
    if not isinstance(change, dict):
        return change
    old = old if isinstance(old, dict) else {}
    merged = old | {key: _merged(old.get(key), value) for key, value in change.items()}
    return {key: value for key, value in merged.items() if value is not None}
