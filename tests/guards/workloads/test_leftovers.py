"""Operators, such as Rook, that create a Deployment for each Node and leave it behind when the Node goes."""

from hashlib import sha256

import pytest

from guards.shared.preconditions import validate_waiver
from guards.shared.workload_waivers import without_node
from guards.workloads.needs import read_node_requirements
from tests.support.applications import (
    MEANWHILE,
    NEW,
    OLD,
    OTHER,
    affinity,
    app,
    down,
    losses,
    pending,
    requesting,
    term,
    up,
)
from tests.support.workloads import HOSTNAME, node

OWNER = {"apiVersion": "ceph.rook.io/v1", "kind": "CephCluster", "name": "rook-ceph", "uid": "1", "controller": True}


def pinned(name, hostname, state, *, kind="Deployment", owned=True, **options):
    objects = app(kind, state, name=name, nodeSelector={HOSTNAME: hostname}, **options)
    if owned:
        objects[0]["metadata"]["ownerReferences"] = [OWNER]
    return objects


def exporter(hostname, state, **options):
    return pinned(f"exporter-{hostname}", hostname, state, **options)


BEFORE = exporter(OLD, up(OLD))
LEFTOVER = exporter(OLD, pending())
NAMESAKE = exporter(NEW, up(NEW), created=MEANWHILE)


def test_leftover_holds_nothing_once_its_namesake_is_ready():
    assert losses(BEFORE, LEFTOVER + NAMESAKE) == []


@pytest.mark.parametrize("others", [[], exporter(OTHER, down(OTHER)), pinned(f"collector-{NEW}", NEW, up(NEW))])
def test_leftover_holds_nothing_if_the_successor_needs_no_namesake(others):
    assert losses(BEFORE, LEFTOVER + others) == []


HOLDS = {
    "the namesake crashes": LEFTOVER + exporter(NEW, down(NEW)),
    "the Node still exists": [node(OLD), *LEFTOVER, *NAMESAKE],
    "no operator owns it": exporter(OLD, pending(), owned=False) + NAMESAKE,
}


@pytest.mark.parametrize("case", HOLDS)
def test_deployment_of_the_old_node_holds_otherwise(case):
    assert losses(BEFORE, HOLDS[case]) == ["shop/exporter-NODE"]


@pytest.mark.parametrize(("old", "new"), [("mon-a", "mon-d"), ("osd-0", "osd-3")])
def test_pinned_deployment_that_is_not_named_after_its_node_holds(old, new):
    after = pinned(old, OLD, pending()) + pinned(new, NEW, up(NEW), created=MEANWHILE)
    assert losses(pinned(old, OLD, up(OLD)), after) == [f"shop/{old}"]


def test_stateful_set_is_no_leftover():
    before, after = (exporter(OLD, state, kind="StatefulSet") for state in (up(OLD), pending()))
    assert losses(before, after + NAMESAKE) == ["shop/exporter-NODE"]


def test_leftover_of_a_successor_that_was_reverted_holds_nothing():
    deleted_meanwhile = pinned("osd-0", OLD, up(OLD))
    after = LEFTOVER + exporter("bad-node", pending(), created=MEANWHILE) + NAMESAKE
    assert losses(BEFORE + deleted_meanwhile, after) == []


@pytest.mark.parametrize("suffix", [str, lambda hostname: sha256(hostname.encode()).hexdigest()[:32]])
def test_name_can_have_the_hostname_label_or_its_hash(suffix):
    nodes = node(OLD, {HOSTNAME: "rack-1"}), node(NEW, {HOSTNAME: "rack-2"})
    before, leftover = (pinned(f"exporter-{suffix('rack-1')}", "rack-1", state) for state in (up(OLD), pending()))
    crashing = pinned(f"exporter-{suffix('rack-2')}", "rack-2", down(NEW))
    assert losses(before, leftover + crashing, *nodes) == ["shop/exporter-NODE"]
    assert losses(before, leftover + pinned(f"exporter-{suffix('rack-2')}", "rack-2", up(NEW)), *nodes) == []


@pytest.mark.parametrize("name", ["exporter-NODE", f"exporter-{OLD}", "exporter-*"])
def test_waiver_can_name_the_node_or_stand_for_it(name):
    assert losses(BEFORE, HOLDS["the Node still exists"], waivers=(validate_waiver(f"workload/shop/{name}"),)) == []


@pytest.mark.parametrize("name", ["exporter", "exporter-manager", f"exporter-{OLD}s", f"exporter-{OTHER}"])
def test_waiver_for_every_node_covers_no_other_workload(name):
    before, after = (app("Deployment", state, name=name) for state in (up(OLD), pending()))
    assert losses(before, after, waivers=("workload/shop/exporter-NODE",)) == [f"shop/{name}"]


def test_name_can_have_the_nodes_name_where_its_hostname_label_differs():
    nodes = node(OLD, {HOSTNAME: "rack-1"}), node(NEW, {HOSTNAME: "rack-2"})
    before, leftover = (pinned(f"exporter-{OLD}", "rack-1", state) for state in (up(OLD), pending()))
    assert losses(before, leftover + pinned(f"exporter-{NEW}", "rack-2", up(NEW)), *nodes) == []


def test_leftover_does_not_hide_a_broken_deployment_after_it():
    after = exporter("bad-node", pending(), created=MEANWHILE) + NAMESAKE
    after += pinned("osd-3", NEW, down(NEW), created=MEANWHILE)
    assert losses(pinned("osd-0", OLD, up(OLD)), after) == ["shop/osd-3"]


def test_node_whose_name_contains_that_of_another_is_replaced_whole():
    assert without_node("exporter-big-w-1", "w-1", "big-w-1") == "exporter-NODE"


@pytest.mark.parametrize(("hostnames", "expected"), [([OLD], OLD), ([OLD, OTHER], "")])
def test_only_a_single_hostname_pins_a_pod(hostnames, expected):
    spec = {"affinity": affinity([term(HOSTNAME, "In", *hostnames)])}
    assert read_node_requirements(spec).pinned_hostname == expected


def test_label_and_resource_keep_a_nodes_name_in_their_waivers():
    key = f"example.org/disk-{OLD}"
    needs = {"nodeSelector": {key: "yes"}, "containers": requesting(key)}
    before, after = (app("Deployment", up(name), **needs) for name in (OLD, OTHER))
    assert losses(before, after, node(OLD, {key: "yes"}, {key: "1"})) == [f"label/{key}", f"resource/{key}"]


def test_namesake_can_be_named_after_the_successors_node_rather_than_its_hostname():
    after = LEFTOVER + pinned(f"exporter-{NEW}", "host-9", down(NEW))
    assert losses(BEFORE, after, new=node(NEW, {HOSTNAME: "host-9"})) == ["shop/exporter-NODE"]


def test_namesake_can_be_named_after_the_successors_hostname():
    after = LEFTOVER + exporter("host-9", down(NEW))
    assert losses(BEFORE, after, new=node(NEW, {HOSTNAME: "host-9"})) == ["shop/exporter-NODE"]


def test_leftover_hides_no_other_controller_that_may_have_taken_the_workloads_place():
    after = exporter("gone", pending(), created=MEANWHILE) + app("Deployment", down(NEW), name="new", created=MEANWHILE)
    assert losses(app("Deployment", up(OLD)), after) == ["shop/new"]
