"""An upgrade of capi-rollout replaces no machine and starts no rollout, although it turns on every safeguard.

The earlier release, whose defaults had none, runs in real pods. Each cluster is connected before the backstop's pass,
so that nothing but the lack of a request holds its machines.
"""

import json
import shutil
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from dataclasses import dataclass, replace
from pathlib import Path

import pytest
import yaml

from tests.system.cluster.gate.support.event_bus import event_bus, start_argo_events
from tests.system.cluster.gate.support.faults import permits_unused
from tests.system.cluster.gate.support.fleet import is_gated
from tests.system.cluster.gate.support.judge import judging
from tests.system.cluster.gate.support.lab import CLUSTER, CP, WEB, Lab
from tests.system.cluster.gate.support.provision import apply_export, without_installation
from tests.system.cluster.support.earlier_release import WITHOUT_SAFE_DEFAULTS, Release, extracted
from tests.system.cluster.support.interrupted import (
    assert_commit_stays_stopped,
    commit_and_trigger,
    run_names,
    triggered_run,
)
from tests.system.cluster.support.lacks import OPT_OUTS, provide_talosctl
from tests.system.cluster.support.management import SITE, Management, Run, wait_for
from tests.system.cluster.support.stand_in import stand_in
from tests.system.cluster.support.trigger import pass_of_the_backstop
from workflows.manifests.admission import objects

pytestmark = [pytest.mark.cluster("events"), pytest.mark.deep]

POOLS = {CP: 3, WEB: 1}


@dataclass(frozen=True)
class Earlier:
    """A cluster under the earlier release."""

    lab: Lab
    release: Release
    connection: tuple[str, ...]
    """The flags by which `connect` reaches the workload cluster."""

    def cli(self, *arguments: str) -> None:
        self.lab.management.run(*self.release.python, "-m", "workflows", *arguments, "--site", str(self.lab.site))

    def upgrade(self) -> None:
        """Upgrade as the changelog says. The file only gains the opt-outs for what the lab lacks."""
        lab = self.lab
        lab.site.write_text(lab.site.read_text() + yaml.safe_dump({"preconditions": OPT_OUTS}))
        shutil.rmtree(lab.site.parent / "overlay/management/pinned")
        exported = lab.management.workflows("export", "--site", str(lab.site))
        print(exported.stdout, exported.stderr)
        assert exported.returncode == 0
        assert " connect" in exported.stderr
        provide_talosctl(lab.site.parent)
        apply_export(lab.management, lab.site)
        lab.cli("connect", *self.connection, "--yes")
        wait_for("the gate", lambda: is_gated(lab.management, lab.namespace))


@pytest.fixture
def earlier_lab(management: Management, tmp_path: Path) -> Iterator[Callable[..., Earlier]]:
    """Provide a factory that installs the earlier release, from a file with only its required keys and the given ones.

    Without `triggered`, Argo Events has no EventBus, so its events are lost.
    """
    (tree := tmp_path / "release").mkdir()
    release = extracted(tree, WITHOUT_SAFE_DEFAULTS)
    start_argo_events(management)
    management.apply(json.dumps(objects.build_crd()))  # all tests share it, and the judge watches it
    management.kubectl("wait", "--for=condition=Established", f"crd/{objects.build_crd()['metadata']['name']}")

    def install(*, triggered: bool, **keys: object) -> Earlier:
        image = release.step_image()
        namespace = stack.enter_context(without_installation(management, POOLS))
        workload, server = stack.enter_context(stand_in(management, namespace, tmp_path / "workload"))
        shared, site = yaml.safe_load(SITE.read_text()), tmp_path / "rollout.yaml"
        cluster = {"name": CLUSTER, "namespace": namespace, "infrastructure": shared["clusters"][0]["infrastructure"]}
        config = {"image": shared["image"], "argo": {"namespace": namespace}, "clusters": [cluster]}
        site.write_text(yaml.safe_dump(config | keys))
        release.export(site)
        exported = apply_export(replace(management, image=image), site, with_crd=False)

        lab = Lab(
            management, namespace, site, exported, stack.enter_context(judging(management.api, namespace, CLUSTER))
        )
        stack.callback(lambda: print(*lab.evidence(), sep="\n"))
        if triggered:
            stack.enter_context(event_bus(management, namespace, tmp_path))
            lab.finish(triggered_run(lab))
        if keys.get("enforce"):
            wait_for("the earlier gate", lambda: is_gated(management, namespace))
        return Earlier(lab, release, ("--server", server, "--workload-kubeconfig", str(workload)))

    with ExitStack() as stack:
        yield install


def assert_nothing_goes(lab: Lab) -> None:
    """Let the backstop pass, and let any run end that it or a repeated event has started."""
    grants = len(lab.seen.grants)
    print(pass_of_the_backstop(lab.management, lab.namespace))
    for name in run_names(lab):
        Run(lab.management, name, lab.namespace).ended(120)
    lab.assert_held()
    assert (lab.seen.grants[grants:], lab.seen.departures) == ([], [])


def assert_submit_replaces(lab: Lab, pool: str, revision: int) -> None:
    lab.finish(lab.submit())
    assert lab.seen.violations(order=(pool,)) == []
    assert len(lab.seen.departures) == lab.available(pool, revision) == POOLS[pool]


def test_cluster_in_watch_mode_by_default_gains_the_gate(earlier_lab: Callable[..., Earlier]) -> None:
    earlier = earlier_lab(triggered=True)
    lab = earlier.lab
    assert "RolloutPermit" not in lab.exported

    earlier.upgrade()
    lab.commit(1, WEB)
    assert_nothing_goes(lab)
    assert_submit_replaces(lab, WEB, 1)


def test_new_backstop_does_not_start_a_commit_that_was_held_before_it(earlier_lab: Callable[..., Earlier]) -> None:
    earlier = earlier_lab(triggered=False, enforce=True)
    lab = earlier.lab
    assert "CronWorkflow" not in lab.exported
    lab.commit(1, CP)
    lab.assert_held(5)

    earlier.upgrade()
    assert_nothing_goes(lab)
    assert_nothing_goes(lab)  # the first pass has left a record
    assert_submit_replaces(lab, CP, 1)


def test_stop_that_a_commit_would_have_ended_lasts_until_submit(earlier_lab: Callable[..., Earlier]) -> None:
    earlier = earlier_lab(triggered=True, enforce=True)
    lab = earlier.lab
    with permits_unused(lab):
        run = commit_and_trigger(lab, 1, CP)
        lab.until(run, "a permit", lambda: lab.seen.outstanding)
        earlier.cli("stop")
        assert run.ended().phase == "Failed"

    earlier.upgrade()
    assert_nothing_goes(lab)
    assert_commit_stays_stopped(lab, 2, CP)
    assert_submit_replaces(lab, CP, 2)
