"""From rollout.yaml to the first permit: the promises of "Account for every volume" in docs/storage.md."""

import pytest
import yaml

from guards.checks.session import WorkloadCluster
from guards.kube.access import LEASE
from guards.shared.naming import lease_name
from tests.support.connect.sites import site
from tests.support.connect.volumes import NFS, printed_lines
from tests.support.plan.live import Live
from tests.support.rollouts.harness import CP
from tests.support.site import only
from tests.support.storage.cloudnativepg import World, on, serve
from workflows import Site

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]

RULE, DRIVER = "unguarded-volume", "driver.longhorn.io"
ALL, LOCAL = {"allVolumes": True}, {"localVolumes": True}
LONGHORN = {"csi": {"driver": DRIVER, "volumeAttributes": {"numberOfReplicas": "3"}}}
UNKNOWN = {"csi": {"driver": "csi.example.org"}}
CHECKS = [{"name": "copies", "prometheus": {"url": "https://prometheus.invalid", "query": "up == bool 1"}}]


@pytest.fixture
def world(monkeypatch):
    return serve(World([*CP, "w-1", "w-2"]), monkeypatch)


@pytest.fixture
def lab():
    return Live("w", workers={"w": 1})


def settings(preconditions=ALL, **keys):
    values = site(preconditions=only(**preconditions), **keys).parameters_of("default", "homelab")
    return {name: values.get(name) for name in ("preconditions", "allVolumes", "volumes", "waive")}


def attempt(lab, preconditions=ALL, seconds=60, **keys):
    start = lab.rerun if lab.runs else lab.run
    return start(seconds, until=lambda: lab.grants, **settings(preconditions, **keys))


def assert_held(run, rule=RULE):
    assert run.cluster.grants == []
    assert run.exit is None
    assert run.logged(rule)


def test_unknown_driver_holds_until_the_printed_line_is_added(world, lab):
    world.claim("data", UNKNOWN)
    assert_held(attempt(lab))
    (page,) = lab.urgent
    line, key = printed_lines(page.text)[0]
    attempt(lab, **{key: yaml.safe_load(line)})
    assert lab.grants


@pytest.mark.poll_lag(0)
def test_shortest_config_keeps_the_machine_that_has_the_only_copy_of_a_volume(world, lab):
    """The simulated cluster serves only what the probe of volumes reads, so the run has no other probe."""
    values = Site.model_validate({"image": {"tag": "1"}, "clusters": [{"name": "homelab"}]}).parameters_of(
        "default", "homelab"
    )
    probes = ",".join(entry for entry in values["preconditions"].split(",") if entry == "localVolumes")
    world.claim("data", {"local": {}} | on("w-1"))
    run = lab.run(600, enforce=values["enforce"], preconditions=probes, allVolumes=values["allVolumes"])
    assert_held(run)
    assert lab.removed == []


def test_config_without_all_volumes_only_warns_of_an_unknown_driver(world, lab):
    world.claim("data", UNKNOWN)
    assert attempt(lab, LOCAL).logged(RULE)
    assert lab.grants


@pytest.mark.poll_lag(0)
def test_check_without_a_line_excuses_only_a_config_without_all_volumes(world, lab):
    world.claim("data", LONGHORN)
    assert_held(attempt(lab, LOCAL))
    lab.check()
    assert_held(attempt(lab))
    assert attempt(lab, LOCAL).logged(RULE)
    assert lab.grants


@pytest.mark.poll_lag(0)
def test_check_of_another_pool_excuses_nothing(world, lab):
    world.claim("data", LONGHORN)
    lab.check(pool="control-plane")
    assert_held(attempt(lab, LOCAL))
    lab.check(pool="workers/w")
    attempt(lab, LOCAL)
    assert lab.grants


def test_line_for_one_class_leaves_the_other_classes_held(world, lab):
    lines = []
    for name in ("scratch", "orders"):
        world.claim(name, LONGHORN | {"storageClassName": name})
        lines.append({"storageClass": name, "data": "disposable"})
    assert_held(attempt(lab, volumes=lines[:1]))
    attempt(lab, volumes=lines)
    assert lab.grants


@pytest.mark.poll_lag(0)
def test_line_for_a_class_precedes_that_of_its_driver(world, lab):
    world.claim("data", LONGHORN | {"storageClassName": "orders"})
    lines = [{"driver": DRIVER, "data": "disposable"}, {"storageClass": "orders", "check": "copies"}]
    assert_held(attempt(lab, volumes=lines, checks=CHECKS))  # this run lacks the check
    lab.check(name="copies")
    attempt(lab, volumes=lines, checks=CHECKS)
    assert lab.grants


@pytest.mark.parametrize("server", ["w-1", "files.shop.svc"])
def test_line_for_nfs_excludes_a_server_in_the_cluster(world, lab, server):
    lines = [{"driver": "nfs", "data": "external"}]
    world.claim("data", {"csi": {"driver": "nfs.csi.k8s.io", "volumeAttributes": {"server": server}}})
    assert_held(attempt(lab, volumes=lines))
    world.claim("data", NFS)
    attempt(lab, volumes=lines)
    assert lab.grants


def test_pinned_replica_holds_its_machine_unless_it_is_disposable(world, lab):
    world.claim("data", LONGHORN | on("w-1"))
    assert_held(attempt(lab, volumes=[{"driver": DRIVER, "data": "external"}]), "local-volume")
    assert_held(attempt(lab, ALL | {"waive": [f"{RULE}/{DRIVER}/node-local"]}), "local-volume")
    attempt(lab, volumes=[{"driver": DRIVER, "data": "disposable"}])
    assert lab.grants


def test_waiver_covers_only_its_driver(world, lab):
    world.claim("a", NFS)
    world.claim("b", LONGHORN)
    assert_held(attempt(lab, ALL | {"waive": [f"{RULE}/nfs"]}))
    attempt(lab, ALL | {"waive": [f"{RULE}/nfs", f"{RULE}/{DRIVER}"]})
    assert lab.grants


def test_local_volume_of_a_later_pool_holds_the_first_machine_only_with_all_volumes(world, lab):
    lab.commit("cp")
    world.claim("data", {"local": {}} | on("w-1"))
    assert_held(attempt(lab))
    attempt(lab, LOCAL)
    assert lab.grants


def test_broken_machine_is_held_unless_the_driver_is_external(world, lab):
    lab.break_node("w-1")
    world.claim("data", UNKNOWN)
    assert_held(attempt(lab, seconds=200))  # long enough to confirm that it is down
    world.claim("data", {"csi": {"driver": "ebs.csi.aws.com"}})
    attempt(lab, seconds=200)
    assert lab.grants


def test_volume_that_appears_after_the_first_machine_holds_the_second(world):
    lab = Live("w", workers={"w": 2})
    lab.on_removal("w-1", world.claim, "late", UNKNOWN)
    assert lab.run(120, **settings()).logged(RULE)
    assert lab.removed == ["w-1"]


def test_unreadable_volumes_hold(lab, monkeypatch):
    waived = ALL | {"waive": ["local-volume"]}
    assert_held(attempt(lab, waived))
    serve(World([*CP, "w-1"]), monkeypatch)
    attempt(lab, waived)
    assert lab.grants


@pytest.mark.parametrize("preconditions", [ALL, LOCAL], ids=str)
def test_failed_read_does_not_release_a_held_run(world, lab, monkeypatch, preconditions):
    def time_out(*_):
        raise TimeoutError("timed out")

    world.claim("data", LONGHORN)
    lab.after(60, monkeypatch.setattr, WorkloadCluster, "session", time_out)
    run = lab.run(200, **settings(preconditions | {"waive": ["local-volume"]}))
    assert run.logged(RULE)
    assert lab.removed == []


def test_further_claim_does_not_page_again(world, lab):
    world.claim("a", LONGHORN)
    lab.after(60, world.claim, "b", LONGHORN)
    assert_held(attempt(lab, seconds=250))
    assert len(lab.urgent) == 1


def test_ceph_that_appears_during_a_rollout_holds_this_run_and_the_next(world):
    lab = Live("w", workers={"w": 2})
    lab.on_removal("w-1", world.add, "cephclusters", "s3", "rook-ceph")
    assert lab.run(120, **settings()).logged(RULE)
    assert lab.rerun(120, **settings()).logged(RULE)
    assert lab.removed == ["w-1"]
    lab.rerun(**settings(ALL | {"waive": [f"{RULE}/system/rook/rook-ceph"]})).succeeded()


def test_names_of_many_claims_fit_into_the_lease(world):
    pools = {f"p{number}": 1 for number in range(20)}
    lab = Live(*pools, workers=pools)
    for number in range(250):
        world.claim(f"{'x' * 100}-{number}", {"csi": {"driver": f"csi{number % 10}.example.org"}})
    assert_held(attempt(lab, seconds=20))
    lease = lab.get(LEASE, "default", lease_name("homelab"))
    assert len(str(lease["metadata"]["annotations"])) < 128 * 1024
