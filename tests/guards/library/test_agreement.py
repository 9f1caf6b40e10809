"""In every scenario of the simulator, the public functions agree with what a run decides."""

from contextlib import nullcontext, suppress
from io import StringIO
from itertools import product

import pytest

import guards
from guards.exits import Exit
from guards.kube import access
from guards.kube.capi.control_planes import registry
from guards.kube.errors import KubeError
from guards.library.results import to_public_findings
from guards.library.sources import ReadOnlyCluster
from guards.output.journal import Journal
from guards.parameters import Parameters
from guards.simulator import faults
from guards.simulator.rehearsals.scenarios import SCENARIOS
from guards.steps import Environment, run_step
from tests.support.driver import run_in_order
from tests.support.rollouts import harness
from tests.support.status.world import Person

KINDS = (
    access.CLUSTER, access.MACHINE, access.MACHINE_SET, access.MACHINE_DEPLOYMENT, access.MACHINE_HEALTH_CHECK,
    access.ROLLOUT_PERMIT, access.LEASE, access.EVENT,
    access.infrastructure_kind("MetalMachine", access.INFRA_GROUP, "v1alpha3"),
)  # fmt: skip


class Scene:
    def __init__(self, name: str, *, enforce: bool = False) -> None:
        scenario = SCENARIOS[name]
        provider = scenario.parameters.get("controlPlaneProvider", "talos")
        workers = {"homelab-workers": scenario.workers}
        self.world = Person(seed=3, cluster="homelab", workers=workers, provider=provider, enforce=enforce)
        scenario.prepare(self.world)
        self.adapter = registry.adapter_for_provider(provider)
        self.values = {"clusterName": "homelab", "clusterNamespace": "default", "enforce": str(enforce).lower()}
        self.values |= scenario.parameters
        self.live = live(self.world, self.values)

    def recorded(self) -> guards.Cluster:
        objects = []
        for kind in (*KINDS, self.adapter.kind, self.adapter.bootstrap):
            with suppress(KubeError):  # in watch mode there is no RolloutPermit CRD
                objects += self.world.list(kind, "default", "", dict)
        return guards.Cluster.from_objects({"items": objects}, at=self.world.now())

    def step(self, verb: str):
        identity = {"workflowName": "run", "workflowNamespace": "argo", "workflowUid": "run"}
        self.world.put_workflow("run", "run")
        parameters = Parameters.model_validate(self.values | identity)
        return run_step(verb, Environment(self.world, self.world, Journal(StringIO())), parameters)


def live(world, values) -> guards.Cluster:
    return guards.Cluster(lambda: nullcontext((ReadOnlyCluster(world), world)), values)


MOMENTS = product((0.1, 3, 8, 14, 30, 300), ("watch", "enforce"), SCENARIOS)
DECISIONS = (
    (0.1, "watch", "healthy"),
    (0.1, "watch", "converged"),
    (0.1, "watch", "refusal"),
    (0.1, "watch", "paused"),
    (0.1, "watch", "all-in-place"),
    (8, "watch", "outage"),
    (8, "watch", "second-failure"),
    (14, "watch", "healthy"),
    (14, "watch", "slow-nodes"),
    (14, "watch", "blind"),
    (14, "watch", "quorum-hold"),
    (300, "watch", "stuck"),
    (0.1, "enforce", "healthy"),
    (0.1, "enforce", "converged"),
    (0.1, "enforce", "refusal"),
    (0.1, "enforce", "etcd-hook"),
    (8, "enforce", "brake"),
    (14, "enforce", "blind"),
)
"""A moment for each decision and finding of the preflight, in both modes."""


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("minutes", "mode", "name"),
    [*DECISIONS, *(pytest.param(*each, marks=pytest.mark.deep) for each in MOMENTS if each not in DECISIONS)],
)
def test_preflight_gives_the_decision_and_the_findings_of_a_run(name: str, mode: str, minutes: float) -> None:
    scene = Scene(name, enforce=mode == "enforce")
    scene.world.advance(60 * minutes)
    if not scene.world.reachable:
        with pytest.raises(guards.GuardError) as raised:
            guards.preflight(scene.live)
        assert raised.value.exit_code == Exit.UNREACHABLE
        return
    public, began = guards.preflight(scene.live), scene.world.now()
    assert guards.preflight(scene.recorded()) == public

    of_a_run = scene.step("preflight")
    if (of_a_run.decision, [each.rule for each in public.findings]) == ("roll", ["G4"]):
        assert (name, public.exit_code) == ("blind", Exit.REFUSED)  # the run waits in its next step
    elif scene.world.now() == began:
        assert (public.exit_code, public.decision) == (of_a_run.exit, of_a_run.decision)
        assert public.findings == to_public_findings(of_a_run)
    else:  # the run has waited, and decided on a later state
        assert public.exit_code == Exit.REFUSED
        assert public.findings[0].text.startswith("a run would be waiting")


BUDGETS = ("late-nodes", "too-late-nodes", "second-failure", "blind", "scaled", "all-in-place")


@pytest.mark.thorough
@pytest.mark.parametrize(
    "name", [*BUDGETS, *(pytest.param(name, marks=pytest.mark.deep) for name in SCENARIOS if name not in BUDGETS)]
)
def test_budget_fails_when_a_run_does_and_otherwise_only_while_the_state_is_unknown(name: str) -> None:
    scene, seen = Scene(name), []

    def look() -> None:
        if scene.world.reachable:
            seen.append(
                (scene.world.engine.elapsed_seconds, {each.rule for each in guards.within_budget(scene.live).findings})
            )
        scene.world.engine.after(20, look)

    scene.world.engine.after(20, look)
    result = run_in_order(scene.step)
    violated = {each.rule for each in result.findings} & {"G1", "G2", "G5"}
    now = {each.rule for each in guards.within_budget(scene.live).findings}
    assert violated <= now
    # A run notices a violation at its next poll, and one of G5 after 30 s.
    earlier = [rules for at, rules in seen if at < scene.world.engine.elapsed_seconds - 60 or not violated]
    assert set().union(*earlier) <= {"blind": {"G4"}}.get(name, set())


ENDINGS = ("converged", "late-nodes", "second-failure", "stuck", "refusal", "paused", "etcd-hook")


@pytest.mark.thorough
@pytest.mark.parametrize(
    "name", [*ENDINGS, *(pytest.param(name, marks=pytest.mark.deep) for name in SCENARIOS if name not in ENDINGS)]
)
def test_cluster_is_settled_after_a_run_exactly_if_that_run_succeeded(name: str) -> None:
    scene = Scene(name)
    result = run_in_order(scene.step)
    assert bool(guards.wait_until_settled(scene.live, timeout=0)) == (result.exit == Exit.DONE)


@pytest.mark.thorough
@pytest.mark.parametrize("name", [pytest.param("healthy", marks=pytest.mark.deep), "blind", "outage"])
def test_wait_ends_within_a_minute_of_a_run_that_watches_the_same_rollout(name: str) -> None:
    watched, awaited = Scene(name), Scene(name)
    assert run_in_order(watched.step).exit == Exit.DONE
    assert guards.wait_until_settled(awaited.live, timeout="12h")
    assert abs(awaited.world.engine.elapsed_seconds - watched.world.engine.elapsed_seconds) < 60


@pytest.mark.thorough
def test_rollout_that_the_gate_holds_is_not_settled_and_the_remedy_is_a_run() -> None:
    scene = Scene("healthy", enforce=True)
    result = guards.wait_until_settled(scene.live, timeout="2m")
    assert (result.exit_code, scene.world.engine.elapsed_seconds) == (Exit.TIMED_OUT, 120)
    assert [each.command.split()[:2] for each in result.findings[0].remedies] == [["capi-rollout", "submit"]]


@pytest.mark.thorough
def test_replacement_that_a_lost_run_has_left_open_is_not_settled() -> None:
    cluster = harness.Cluster("w", workers={"w": 1})
    values = {
        "clusterName": "homelab",
        "clusterNamespace": "default",
        "enforce": "true",
        "canary": '{"": {"soak": "1h"}}',
    }
    cluster.run(900, canary=values["canary"])
    assert cluster.converged
    assert guards.wait_until_settled(live(cluster, values), timeout=0).exit_code == Exit.TIMED_OUT


@pytest.mark.thorough
def test_no_function_writes_although_the_credentials_would_allow_it(monkeypatch: pytest.MonkeyPatch) -> None:
    scene = Scene("healthy", enforce=True)
    for write in ("create", "update", "update_status", "delete"):
        monkeypatch.setattr(scene.world, write, lambda *_, **__: pytest.fail("a write"))
    assert guards.preflight(scene.live).decision == "roll"
    assert guards.within_budget(scene.live)
    assert not guards.wait_until_settled(scene.live, timeout=30)
    with pytest.raises(KubeError, match="only reads"):
        ReadOnlyCluster(scene.world).update_status(access.ROLLOUT_PERMIT, "default", {})


def gated(cluster: harness.Cluster) -> guards.Cluster:
    values = {"clusterName": "homelab", "clusterNamespace": "default", "enforce": "true"}
    return guards.Cluster(lambda: nullcontext((ReadOnlyCluster(cluster), cluster)), values)


@pytest.mark.thorough
def test_successor_that_has_failed_is_not_taken_for_a_scale_up() -> None:
    cluster = harness.Cluster("cp")
    cluster.run()
    faults.not_ready(cluster, "cp-6")
    cluster.commit("w")
    cluster.advance(120)
    assert guards.within_budget(gated(cluster))
    assert not guards.within_budget(gated(cluster), max_unavailable=0)
    faults.not_ready(cluster, "cp-5")
    cluster.advance(120)
    assert not guards.within_budget(gated(cluster), scope="workers")


@pytest.mark.thorough
def test_no_machine_may_be_taken_down_while_a_killed_run_has_left_a_permit() -> None:
    cluster = harness.Cluster("cp")
    cluster.back_off()
    cluster.schedule_when(lambda: bool(cluster.unrevoked), lambda: setattr(cluster, "abandon_at", cluster.seconds))
    cluster.run()
    assert (len(cluster.unrevoked), cluster.removed) == (1, [])
    assert [each.rule for each in guards.within_budget(gated(cluster), max_unavailable=0).findings] == ["permit"]
    assert not guards.wait_until_settled(gated(cluster), scope="workers", timeout=0)
