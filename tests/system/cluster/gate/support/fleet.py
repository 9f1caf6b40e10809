"""Several small test clusters under one installation, each with its own namespace and event recorder."""

import json
import secrets
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from functools import partial
from itertools import accumulate
from pathlib import Path
from typing import Any

import yaml

from guards.shared.admission import GATE_LIVE_PREFIX
from guards.shared.naming import permit_name
from tests.support.site import without_safeguards
from tests.system.cluster.gate.support.judge import KINDS, UNGATED, judging
from tests.system.cluster.gate.support.lab import CLUSTER, CP, ENDED, WEB, Lab
from tests.system.cluster.gate.support.provision import RESTRICTED, _apply_namespace, _install, without_installation
from tests.system.cluster.support.management import SITE, Management, Object, Run, wait_for

WIPE = "pre-terminate.delete.hook.machine.cluster.x-k8s.io/wipe"


@dataclass
class Fleet:
    management: Management
    namespace: str
    """The namespace in which the Workflows run."""
    site: Path
    labs: list[Lab]

    def cli(self, lab: Lab, *arguments: str) -> str:
        return lab.cli(*arguments, "--cluster", f"{lab.namespace}/{CLUSTER}")

    def submit(self, lab: Lab) -> Run:
        name = self.cli(lab, "submit", "--scope", "workers", "--acknowledge", "-o", "name").strip().split("/")[-1]
        return Run(self.management, name, self.namespace)

    def of_all(self, *arguments: str) -> tuple[int, list[Object]]:
        """Run a CLI command with `--all`, and return its exit code and its JSON rows, one per cluster."""
        done = self.management.workflows(*arguments, "--all", "-o", "json", "--site", str(self.site))
        assert done.stdout, done.stderr
        return done.returncode, json.loads(done.stdout)["clusters"]

    def until(self, what: str, condition: Callable[[], Any], seconds: float = 600) -> None:
        """Wait for the condition, waking the controllers of each cluster with an unused permit to
        skip their back-off.
        """

        def answer() -> Any:
            for lab in self.labs:
                if lab.seen.outstanding:
                    lab.wake_controllers()
            return condition()

        wait_for(what, answer, seconds, 3)

    def exit_of(self, run: Run) -> int:
        self.until(f"the end of {run.name}", lambda: run.phase in ENDED)
        (report,) = (node for node in nodes(run, "report") if node["type"] == "Pod")
        return int(report["outputs"]["exitCode"])

    def most_rolling(self, labs: Sequence[Lab]) -> int:
        """Return the peak number of concurrent rollouts, each from its first permit to its last
        available replacement.
        """
        changes = sorted(each for lab in labs for each in ((lab.seen.grants[0].at, 1), (lab.seen.recovered_at, -1)))
        return max(accumulate(change for _, change in changes))


def slow_wipe(lab: Lab, *, on: bool) -> None:
    """Add or remove a pre-terminate hook that keeps the deletion of the cluster's workers from finishing."""
    for machine in lab.machines(WEB):
        lab.annotate("machines", machine, WIPE, "test" if on else None)


def nodes(run: Run, template: str) -> list[Object]:
    found = run.workflow().get("status", {}).get("nodes", {}).values()
    return [node for node in found if node.get("templateName") == template and node["type"] != "Skipped"]


def is_queued(run: Run) -> bool:
    return any("synchronizationStatus" in node for node in nodes(run, "queue-workers"))


def is_gated(management: Management, namespace: str) -> bool:
    """The API server loads a new policy with a delay, and a commit during that time would roll out unheld."""
    probe = "--subresource=status", "--type=merge", "--dry-run=server", "-p", json.dumps({"status": {"probe": True}})
    patch = "kubectl", "-n", namespace, "patch", "rolloutpermit", permit_name(CLUSTER), *probe
    return GATE_LIVE_PREFIX in management.run(*patch, check=False).stderr


@contextmanager
def fleet(
    management: Management,
    folder: Path,
    limit: int | None,
    labs: Sequence[tuple[int, Object]],
    absent: Sequence[Object] = (),
    settings: Object | None = None,
) -> Iterator[Fleet]:
    """Create test clusters under one installation, with `limit` as `maxConcurrentClusters`.

    `labs` gives the worker count and config keys of each cluster. `absent` lists further entries of `clusters` that are
    configured but not created. `settings` are added to the top level of the config file.
    """
    shared, namespace = yaml.safe_load(SITE.read_text()), f"fleet-{secrets.token_hex(3)}"
    common = {"infrastructure": shared["clusters"][0]["infrastructure"]}
    stacks = [ExitStack() for _ in labs]
    with ExitStack() as stack:
        threads = stack.enter_context(ThreadPoolExecutor(4))
        stack.callback(lambda: list(threads.map(ExitStack.close, stacks)))
        pending = [without_installation(management, {CP: 1, WEB: workers}) for workers, _ in labs]
        futures = [threads.submit(own.enter_context, lab) for own, lab in zip(stacks, pending, strict=True)]
        failures = [each.exception() for each in futures]  # wait for all before any cleanup
        assert not any(failures), failures
        places = [each.result() for each in futures]

        _apply_namespace(management, namespace, RESTRICTED)
        stack.callback(partial(management.kubectl, "delete", "namespace", namespace, "--wait=false"))
        clusters = [
            {"name": CLUSTER, "namespace": place, **keys} for place, (_, keys) in zip(places, labs, strict=True)
        ]
        clusters += [{"namespace": namespace, "enforce": False, **each} for each in absent]
        own = {"argo": {"namespace": namespace}, "events": {"enabled": False}, "enforce": True}
        own |= {"maxConcurrentClusters": limit, "clusters": [common | each for each in clusters]}
        site = folder / "rollout.yaml"
        site.write_text(yaml.safe_dump(without_safeguards(shared | own | (settings or {}))))
        exported = _install(management, site)
        for place, (_, keys) in zip(places, labs, strict=True):
            if keys.get("enforce", True):
                wait_for(f"the admission policy of {place}", partial(is_gated, management, place), 120, 1)

        found = Fleet(management, namespace, site, [])
        for place, (_, keys) in zip(places, labs, strict=True):
            kinds = KINDS if keys.get("enforce", True) else UNGATED
            judge = stack.enter_context(judging(management.api, place, CLUSTER, kinds))
            found.labs.append(Lab(management, place, site, exported, judge))
            stack.callback(slow_wipe, found.labs[-1], on=False)
        stack.callback(lambda: print(management.kubectl("-n", namespace, "get", "workflows,pods")))
        yield found
