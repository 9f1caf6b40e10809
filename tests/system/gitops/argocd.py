"""Test helpers that manage Argo CD Applications: one per overlay folder, with automated sync, pruning and self-heal."""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from ci.cluster.gitops import NAMESPACE
from tests.system.cluster.support.management import Management, Object, wait_for


def application(repository: Path, folder: str) -> Object:
    source = {"repoURL": repository.as_uri(), "targetRevision": "HEAD", "path": f"overlay/management/{folder}"}
    return {
        "apiVersion": "argoproj.io/v1alpha1",
        "kind": "Application",
        "metadata": {"name": folder, "namespace": NAMESPACE},
        "spec": {
            "project": "default",
            "destination": {"server": "https://kubernetes.default.svc"},
            "source": source,
            "syncPolicy": {"automated": {"prune": True, "selfHeal": True}},
        },
    }


@dataclass(frozen=True)
class ArgoCd:
    management: Management

    def add(self, repository: Path, folder: str) -> None:
        self.management.apply(json.dumps(application(repository, folder)))

    def remove_all(self) -> None:
        """Delete all Applications. They have no finalizer, so their objects stay."""
        self.management.kubectl("-n", NAMESPACE, "delete", "applications", "--all")

    def statuses(self) -> dict[str, Object]:
        found = self.management.list("applications", NAMESPACE)
        return {each["metadata"]["name"]: each.get("status", {}) for each in found}

    def refresh(self) -> None:
        """Ask Argo CD to look at git, as a webhook does."""
        refresh = {"metadata": {"annotations": {"argocd.argoproj.io/refresh": "normal"}}}
        for name in self.statuses():
            self.management.patch("applications", name, refresh, NAMESPACE)

    def operation(self, name: str) -> Object:
        """Return the state of an Application's current or last sync."""
        return dict(self.statuses()[name].get("operationState", {}))

    def sync(self, revision: str) -> None:
        """Refresh, and wait until every Application has synced this revision."""
        self.refresh()

        def synced(status: Object) -> bool:
            sync, phase = status.get("sync", {}), status.get("operationState", {}).get("phase")
            return (sync.get("revision"), sync.get("status"), phase) == (revision, "Synced", "Succeeded")

        wait_for(f"Argo CD to sync {revision}", lambda: all(map(synced, self.statuses().values())), 180, 2)

    def wait_healthy(self) -> None:
        def states() -> set[tuple[str, str]]:
            return {(each["sync"]["status"], each["health"]["status"]) for each in self.statuses().values()}

        wait_for("all Applications to be Synced and Healthy", lambda: states() == {("Synced", "Healthy")}, 150, 2)

    def message(self, kind: str) -> str:
        """Return the health message of the only object of this kind."""
        (found,) = (each for status in self.statuses().values() for each in status["resources"] if each["kind"] == kind)
        return str(found.get("health", {}).get("message", ""))

    def self_heal(self, kind: str, name: str, namespace: str) -> None:
        """Change a label that git defines, and wait until Argo CD has applied the object again."""
        label = "app.kubernetes.io/part-of"
        self.management.patch(kind, name, {"metadata": {"labels": {label: "drift"}}}, namespace)
        wait_for(
            f"Argo CD to restore {kind}/{name}",
            lambda: self.management.get(kind, name, namespace)["metadata"]["labels"][label] != "drift",
        )

    def evidence(self) -> Iterator[str]:
        """Yield the Applications' sync and health status for the report of a failed test."""
        for name, status in self.statuses().items():
            yield f"{name}: {status.get('operationState', {}).get('message')} {status.get('conditions', '')}"
            for each in status.get("resources", []):
                yield f"  {each['kind']}/{each['name']} {each.get('status')} {each.get('health', '')}"
