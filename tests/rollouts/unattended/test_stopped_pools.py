"""A stop applies to the spec that each pool has at that moment. The judge also checks every permit against that."""

import json

import pytest

from guards.shared.check_specs import encode_checks
from guards.shared.naming import DELETE_MACHINE
from guards.simulator import faults
from tests.rollouts.replicated.terminal import Terminal
from tests.rollouts.unattended.installation import PASS
from tests.support.rollouts.harness import CP, LEASE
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
    site = stopped_workers(install, "all", provider=provider)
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


@pytest.mark.parametrize("how", ["command", "stop", "terminate", "delete"])
def test_a_new_spec_ends_the_stop(install, how):
    site = stopped_workers(install, None, how)
    site.push("cp", "w")
    assert settle(site).exit == 0
    assert site.converged


@pytest.mark.parametrize("is_relabelled", [False, True])
@pytest.mark.parametrize("how", ["terminate", "delete"])
def test_a_stop_that_is_noticed_late_covers_a_commit_during_the_run(install, how, is_relabelled):
    site = install(None)
    site.push("cp", "w")
    site.until_removed()
    site.push("w")
    run = site.until_removed()
    getattr(run, how)()
    site.live(PASS)
    if is_relabelled:  # moves the time in managedFields, but not the generation
        site.pool("w").spec_changed_at = site.now()
        site.touch(site.pool("w"))
    site.push("cp")
    settle(site)
    assert set(CP) <= set(site.removed)
    assert not {"w-1", "w-2"} & set(site.removed)


@pytest.mark.parametrize(("starts", "rolls"), [("continue", False), ("all", True)])
def test_a_revert_of_stopped_workers_starts_a_run_only_with_the_opt_in(install, starts, rolls):
    site = stopped_workers(install, starts)
    site.push_revert("w")
    site.live(3 * PASS)
    assert site.converged == bool(site.automatic_runs) == rolls
    assert "was stopped" not in cli(site, "explain")


def test_a_pool_with_a_new_spec_passes_a_stopped_one(install):
    site = stopped_workers(install, workers={"w": 2, "x": 1})
    site.push("cp", "x")
    assert "[stopped]" in settle(site).sentence
    assert site.removed == ["w-1", *CP, "x-1"]


def test_workers_wait_for_a_stopped_control_plane(install):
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
        assert "MachineDeployment w must wait for the control plane" in text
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
        lambda site: site.stop("--after-machine"),
    ],
)
def test_what_ends_no_stop_of_the_workers(install, event):
    site = stopped_workers(install, "all")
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


def test_a_stop_between_runs_holds_a_commit_that_never_had_a_run(install):
    site = install()
    site.push("w")
    site.stop()
    site.push("cp")
    settle(site)
    assert site.removed == CP


def test_the_backstop_continues_the_control_plane_and_not_the_stopped_workers(install):
    site = stopped_workers(install)
    site.push("cp")
    site.until_removed().lose_pod()
    site.live(4 * PASS)
    assert site.removed == ["w-1", *CP]
    assert len(site.automatic_runs) == 1


def test_a_run_that_waits_for_a_window_keeps_the_workers_stopped(install):
    site = stopped_workers(install, None)
    site.settings["windows"] = "mon 00:30 6h"
    site.push("cp")
    run = settle(site)
    assert run.suspensions
    assert site.removed == ["w-1", *CP]


def test_a_stop_of_an_earlier_release_holds_every_pool_until_a_persons_run(install):
    site = stopped_workers(install, "all")
    site.store_as_earlier_release()
    site.push("cp", "w")
    assert "[stopped]" in settle(site).sentence
    site.stop()
    site.push("cp", "w")
    site.live(3 * PASS)
    assert site.removed == ["w-1"]

    site.submit(scope="control-plane")
    settle(site)
    site.push("w")
    site.live(3 * PASS)
    assert site.removed == ["w-1", *CP]
    site.submit()
    settle(site)
    assert site.converged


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


def test_a_stop_from_before_the_record_holds_every_pool(install):
    site = stopped_workers(install, "all", "stop")
    site.forget_requests()
    lease = site.find("Lease", LEASE)
    signal = {"exit": 75, "sentence": "signal", "causes": []}
    lease.annotations["capi-rollout/outcome"] = json.dumps(
        json.loads(lease.annotations["capi-rollout/outcome"]) | signal
    )
    site.touch(lease)
    site.push("cp")
    assert "[stopped]" in settle(site).sentence
    site.submit()
    settle(site)
    assert site.converged


def test_a_failed_precondition_of_stopped_workers_does_not_hold_the_control_plane(install):
    site = install()
    site.change_pool_spec("w", version="v1.99.0")
    site.stop()
    site.push("cp")
    assert "[stopped]" in settle(site).sentence
    assert site.removed == CP


def test_stopped_workers_are_stopped_again_if_their_spec_returns(install):
    site = stopped_workers(install)
    stopped_config = site.pool("w").template.config
    site.push_revert("w")
    site.live(PASS)
    site.push_config("w", stopped_config)
    site.push("cp")
    assert "[stopped]" in settle(site).sentence
    assert site.removed == ["w-1", *CP]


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


@pytest.mark.parametrize(
    ("how", "seconds"), [("command", 20), ("command", 60), ("stop", PASS), ("terminate", PASS), ("delete", 60)]
)
def test_a_self_heal_after_a_revert_by_hand_is_stopped_again(install, how, seconds):
    site, old_config, stopped_config = stopped_control_plane(install, how)
    site.push_config("cp", old_config)
    site.live(seconds)
    site.push_config("cp", stopped_config)
    site.live(2 * PASS)
    assert "[stopped]" in site.runs[-1].sentence
    assert not {"cp-2", "cp-3"} & set(site.removed)

    site.push_config("cp", old_config)
    assert settle(site).exit == 0
    assert site.converged


def test_each_of_two_stopped_specs_is_stopped_again(install):
    site, _, first_config = stopped_control_plane(install)
    site.push("cp")
    site.until_removed()
    site.stop()
    site.live(PASS)
    removed = site.removed
    site.push_config("cp", first_config)
    assert "[stopped]" in settle(site).sentence
    assert site.removed == removed


def test_a_stopped_spec_may_return_after_a_persons_run(install):
    site, old_config, stopped_config = stopped_control_plane(install)
    site.push_config("cp", old_config)
    settle(site)
    site.submit()
    settle(site)
    site.push_config("cp", stopped_config)
    assert settle(site).exit == 0
    assert site.converged


def test_the_revert_to_a_spec_that_was_up_to_date_at_a_stop_goes_on_by_itself(install):
    site = stopped_workers(install, None, provider="kubeadm")
    site.push("cp", boots=False)
    settle(site)
    site.push_revert("cp")
    settle(site)
    assert site.removed == ["w-1", "cp-1", "cp-4"]


def test_stop_says_that_a_commit_continues_the_rollout(install):
    site = install(None)
    site.push("w")
    text = site.stop()
    assert all(words in text for words in ("will continue", "stopUntilSubmit", "capi-rollout/hold="))


def test_stop_says_that_it_has_stopped_nothing_and_its_hold_works(install):
    site = install(None)
    text = site.stop()
    assert all(words in text for words in ("Nothing was stopped", "stopUntilSubmit"))
    (hold,) = (line.strip() for line in text.splitlines() if "capi-rollout/hold=" in line)
    site.type_in(hold)
    site.push("cp", "w")
    assert "[hold]" in settle(site).sentence
    assert not site.removed


def test_a_provider_upgrade_ends_no_stop_of_the_control_plane(install):
    site = install(provider="kubeadm")
    site.serve_capi_version("v1beta1")
    site.push("cp")
    site.until_removed()
    site.stop()
    site.live(PASS)
    site.serve_capi_version("v1beta2")
    site.push_replicas("cp", 5)
    assert "[stopped]" in settle(site).sentence
    site.live(PASS)
    site.push("cp")
    settle(site)
    assert site.converged
