"""Helpers that run the exported EventSource and Sensor, unedited and with their RBAC, on the real Argo Events."""

import json
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from kubernetes import client, config

from ci.cluster.events import MONITOR
from guards.shared.naming import triggered_workflow_name
from tests.system.cluster.support.management import SITE, Management, Object, Run, wait_for
from workflows import export
from workflows.site import Site, load

NAMESPACE, NAME = "trigger", "trig"
"""The namespace and name of the watched cluster; clusters of other tests are not watched."""
GROUP, VERSION, PLURAL = "controlplane.cluster.x-k8s.io", "v1alpha3", "taloscontrolplanes"
BACKSTOP = "capi-rollout-backstop"


@dataclass(frozen=True)
class Trigger:
    """A handle to the objects that start runs automatically: the exported EventSource, Sensor and periodic resync
    CronWorkflow.
    """

    management: Management
    folder: Path

    def apply(self, file: str, overlay: str = "capi-rollout") -> None:
        self.management.apply((self.folder / "overlay/management" / overlay / file).read_text())

    def control_plane(self, name: str) -> Object:
        return self.management.get(PLURAL, name, NAMESPACE)

    def run(self, name: str) -> Run:
        """Wait for the run of the control plane's current generation, and return it."""
        metadata = self.control_plane(name)["metadata"]
        wanted = triggered_workflow_name(name, metadata["uid"], metadata["generation"])
        wait_for(f"the Workflow {wanted}", lambda: wanted in self.runs(), 90, 0.5)
        return Run(self.management, wanted)

    def runs(self, *names: str) -> list[str]:
        """Return the names of the Workflows triggered for the named control planes, whatever their UID, or for all if
        none is named.
        """
        prefixes = tuple(f"capi-{name[:30]}-" for name in names) or ("capi-",)
        here = self.management.list("workflows", "argo", f"capi-rollout/namespace={NAMESPACE}")
        found = [each["metadata"]["name"] for each in here]
        return sorted(each for each in found if each.startswith(prefixes))

    def change(self, name: str) -> Run:
        """Change the control plane's spec without making any machine outdated, and return the run that the change
        triggers.
        """
        before = self.runs()
        surge = self.control_plane(name)["spec"]["rolloutStrategy"]["rollingUpdate"]["maxSurge"]
        self.management.patch(PLURAL, name, strategy(1 - surge), NAMESPACE)
        run = self.run(name)
        assert run.name not in before
        return run

    def changes(self, name: str, bodies: list[Object], status: bool = False) -> None:
        """Send the patches to one control plane in quick succession, over a single connection."""
        with config.new_client_from_config(str(self.management.kubeconfig)) as connection:
            api = client.CustomObjectsApi(connection)
            patch = api.patch_namespaced_custom_object_status if status else api.patch_namespaced_custom_object
            for body in bodies:
                patch(GROUP, VERSION, NAMESPACE, PLURAL, name, body, _content_type="application/merge-patch+json")

    def deployment(self, kind: str) -> str:
        """Return the name of the Deployment that Argo Events created for our `eventsource` or `sensor`."""
        labels = f"{kind}-name=capi-rollout"
        return str(
            wait_for(
                f"the Deployment of the {kind}",
                lambda: [each["metadata"]["name"] for each in self.management.list("deployments", "argo", labels)],
                120,
            )[0]
        )

    def pods(self, kind: str) -> list[Object]:
        return self.management.list("pods", "argo", f"{kind}-name=capi-rollout")

    def rolled_out(self, kind: str) -> None:
        where = ("-n", "argo", "rollout", "status", f"deployment/{self.deployment(kind)}", "--timeout=120s")
        self.management.kubectl(*where)

    def scale(self, kind: str, replicas: int) -> None:
        self.management.kubectl("-n", "argo", "scale", f"deployment/{self.deployment(kind)}", f"--replicas={replicas}")
        wait_for(f"{replicas} pods of the {kind}", lambda: len(self.pods(kind)) == replicas, 90)
        self.rolled_out(kind)


def pass_of_the_backstop(management: Management, namespace: str = "argo") -> str:
    """Run the backstop's CronWorkflow once, now, and return its summary."""
    name = management.run("argo", "submit", "-n", namespace, "--from", f"cronwf/{BACKSTOP}", "-o", "name").stdout
    run = Run(management, name.strip(), namespace).ended(120)
    assert run.phase == "Succeeded", run.message
    return run.output("backstop", "summary")


def strategy(max_surge: int) -> Object:
    return {"spec": {"rolloutStrategy": {"rollingUpdate": {"maxSurge": max_surge}}}}


def bus(monitor: int = MONITOR) -> tuple[int, int]:
    """Return the total messages and the consumers of the EventBus stream, ignoring Argo Events' internal streams."""
    with urllib.request.urlopen(f"http://127.0.0.1:{monitor}/jsz?streams=true") as answer:
        accounts: list[Any] = json.load(answer).get("account_details") or []
    streams = [stream for account in accounts for stream in account.get("stream_detail") or []]
    states = [stream["state"] for stream in streams if stream["name"] == "default"]
    return sum(state["last_seq"] for state in states), sum(state["consumer_count"] for state in states)


def site() -> Site:
    """Return the test config with the backstop, and with its clusters in their own namespace."""
    document = load(SITE).model_dump(by_alias=True)
    document["clusters"] = [
        document["clusters"][0] | {"name": name, "namespace": NAMESPACE} for name in (NAME, "probe")
    ]
    document["backstop"] = True
    document["remediation"]["enabled"] = True  # as in other exports here, which share the same Roles
    return Site.model_validate(document)


@contextmanager
def alive(management: Management, folder: Path) -> Iterator[Trigger]:
    """Apply the RBAC, the Sensor and, once it has subscribed, the EventSource, in the order of Argo CD's sync waves."""
    export(site(), folder)
    trigger = Trigger(management, folder)
    management.apply(f"{{apiVersion: v1, kind: Namespace, metadata: {{name: {NAMESPACE}}}}}")
    trigger.apply("rbac.yaml")
    try:
        trigger.apply("sensor-capi-rollout.yaml")
        trigger.rolled_out("sensor")
        wait_for("the Sensor's subscription", lambda: bus()[1] >= 1, 90)
        trigger.apply("event-source-capi-rollout.yaml")
        trigger.rolled_out("eventsource")
        yield trigger
    finally:
        for kind in ("eventsource", "sensor", "cronworkflow"):
            management.kubectl("-n", "argo", "delete", kind, "-l", "app.kubernetes.io/part-of=capi-rollout")
        management.api.delete_all("workflows", "argo", label_selector=f"capi-rollout/namespace={NAMESPACE}")
        with suppress(AssertionError):  # a leftover cluster's finalizer must not mask the real failure
            management.kubectl("delete", "namespace", NAMESPACE, "--timeout=120s")
