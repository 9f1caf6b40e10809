"""Helpers to access the tests' management cluster through kubectl and the capi-rollout CLI, and to inspect its
Workflows.
"""

import os
import re
import shutil
import subprocess
import sys
import time
import warnings
from collections.abc import Callable
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any

from ci.cluster.settings import BIN
from tests.system.cluster.support.api import Api, Object

HOOK = "pre-terminate.delete.hook.machine.cluster.x-k8s.io/test"
"""The pre-terminate hook annotation that keeps a Machine in deletion, to simulate a slow disk wipe."""
TALOS_LAB = ("--node-ready", "0s", "--reboot", "15s", "--boot", "3s")
"""The flags that set the Node-ready, reboot and boot times in talos-lab, the fake Talos provider used in tests."""
ROOT = Path(__file__).resolve().parents[4]
SITE = Path(__file__).parents[1] / "rollout.yaml"
PHASE_LABEL = "workflows.argoproj.io/phase"
LONGEST = 900
"""The timeout for a subprocess, in seconds; anything slower is considered hung."""
BUSY = 2
"""The factor applied to wait timeouts to allow for load. Timeouts catch hangs; they do not assert speed."""


def wait_for(what: str, condition: Callable[[], Any], seconds: float = 120, every: float = 1) -> Any:
    """Poll `condition` and return its first truthy result; raise AssertionError after BUSY times `seconds`."""
    seconds *= BUSY
    until = time.monotonic() + seconds
    while not (answer := condition()):
        assert time.monotonic() < until, f"gave up after {seconds:.0f}s waiting for {what}; last answer: {answer!r}"
        time.sleep(every)  # noqa: TID251 - a real cluster has real time
    return answer


class LabFailed(AssertionError):
    """A failure of the test environment to meet a scenario's precondition, as opposed to a product failure."""

    def __init__(self, seen: str) -> None:
        super().__init__(f"the lab did not do its part: {seen}")


def wait_for_lab(what: str, condition: Callable[[], Any], seconds: float = 120, every: float = 1) -> Any:
    """Wait like `wait_for` for something that only the test environment controls; raise LabFailed on timeout."""
    try:
        return wait_for(what, condition, seconds, every)
    except LabFailed:
        raise
    except AssertionError as error:
        raise LabFailed(str(error)) from error


def played_well[T](play: Callable[[], T]) -> T:
    """Return the result of `play`, trying up to three times on LabFailed. Each retry appears as a pytest warning."""
    for _ in range(2):
        try:
            return play()
        except LabFailed as failed:
            warnings.warn(f"{failed}; played again", stacklevel=2)
    return play()


@dataclass(frozen=True)
class Management:
    """A handle to the tests' management cluster. `folder` holds the kustomize overlay exported for that cluster."""

    kubeconfig: Path
    folder: Path
    image: str
    """The reference of the container image for the Workflow's steps, built from this checkout."""
    digest: str
    """The manifest digest (`sha256:…`) of the container image for the Workflow's steps."""
    archive: Path
    """The path of the OCI archive of the container image for the Workflow's steps."""

    @property
    def environment(self) -> dict[str, str]:
        return {
            **os.environ,
            "KUBECONFIG": str(self.kubeconfig),
            "PATH": f"{BIN}:{os.environ['PATH']}",
            "PYTHONPATH": str(ROOT),
        }

    def run(
        self, *command: str, stdin: str | None = None, check: bool = True, cwd: Path = ROOT
    ) -> subprocess.CompletedProcess[str]:
        """Run a program with KUBECONFIG pointing to this cluster."""
        done = subprocess.run(
            command,
            input=stdin,
            env=self.environment,
            capture_output=True,
            text=True,
            check=False,
            cwd=cwd,
            timeout=LONGEST,
        )
        assert not check or done.returncode == 0, (
            f"{' '.join(command)}: {done.returncode}\n{done.stdout}\n{done.stderr}"
        )
        return done

    def kubectl(self, *arguments: str, stdin: str | None = None) -> str:
        return self.run("kubectl", *arguments, stdin=stdin).stdout

    @cached_property
    def api(self) -> Api:
        return Api(self.kubeconfig)

    def get(self, kind: str, name: str, namespace: str = "default") -> Object:
        return self.api.get(kind, name, namespace)

    def list(self, kind: str, namespace: str = "default", labels: str = "") -> list[Object]:
        return self.api.list(kind, namespace, labels)

    def patch(self, kind: str, name: str, change: Object, namespace: str = "default") -> None:
        self.api.patch(kind, name, change, namespace)

    def apply(self, manifest: str) -> None:
        self.api.apply(manifest)

    def built(self, overlay: Path) -> str:
        """Return the kustomize build of the overlay, as Argo CD would apply it, but with the test image."""
        pinned = overlay.with_name("pinned")
        shutil.copytree(overlay, pinned, dirs_exist_ok=True)
        name = f"ghcr.io/capi-rollout/guards={self.image}"
        self.run("sh", "-c", f"cd {pinned} && kustomize edit set image {name}")
        return self.run("kustomize", "build", str(pinned)).stdout

    # our own command lines

    def workflows(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run `python -m workflows` without checking its exit code. Without --site, it reads the defaults' config."""
        return self.run(sys.executable, "-m", "workflows", *arguments, check=False, cwd=ROOT / "tests/support/defaults")

    def guards(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Run `python -m guards` locally without checking its exit code."""
        return self.run(sys.executable, "-m", "guards", *arguments, check=False)

    def submit(self, cluster: str, *flags: str, namespace: str = "default") -> Run:
        """Start a run with `python -m workflows submit`."""
        where = ("--site", str(SITE), "--cluster", cluster, "--cluster-namespace", namespace)
        done = self.workflows("submit", *where, "-o", "name", *flags)
        assert done.returncode == 0, done.stderr
        return Run(self, done.stdout.strip().split("/")[-1])

    def run_list(self, name: str) -> str:
        """Return the row that `argo list` prints for this Workflow."""
        # Argo counts and lists separately. If another Workflow is deleted in between, it fails on a second page.
        rows = self.run("argo", "list", "-n", "argo", "--field-selector", f"metadata.name={name}").stdout.splitlines()
        return next(row for row in rows if row.startswith(f"{name} "))


@dataclass(frozen=True)
class Run:
    """A handle to one rollout Workflow in the management cluster."""

    management: Management
    name: str
    namespace: str = "argo"

    def workflow(self) -> Object:
        return self.management.get("workflow", self.name, self.namespace)

    @property
    def phase(self) -> str:
        """The phase. Tests poll it and a Workflow has 100 kB, so while it runs, the phase comes from its label.

        The label of an ended Workflow outlasts `argo retry`.
        """
        if self.management.api.labels("workflow", self.name, self.namespace).get(PHASE_LABEL) == "Running":
            return "Running"
        return str(self.workflow().get("status", {}).get("phase", ""))

    @property
    def message(self) -> str:
        return str(self.workflow().get("status", {}).get("message", ""))

    def ended(self, seconds: float = 300) -> Run:
        """Wait until the Workflow has ended."""
        wait_for(f"the end of {self.name}", self._ends_soon, seconds)
        return self

    def _ends_soon(self) -> bool:
        named = f"metadata.name={self.name}"
        with self.management.api.watch("workflows", self.namespace, 30, field_selector=named) as events:
            phases = (event["object"].get("status", {}).get("phase") for event in events)
            return any(phase in ("Succeeded", "Failed", "Error") for phase in phases)

    @property
    def exit(self) -> int:
        """The run's exit code, parsed from the exit handler's message; 0 if the Workflow succeeded."""
        if self.phase == "Succeeded":
            return 0
        match = re.search(r"exit code (\d+)", self.message)
        assert match, f"{self.name} ended as {self.phase}: {self.message}"
        return int(match[1])

    def nodes(self, step: str) -> list[Object]:
        """Return the Workflow nodes of a step (preflight, control-plane, workers, report), including retry attempts."""
        found = self.workflow().get("status", {}).get("nodes", {}).values()
        return [node for node in found if node.get("templateName") == step]

    def output(self, step: str, name: str) -> str:
        rows = [row for node in self.nodes(step) for row in node.get("outputs", {}).get("parameters", [])]
        return next((str(row["value"]) for row in rows if row["name"] == name), "")

    def pod(self, step: str) -> str:
        """Wait for a running pod of the step and return its name."""

        def running() -> str | None:
            labels = f"workflows.argoproj.io/workflow={self.name}"
            for pod in self.management.list("pods", self.namespace, labels):
                if f"-{step}-" in pod["metadata"]["name"] and pod["status"].get("phase") == "Running":
                    return str(pod["metadata"]["name"])
            if step in ("control-plane", "workers") and self.output("preflight", "decision") == "converged":
                raise LabFailed(f"the commit came after the preflight of {self.name}")
            return None

        return str(wait_for(f"a running pod of {self.name}, step {step}", running))

    def last_log(self, step: str) -> str:
        """Return the log of the step's last attempt, whose pod is kept as long as the Workflow."""
        node = [node for node in self.nodes(step) if node["type"] == "Pod"][-1]
        labels = f"workflows.argoproj.io/workflow={self.name}"
        pods = [pod["metadata"]["name"] for pod in self.management.list("pods", self.namespace, labels)]
        pod = next(name for name in pods if name.endswith(node["id"].rsplit("-", 1)[-1]))
        return self.management.api.log(pod, self.namespace, "main")


def whoami(management: Management) -> str:
    return management.kubectl("auth", "whoami", "-o", "jsonpath={.status.userInfo.username}")
