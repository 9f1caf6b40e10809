"""Tests of `simulate` and `evaluate_check`. Those of docs/testing.md and of the examples cover the common cases."""

import socket
from datetime import UTC, datetime, timedelta

import pytest
import yaml
from typer.testing import CliRunner

import guards
from tests.support.site import only
from workflows import Fault, RunError, Site, evaluate_check, export, simulate
from workflows.cli import app

pytestmark = pytest.mark.thorough
METAL = {"version": "v1alpha3", "machines": "MetalMachine", "templates": "MetalMachineTemplate"}
PODS = {"cluster": "workload", "apiVersion": "v1", "kind": "Pod", "namespace": "shop", "expression": "object.status.up"}
CHECKS = [{"name": "shop", "objects": PODS}]
ONE, TWO = ({"pools": {"web": size}, "changed": ["web"]} for size in (1, 2))


@pytest.fixture
def site(tmp_path, monkeypatch):
    monkeypatch.setattr(socket.socket, "connect", lambda *_: pytest.fail("a simulation has used the network"))

    def write(cluster=None, **keys):
        clusters = [{"name": "lab", "infrastructure": METAL} | (cluster or {})]
        config = {"image": {"name": "registry.acme.test/guards", "tag": "0.3.0"}, "clusters": clusters}
        (tmp_path / "rollout.yaml").write_text(yaml.safe_dump(config | keys))
        return tmp_path / "rollout.yaml"

    return write


def hook(name, **keys):
    return {"name": name, "templateRef": {"name": "ops", "template": name}} | keys


def fails():
    raise SystemExit(7)


def rules(run):
    return [finding.rule for finding in run.findings]


def test_hooks_run_in_the_templates_order_with_results_and_retries(site):
    pool = {"name": "web", "hooks": {"beforeMachine": [hook("note", **{"with": {"disk": "sda"}})]}}
    hooks = {"afterMachine": [hook("note")], "afterRollout": [hook("end")]}
    config = site({"workers": [pool], "hooks": hooks}, storage=[{"kind": "rook", "disks": "wiped"}])
    divisors = iter([0, 1])
    stand_ins = {"beforeMachine/note": lambda machine, disk: f"{machine} {disk} {1 // next(divisors)}", "end": fails}
    run = simulate(config, hooks=stand_ins, **ONE)
    assert [call.name for call in run.hook_calls if call.phase == "beforeMachine"] == ["note", "note", "storage-rook"]
    after = next(call for call in run.hook_calls if call.phase == "afterMachine")
    assert after.values["prepared"] == "web-1 sda 1"
    assert after.values["successor"] == "web-2"
    assert not after.executed
    assert "afterMachine hook note" in run.not_simulated
    assert "beforeMachine hook note" not in run.not_simulated
    assert run.hook_calls[-1].values["outcome"] == "succeeded"
    assert rules(run) == ["hook"]


def test_python_hook_is_executed_only_on_request(site, tmp_path):
    config = site(hooks={"beforeMachine": [{"name": "own", "python": "own.py:own", "retries": 0}]})
    with pytest.warns(UserWarning, match="export fails: .*own.py"):
        assert simulate(config, **ONE), "its file is not even needed"
    code = "from hera.workflows import script\n@script()\ndef own(machine):\n    raise SystemExit(machine)\n"
    (tmp_path / "own.py").write_text(code)
    run = simulate(config, execute=["own"], **ONE)
    assert [call.error for call in run.hook_calls] == ["web-1"]
    assert run.replaced == ()


@pytest.mark.parametrize(("hooks", "down"), [({}, 2), ({"afterMachine": [hook("a")]}, 1)])
def test_hooks_per_machine_override_a_larger_budget(site, hooks, down):
    budget = {"maxConcurrentUnavailable": 2, "scope": "workers"}
    assert simulate(site(hooks=hooks), "lab", budget, pools={"a": 1, "b": 1}).most_down == down


@pytest.mark.deep
def test_function_that_was_never_called_is_listed(site):
    with pytest.warns(UserWarning, match="hook a was never called"):
        run = simulate(site(hooks={"afterMachine": [hook("a")]}), hooks={"a": fails}, changed=[])
    assert "afterMachine hook a" in run.not_simulated


@pytest.mark.deep
def test_new_node_names_are_listed_for_hooks(site):
    assert "reuse of Node names" in simulate(site(hooks={"afterMachine": [hook("a")]}), changed=[]).not_simulated


@pytest.mark.deep
@pytest.mark.parametrize("enforce", [False, True])
def test_windows_are_left_out_only_in_watch_mode(site, enforce):
    run = simulate(site(enforce=enforce, windows=["sat 22:00 6h"]), changed=[])
    assert ("windows" in run.not_simulated) is not enforce


def listed(run, word):
    return [entry for entry in run.not_simulated if word in entry]


@pytest.mark.parametrize(
    ("victims", "is_lost"),
    [pytest.param(["lab-cp-3"], False, marks=pytest.mark.deep), (["lab-cp-2", "lab-cp-3"], True)],
)
def test_lost_quorum_is_listed_because_the_simulated_cluster_keeps_working(site, victims, is_lost):
    run = simulate(site(), faults=[Fault.power_off(name, at="1m") for name in victims], **ONE)
    assert bool(listed(run, "etcd lost its quorum")) is is_lost


@pytest.mark.deep
@pytest.mark.filterwarnings("error::UserWarning")
@pytest.mark.parametrize(
    ("config", "arguments", "reason"),
    [
        ({}, {}, None),
        ({"enforce": False}, {}, None),
        ({}, {"changed": ["web"]}, "only workers"),
        ({"backstop": "continue"}, {"changed": ["web"]}, "only workers"),
        ({"backstop": "all"}, {"changed": None, "parameters": {"scope": "workers"}}, None),
        ({"backstop": "all"}, {"changed": []}, "no machine"),
        ({"backstop": "all", "cluster": {"trigger": False}}, {}, "trigger: false"),
        ({"events": {"enabled": False}}, {}, "events are off"),
        ({"events": {"enabled": False}, "backstop": True}, {}, None),
        ({}, {"parameters": {"stuckAfter": "20m"}}, "other parameters"),
        ({}, {"changed": ["control-plane", "web"], "parameters": {"scope": "control-plane"}}, "other parameters"),
    ],
)
def test_run_that_nothing_would_start_is_listed(site, config, arguments, reason):
    run = simulate(site(**config), pools={"web": 1}, **{"changed": ["control-plane"]} | arguments)
    assert [reason in entry for entry in listed(run, "submit")] == ([True] if reason else [])


@pytest.mark.deep
@pytest.mark.parametrize("approve_after", ["5m", None])
def test_approval_is_listed_if_the_simulation_gives_it(site, approve_after):
    run = simulate(site(approval={"afterFirstMachine": True}), approve_after=approve_after, **TWO)
    assert bool(listed(run, "approve")) == run.succeeded == bool(approve_after)


@pytest.mark.deep
@pytest.mark.parametrize(
    ("config", "expected"),
    [
        ({}, ["BMC"]),
        (
            {
                "cluster": {
                    "infrastructure": METAL | {"machines": "Metal3Machine", "templates": "Metal3MachineTemplate"}
                }
            },
            [],
        ),
        ({"hosts": {"rebootFreed": True}}, ["Talos credential"]),
        ({"remediation": {"enabled": True}}, ["BMC", "Talos credential"]),
        ({"preconditions": only(workloads=True)}, ["connect", "BMC"]),
        ({"checks": CHECKS}, ["connect", "BMC"]),
    ],
)
def test_preparations_that_need_a_person_are_listed(site, config, expected):
    run = simulate(site(**{"preconditions": only()} | config), changed=[])
    assert [word for word in ("connect", "BMC", "Talos credential") if listed(run, word)] == expected


@pytest.mark.deep
def test_pool_can_be_added_to_those_of_the_config(site):
    config = site({"workers": [{"name": "db", "soak": "30m"}]})
    assert simulate(config, pools={"db": 1, "web": 1}, changed=["web"]).replaced == ("web-1",)
    with pytest.raises(RunError, match="also list db"):
        simulate(config, **ONE)


def test_misspelled_control_plane_is_no_worker_pool(site):
    with pytest.raises(RunError, match="did you mean control-plane"):
        simulate(site(), pools={"controlplane": 1})


def test_window_soak_and_approval_apply(site):
    keys = {"windows": ["sat 22:00 6h"], "soak": "10m", "approval": {"afterFirstMachine": True}}
    config = site(hooks={"beforeRollout": [hook("a")], "afterRollout": [hook("b")]}, **keys)
    run = simulate(config, start=datetime(2026, 3, 7, 12, tzinfo=UTC), approve_after="2h", **TWO)
    assert run.succeeded, run.log
    assert timedelta(hours=12, minutes=30) < run.duration < timedelta(hours=13, minutes=30)
    assert [call.values["outcome"] for call in run.hook_calls] == ["", "succeeded"]
    assert guards.wait_until_settled(run.moments[-1].cluster)
    assert guards.preflight(run.moments[-1].cluster).decision == "converged"


@pytest.mark.deep
def test_run_without_an_approval_is_held_the_same_way_each_time(site):
    config = site(approval={"afterFirstMachine": True})
    run = simulate(config, approve_after=None, **TWO)
    assert run.outcome == "held"
    assert rules(run) == ["approval"]
    assert run == simulate(config, approve_after=None, **TWO)


@pytest.mark.deep
def test_check_that_fails_for_longer_than_every_timeout_is_no_endless_hold(site):
    timeouts = {"workersTimeout": "20m", "controlPlaneTimeout": "20m"}
    faults = [Fault.failing_check("shop", lasting="1h"), Fault.never_boots("lab-cp-1")]
    with pytest.warns(UserWarning, match="never_boots lab-cp-1 never happened"):
        run = simulate(site(checks=CHECKS), "lab", timeouts, faults=faults, **ONE)
    assert run.succeeded, run.message
    assert run.duration > timedelta(hours=1)
    assert "fault never_boots lab-cp-1" in run.not_simulated


@pytest.mark.deep
def test_host_that_is_switched_off_stops_the_rollout(site):
    run = simulate(site(), faults=[Fault.power_off("web-2", after="web-1", at="2m")], **TWO)
    assert not run
    assert run.most_down == 2
    assert run.moments[-1].down == ("web-2",)
    assert not all(guards.within_budget(moment.cluster) for moment in run.moments)


WINDOW, APPROVAL = {"windows": ["sat 22:00 6h"]}, {"approval": {"beforeWorkers": True}}


@pytest.mark.deep
@pytest.mark.parametrize(("wait", "approve_after"), [(WINDOW, None), (APPROVAL, None), (APPROVAL, "72h")])
def test_dead_machine_is_replaced_only_once_the_wait_is_over(site, wait, approve_after):
    config = site(hooks={"beforeMachine": [hook("a")]}, **wait)
    run = simulate(config, approve_after=approve_after, faults=[Fault.power_off("web-1", at="30h")], **ONE)
    is_never_approved = wait is APPROVAL and approve_after is None
    assert run.replaced == (() if is_never_approved else ("web-1",)), run.log
    assert [f"{call.at:%a}" for call in run.hook_calls] == (
        [] if is_never_approved else ["Sat" if wait is WINDOW else "Thu"]
    )


@pytest.mark.deep
def test_dead_machine_that_no_run_repairs_holds_it_beyond_the_window(site):
    run = simulate(site(**WINDOW), faults=[Fault.power_off("lab-cp-1", at="10m")], **ONE)
    assert (run.outcome, run.replaced) == ("held", ()), run.log
    assert run.duration > timedelta(days=5, hours=22)


def test_two_dead_machines_end_a_waiting_run(site):
    faults = [Fault.power_off("web-1", at="10m"), Fault.power_off("web-2", at="10m")]
    run = simulate(site(**WINDOW), faults=faults, **TWO)
    assert (run.outcome, run.replaced) == ("failed", ()), run.log
    assert run.duration < timedelta(hours=1)


@pytest.mark.parametrize("enabled", [False, True])
def test_parameter_alone_enables_no_remediation(site, enabled):
    config = site(remediation={"enabled": enabled})
    parameters = {"maxRemediations": 2, "remediate": "reboot-delete"}
    run = simulate(config, "lab", parameters, faults=[Fault.never_boots("web-1")], **ONE)
    assert run.succeeded is enabled, run.log


def test_remediation_only_reboots_unless_the_file_asks_for_more(site):
    enabled, faults = {"enabled": True}, [Fault.never_boots("web-1")]
    run = simulate(site(remediation=enabled), faults=faults, **ONE)
    assert (run.outcome, run.replaced, rules(run)[0]) == ("failed", ("web-1",), "R-ladder")
    assert "remediate: reboot-delete" in run.message
    assert simulate(site(remediation=enabled, parameters={"remediate": "reboot-delete"}), faults=faults, **ONE)


@pytest.mark.deep
@pytest.mark.parametrize(
    ("keys", "arguments", "warning"),
    [
        ({"image": {"name": "registry.example.org/guards", "tag": "1"}}, {}, "export warns: .*placeholder"),
        ({"enforce": False, "cluster": {"workerOrder": ["web"]}}, {}, "export warns: workerOrder"),
        ({"argo": {"deadline": "25m"}}, {}, "a real run may not finish"),
        ({}, {"parameters": {"remediate": "reboot"}}, "no effect"),
        ({"checks": CHECKS} | WINDOW, {"faults": [Fault.power_off("web-1", at="1h")]}, "may forbid.*check shop"),
        ({}, {"changed": [], "faults": [Fault.power_off("web-1")]}, "noticed that web-1 is off"),
    ],
)
def test_result_that_may_mislead_comes_with_a_warning(site, keys, arguments, warning):
    with pytest.warns(UserWarning, match=warning) as caught:
        simulate(site(**keys), **(ONE | arguments))
    assert caught[0].filename == __file__


NEW_IMAGE = {"image": {"name": "registry.acme.test/guards", "tag": "0.3.1"}}


def read_files(folder):
    return {path: path.read_bytes() for path in folder.rglob("*") if path.is_file()}


@pytest.mark.parametrize(
    ("keys", "warning"),
    [
        (NEW_IMAGE, "export fails: .* pins .* at 0.3.0"),
        pytest.param({"secrets": ["a.sops.yaml"]}, "yours and lacks:\ngenerators", marks=pytest.mark.deep),
    ],
)
def test_conflict_with_the_overlay_causes_a_warning_and_no_write(site, tmp_path, keys, warning):
    export(site(), tmp_path)
    config = site(**keys)
    files_before = read_files(tmp_path)
    with pytest.warns(UserWarning, match=warning):
        assert simulate(config, changed=[])
    assert read_files(tmp_path) == files_before


@pytest.mark.deep
def test_outdated_overlay_without_the_optional_drill_causes_no_warning(site, tmp_path, recwarn):
    export(site(), tmp_path)
    path = tmp_path / "overlay/management/argo-workflows/kustomization.yaml"
    kustomization = yaml.safe_load(path.read_text())
    kustomization["resources"].remove("capi-rollout-drill-workflowtemplate.yaml")
    path.write_text(yaml.safe_dump(kustomization))
    simulate(site(soak="10m"), changed=[])
    assert not recwarn.list


@pytest.mark.deep
def test_variant_of_the_config_is_not_compared_with_the_overlay(site, tmp_path, recwarn):
    second_file = site(**NEW_IMAGE).rename(tmp_path / "variant.yaml")
    export(site(), tmp_path)
    simulate(second_file, changed=[])
    simulate(Site.load(site()).model_copy(update={"enforce": False}), changed=[])
    assert not recwarn.list


SHORT_DEADLINE = {"argo": {"deadline": "2h"}}
LARGE_POOL = {"workers": [{"name": "web", "replicas": 40}]}
LARGE_CONTROL_PLANE = {"controlPlane": {"name": "cp", "replicas": 5}}
ROOK = {"storage": [{"kind": "rook", "disks": "wiped"}], "argo": {"deadline": "100h"}}


@pytest.mark.deep
@pytest.mark.parametrize(
    ("cluster", "keys", "pool", "warning"),
    [
        (LARGE_POOL, SHORT_DEADLINE, "web", "about 20h .* set argo.deadline to 30h"),
        (LARGE_POOL, SHORT_DEADLINE | {"enforce": False}, "web", "about 20h .* unsupervised"),
        (LARGE_CONTROL_PLANE, SHORT_DEADLINE, "cp", "about 2h30m"),
        ({"workers": [{"name": "web", "replicas": 150}]}, ROOK, "web", "has room .* of the 150 machines"),
    ],
)
def test_limits_are_judged_by_the_configured_replicas(site, cluster, keys, pool, warning):
    size = 3 if pool == "cp" else 1
    with pytest.warns(UserWarning, match=warning):
        assert simulate(site(cluster, **keys), pools={pool: size}, changed=[pool])


@pytest.mark.deep
@pytest.mark.parametrize(("exempt", "changed"), [([], ["db"]), (["web"], ["db", "web"])])
def test_pool_that_the_run_does_not_roll_counts_against_no_limit(site, recwarn, exempt, changed):
    config = site(LARGE_POOL | {"exempt": {"machineDeployments": exempt}}, **SHORT_DEADLINE)
    assert simulate(config, pools={"web": 1, "db": 1}, changed=changed)
    assert not recwarn.list


@pytest.mark.deep
def test_only_a_fault_without_effect_is_said_to_have_never_happened(site):
    faults = [Fault.never_boots("web-1"), Fault.power_off("web-2", at="10m")]
    with pytest.warns(UserWarning, match="power_off web-2 never happened") as caught:
        run = simulate(site({"exempt": {"machineDeployments": ["web"]}}), faults=faults, **TWO)
    assert len(caught) == 1
    assert run.duration == timedelta(0), "an exempt pool rolls out after the run has ended"
    assert run.moments[-1].down == ("web-1",)
    assert "fault never_boots web-1" not in run.not_simulated


@pytest.mark.deep
def test_routine_notes_of_export_are_no_warnings(site, recwarn):
    simulate(site(preconditions={"waive": ["local-volume/shop/cache"]}), changed=[])
    assert not recwarn.list


@pytest.mark.deep
@pytest.mark.parametrize(
    ("function", "warning"),
    [
        (lambda: False, "returned False"),
        (lambda node: None, "takes node"),
        (lambda prepared: None, "empty prepared"),
    ],
)
def test_function_that_proves_less_than_it_seems_causes_a_warning(site, function, warning):
    config = site(hooks={"beforeMachine": [hook("a")], "afterMachine": [hook("a")]})
    with pytest.warns(UserWarning, match=warning):
        assert simulate(config, hooks={"afterMachine/a": function}, **ONE)


@pytest.mark.deep
def test_executed_hook_without_its_secret_causes_a_warning(site, tmp_path):
    (tmp_path / "own.py").write_text(
        "from hera.workflows import SecretEnv, script\n"
        "@script(env=[SecretEnv(name='TOKEN', secret_name='shop', secret_key='token')])\n"
        "def own():\n    pass\n"
    )
    with pytest.warns(UserWarning, match="without its Secrets"):
        assert simulate(site(hooks={"afterMachine": [{"name": "own", "python": "own.py:own"}]}), execute=["own"], **ONE)


WORKLOADS = {"workloads": True, "localVolumes": True}


@pytest.mark.deep
@pytest.mark.parametrize(("changed", "first"), [(["web"], "web-1"), (None, "lab-cp-1")])
def test_broken_daemon_set_costs_one_machine(site, changed, first):
    faults = [Fault.broken_daemon_set()]
    run = simulate(site(preconditions=WORKLOADS), faults=faults, pools={"web": 2}, changed=changed)
    assert (run.outcome, run.replaced) == ("held", (first,)), run.log
    assert "workload" in rules(run)
    assert "DaemonSet simulated/node-driver" in run.message
    assert "CrashLoopBackOff" in run.message


@pytest.mark.deep
@pytest.mark.parametrize(
    "preconditions",
    [only(), WORKLOADS | {"waive": ["workload/simulated/node-driver"]}],
)
def test_broken_daemon_set_that_nothing_compares_costs_every_machine(site, preconditions):
    run = simulate(site(preconditions=preconditions), faults=[Fault.broken_daemon_set()], **TWO)
    assert (run.outcome, run.replaced) == ("succeeded", ("web-1", "web-2"))


@pytest.mark.deep
def test_healthy_workloads_hold_nothing(site):
    config = site(preconditions=WORKLOADS, hooks={"beforeMachine": [hook("a")]}, **APPROVAL)
    run = simulate(config, pools={"web": 1})
    assert run.succeeded, run.log
    assert len(run.replaced) == 4
    assert "the workloads of Node web-1 work again" in run.log
    assert guards.wait_until_settled(run.moments[-1].cluster)


@pytest.mark.deep
def test_config_that_compares_workloads_can_be_rehearsed(site):
    config = site({"workers": [{"name": "web", "replicas": 1}]}, preconditions=WORKLOADS)
    result = CliRunner().invoke(app, ["rehearse", "--site", str(config), "--only", "web"])
    assert result.exit_code == 0, result.output


@pytest.mark.deep
def test_machines_go_on_being_wiped_after_a_run_in_watch_mode_has_failed(site):
    run = simulate(site(enforce=False), pools={"a": 2, "b": 1}, changed=["a", "b"])
    assert rules(run)[0] == "parallel-deployments"
    assert len(run.replaced) == 3


@pytest.mark.deep
@pytest.mark.parametrize("provider", ["kubeadm", "talos-community"])
def test_other_providers_roll_out_in_the_worker_order(site, provider):
    config = site({"workerOrder": ["b", "a"]}, controlPlaneProvider=provider, hooks={"afterMachine": [hook("a")]})
    run = simulate(config, pools={"a": 1, "b": 1})
    assert run.pools == (*["control-plane"] * 3, "b", "a")
    assert guards.wait_until_settled(run.moments[-1].cluster)


@pytest.mark.parametrize(
    ("arguments", "said"),
    [
        ({"cluster": "lap"}, "did you mean default/lab"),
        ({"hooks": {"smok": fails}}, "did you mean smoke"),
        ({"hooks": {"smoke": lambda machin: None}}, "argument: 'machin'"),
        ({"execute": ["smoke"]}, "only a pod"),
        ({"pools": {"wep": 1}}, "did you mean web"),
        ({"pools": {"web": -1}}, "1 to 1000"),
        ({"pools": ["web"]}, "pass parameters="),
        ({"changed": "web"}, "expected a list"),
        ({"faults": Fault.power_off("web-1")}, "expected a list"),
        ({"faults": [Fault.power_off("web1")]}, "did you mean web-1"),
        ({"faults": [Fault.failing_check("shp")]}, "did you mean shop"),
        ({"approve_after": "5"}, "approve_after"),
    ],
)
def test_mistake_is_named(site, arguments, said):
    with pytest.raises(RunError, match=said):
        simulate(
            site({"workers": [{"name": "web"}]}, checks=CHECKS, hooks={"afterMachine": [hook("smoke")]}), **arguments
        )


@pytest.mark.parametrize(
    ("keys", "passes"),
    [
        ({}, False),
        ({"name": "a"}, True),
        ({"name": "absent"}, False),
        ({"selector": "app=a"}, True),
        ({"selector": "app!=a"}, False),
        ({"selector": "app notin (b, c),app"}, True),
        ({"selector": "!app"}, False),
        ({"namespace": "other", "allowEmpty": True}, True),
    ],
)
def test_check_selects_among_the_objects(site, keys, passes):
    def pod(name, up):
        metadata = {"name": name, "namespace": "shop", "labels": {"app": name}}
        return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "status": {"up": up}}

    config = site(checks=[{"name": "shop", "objects": PODS | keys}])
    assert bool(evaluate_check(config, "shop", {"items": [pod("a", True), pod("b", False)]})) is passes


@pytest.mark.deep
def test_a_run_of_one_pool_leaves_the_other(site):
    config = site({"controlPlane": {"name": "lab-cp"}})
    run = simulate(config, parameters={"pools": "lab-cp,web"}, pools={"db": 1, "web": 1})
    assert (run.exit_code, set(run.pools)) == (0, {"control-plane", "web"})
    assert "MachineDeployment db (1 outdated)" in run.message
