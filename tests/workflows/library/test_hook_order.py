"""The order of hooks and storage steps is the same in the template, `plan`, `simulate` and drills."""

import pytest

from examples.own_steps import with_own_steps
from guards.shared.argo.hooks import Phase, parse_hooks, select_hook_names
from tests.workflows.library.test_simulate import ONE, TWO
from tests.workflows.library.test_simulate import site as site
from workflows import Site, simulate
from workflows.manifests.hooks import templates as hooks
from workflows.manifests.hooks import trials
from workflows.plan.hooks import describe_hooks

pytestmark = pytest.mark.thorough

ROOK = [{"kind": "rook", "disks": "wiped"}]
ORDER = ["mount", "label", "storage-rook", "healthy", "smoke"]


def hook(name, **keys):
    return {"name": name, "container": {"image": "registry.acme.test/hook:1", "command": [name]}} | keys


@pytest.fixture
def config(site):
    of_pool = [hook("smoke", afterStorage=True, drill=True), hook("label", drill=True)]
    of_all = [hook("healthy", afterStorage=True), hook("mount")]
    cluster = {"workers": [{"name": "web", "hooks": {"afterMachine": of_pool}}]}
    return Site.load(site(cluster, hooks={"afterMachine": of_all}, storage=ROOK))


def test_template_and_simulation_run_the_marked_hooks_last(config):
    (template,) = [template for template in hooks.build_templates(config) if template["name"] == "after-machine"]
    assert [step["name"] for (step,) in template["steps"]] == ORDER
    assert [call.name for call in simulate(config, **ONE).hook_calls if call.phase == "afterMachine"] == ORDER


def test_run_parameter_and_plan_have_the_order_of_the_template(config):
    listed = parse_hooks(config.parameters_of("default", "lab")["hooks"])
    assert list(select_hook_names(listed, Phase.AFTER_MACHINE, ["workers/web"])) == ORDER
    assert select_hook_names(listed, Phase.AFTER_MACHINE, ["control-plane"]) == ("mount", "storage-rook", "healthy")
    (line,) = describe_hooks(listed)
    assert line.endswith("afterMachine mount, label (workers/web), storage-rook, healthy, smoke (workers/web)")


def test_plan_keeps_the_order_of_a_pool_that_shares_its_hooks():
    pools = {"x": ["a"], "y": ["b"], "z": ["b", "a"]}
    (line,) = describe_hooks({pool: {Phase.AFTER_MACHINE: tuple(names)} for pool, names in pools.items()})
    assert line == "hooks: afterMachine b (y, z), a (x, z)"


def test_drill_calls_a_marked_hook_after_the_storage_step(config):
    templates = trials.build_templates(config, hooks.build_templates(config), drill=True)
    (dag,) = [template["dag"] for template in templates if "dag" in template]
    tasks = {task["name"].removeprefix("after-machine-"): task for task in dag["tasks"]}
    assert list(tasks) == ["before-machine-storage-rook", *ORDER, "talosctl"]
    assert tasks["smoke"]["depends"].startswith("(after-machine-storage-rook.Succeeded ||")
    assert "depends" not in tasks["label"]


def recovering(config, name):
    """Simulate a rollout in which the named hook fails until the machine's storage step has run."""
    rebuilt = set()

    def recovered(machine):
        if machine not in rebuilt:
            raise SystemExit("degraded")

    def storage_step(machine):
        rebuilt.add(machine)

    return simulate(config, hooks={name: recovered, "afterMachine/storage-rook": storage_step}, **TWO)


@pytest.mark.deep
def test_hook_that_blocks_the_storage_step_is_told_the_key(site):
    run = recovering(site(hooks={"afterMachine": [hook("healthy")]}, storage=ROOK), "healthy")
    assert (run.outcome, run.replaced) == ("failed", ("web-1",))
    assert "afterStorage: true" in run.message


def test_example_lets_the_storage_step_heal_ceph(site):
    run = recovering(with_own_steps(Site.load(site(storage=ROOK))), "own-storage")
    assert (run.outcome, run.replaced) == ("succeeded", ("web-1", "web-2"))


def test_failure_after_the_storage_step_still_holds_the_next_machine(site):
    config = site(hooks={"afterMachine": [hook("smoke", afterStorage=True)]}, storage=ROOK)
    run = simulate(config, hooks={"smoke": lambda: 1 // 0}, **TWO)
    assert (run.outcome, run.replaced) == ("failed", ("web-1",))
    assert "afterStorage" not in run.message
