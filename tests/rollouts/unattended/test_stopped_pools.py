"""What a stop holds in each scope. The judge also checks every permit against the rule."""

import pytest

from guards.shared.check_specs import encode_checks
from guards.shared.naming import DELETE_MACHINE
from guards.simulator import faults
from tests.rollouts.replicated.terminal import Terminal
from tests.rollouts.unattended.installation import PASS
from tests.support.rollouts.harness import CP
from tests.support.rollouts.lab import DAY

pytestmark = pytest.mark.thorough


def stopped_workers(install, starts="continue", how="command", **options):
    """Return an installation in which a commit to the workers was stopped after w-1."""
    site = install(starts, **options)
    site.push(*options.get("workers", ["w"]))
    site.submit()
    run = site.until_removed()
    if how == "command":
        site.stop()
    else:
        getattr(run, how)()
    site.live(PASS / 2)
    return site


def release_control_plane(site):
    """End the stop of the control plane, which is up to date, by a person's run. Outdated workers stay stopped."""
    site.submit(scope="control-plane")
    assert settle(site).exit == 0
    return site


def settle(site):
    site.live(5)
    site.live(until=lambda: not site.unfinished)
    return site.runs[-1]


def cli(site, verb):
    terminal = Terminal(site)
    terminal.client, site.client = site, "person"
    text = terminal.run(f"capi-rollout {verb} --cluster homelab").text
    site.client = "step"
    return " ".join(text.split())


@pytest.mark.parametrize("how", ["command", "stop", "terminate", "delete"])
def test_scaling_ends_no_stop(install, how):
    site = stopped_workers(install, None, how)
    site.push_replicas("w", 3)
    site.push_replicas("cp", 5)
    run = settle(site)
    assert (run.exit, site.removed) == (3, ["w-1"])
    assert run.sentence.startswith("refused: the rollout of MachineDeployment w was stopped at")
    assert run.sentence.endswith("[stopped]")


@pytest.mark.parametrize("provider", ["talos", "kubeadm"])
def test_a_new_control_plane_rolls_alone_and_the_workers_are_announced(install, provider):
    site = release_control_plane(stopped_workers(install, "all", provider=provider))
    site.push("cp")
    site.until_removed()
    assert "[stopped]" in cli(site, "explain")
    started = next(message for message in reversed(site.messages) if message.event == "started")
    assert "a change to 3 machines" in started.text
    run = settle(site)
    last = site.messages[-1]
    assert (run.exit, site.removed) == (3, ["w-1", *CP])
    assert all(words in last.text for words in ("[stopped]", "MachineDeployment w", "capi-rollout submit"))

    site.live(2 * PASS)
    assert site.messages[-1] is last
    site.idle(8 * DAY)
    assert site.notices[-1].at > last.at
    assert "the rollout of MachineDeployment w was stopped" in site.notices[-1].text
    assert not site.notices[-1].urgent
    assert not site.automatic_runs
    for verb in ("status", "explain"):
        assert "rollout of MachineDeployment w was stopped" in cli(site, verb)

    site.submit()  # without --acknowledge
    assert settle(site).exit == 0
    assert site.converged


def test_no_run_takes_workers_past_a_stopped_control_plane(install):
    site = install("all")
    site.push("cp")
    site.until_removed()
    site.stop()
    site.live(PASS)
    site.push("w")
    site.live(4 * PASS)
    site.push_replicas("cp", 5)
    triggered = settle(site)
    for text in (site.notices[-1].text, triggered.sentence, cli(site, "explain"), cli(site, "status")):
        assert "MachineDeployment w was stopped" in text
    site.submit(scope="workers")
    assert settle(site).exit == 3
    assert site.removed == ["cp-1"]


def refused_submit(site):
    site.hold()
    site.submit()
    assert "[hold]" in settle(site).sentence
    site.lift_hold()


@pytest.mark.parametrize(
    "event",
    [
        refused_submit,
        lambda site: site.restore(),
        lambda site: site.submit(repair="true"),
        lambda site: site.submit(scope="control-plane"),
    ],
)
def test_what_ends_no_stop_of_the_workers(install, event):
    site = release_control_plane(stopped_workers(install, "all"))
    event(site)
    site.live(2 * PASS)
    site.push("cp")
    settle(site)
    assert site.removed == ["w-1", *CP]


def test_a_retry_takes_only_the_successor_that_it_names(install):
    site = install("all")
    site.check()
    site.settings["checks"] = encode_checks([*site.checks])
    site.push("cp")
    site.until_removed()
    site.stop()
    site.live(PASS)
    site.push("cp", is_lost=True)
    site.stop()
    faults.annotate_machine(site, "cp-4", DELETE_MACHINE, "true")
    site.submit(repairMachines="cp-4")
    assert "[stopped]" in settle(site).sentence
    site.live(2 * PASS)
    assert site.removed == ["cp-1", "cp-4"]


def test_the_backstop_continues_the_control_plane_and_not_the_stopped_workers(install):
    site = release_control_plane(stopped_workers(install))
    site.push("cp")
    site.until_removed().lose_pod()
    site.live(4 * PASS)
    assert site.removed == ["w-1", *CP]
    assert len(site.automatic_runs) == 1


def test_a_run_that_waits_for_a_window_keeps_the_workers_stopped(install):
    site = release_control_plane(stopped_workers(install, None))
    site.settings["windows"] = "mon 00:30 6h"
    site.push("cp")
    run = settle(site)
    assert run.suspensions
    assert site.removed == ["w-1", *CP]


@pytest.mark.parametrize(("scope", "pool", "successor"), [("workers", "w", "w-3"), ("control-plane", "cp", "cp-4")])
def test_the_backstop_continues_to_watch_one_scope(install, scope, pool, successor):
    site = install(enforce="false", workersTimeout="3h", controlPlaneTimeout="3h", stuckAfter="2h")
    site.plan(successor, provision=100 * 60)
    site.commit(pool)
    site.submit(scope=scope)
    site.live(90)
    site.active.lose_pod()
    site.live(PASS + 60)
    assert (site.active.creator, site.active.arguments["scope"]) == ("backstop", scope)


def test_a_failed_precondition_of_stopped_workers_does_not_hold_the_control_plane(install):
    site = install()
    site.change_pool_spec("w", version="v1.99.0")
    site.stop()
    site.live(5)
    release_control_plane(site)
    site.push("cp")
    assert "[stopped]" in settle(site).sentence
    assert site.removed == CP


def stopped_control_plane(install, how="command"):
    """Return an installation in which a commit was stopped after cp-1, with the old config and the stopped one."""
    site = install(None)
    old_config = site.pool("cp").template.config
    site.push("cp")
    run = site.until_removed()
    if how == "command":
        site.stop("--after-machine")
    else:
        getattr(run, how)()
    site.live(PASS)
    return site, old_config, site.pool("cp").template.config


def test_a_stopped_spec_may_return_after_a_persons_run(install):
    site, old_config, stopped_config = stopped_control_plane(install)
    site.push_config("cp", old_config)
    settle(site)
    site.submit()
    settle(site)
    site.push_config("cp", stopped_config)
    assert settle(site).exit == 0
    assert site.converged
