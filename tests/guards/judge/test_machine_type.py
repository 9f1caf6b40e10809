"""A Talos machine type must fit its pool. test_agreement.py shows that every command applies the rule."""

import pytest

from guards.judge.findings import RuleLevel
from guards.judge.rules import judge
from guards.judge.successor import NO_LOCATION, ConfigObject, Successor
from guards.shared.located import to_node
from tests.support.talos.samples import operations, strategic

CONTROL_PLANE, WORKERS = True, False


def levels(is_control_plane, spec, *, certain=True, **inputs):
    usual = {"generateType": "controlplane" if is_control_plane else "worker"}
    config = ConfigObject("Kind", "name", to_node(usual | spec, NO_LOCATION), certain)
    successor = Successor(config, is_control_plane, to_node("", NO_LOCATION), "TalosConfig", config, **inputs)
    return [finding.level for rule, finding in judge(successor) if rule.name == "wrong_machine_type"]


SOURCES = {
    "generateType": lambda value: {"generateType": value},
    "strategic": lambda value: strategic(f"machine: {{type: {value}}}"),
    "add": lambda value: operations(("add", "/machine/type", value)),
    "replace": lambda value: operations(("replace", "/machine/type", value)),
    "data": lambda value: {"generateType": "none", "data": f"machine: {{type: {value}}}"},
}
WRONG = [
    *((CONTROL_PLANE, value) for value in ("init", "worker", "join")),
    *((WORKERS, value) for value in ("init", "controlplane")),
]


@pytest.mark.parametrize("source", SOURCES)
@pytest.mark.parametrize(("pool", "value"), WRONG)
def test_type_that_does_not_fit_is_an_error(pool, value, source):
    assert levels(pool, SOURCES[source](value)) == [RuleLevel.ERROR]


@pytest.mark.parametrize("source", SOURCES)
@pytest.mark.parametrize(("pool", "value"), [(CONTROL_PLANE, "controlplane"), (WORKERS, "worker"), (WORKERS, "join")])
def test_type_that_fits_passes(pool, value, source):
    assert levels(pool, SOURCES[source](value)) == []


@pytest.mark.parametrize("spec", [{"generateType": ""}, {"generateType": "none", "data": "machine: {token: a}"}])
def test_empty_type_means_worker(spec):
    assert levels(CONTROL_PLANE, spec) == [RuleLevel.ERROR]
    assert levels(WORKERS, spec) == []


@pytest.mark.parametrize(("generated", "expected"), [("init", []), ("worker", [RuleLevel.ERROR])])
def test_patch_corrects_only_a_type_that_has_the_keys_of_a_member(generated, expected):
    assert levels(CONTROL_PLANE, strategic("machine: {type: controlplane}", generateType=generated)) == expected


def test_patch_of_a_server_class_counts():
    server_class = ConfigObject("ServerClass", "any", to_node(strategic("machine: {type: init}"), NO_LOCATION))
    assert levels(CONTROL_PLANE, {}, server_class=server_class) == [RuleLevel.ERROR]


def test_template_that_a_cluster_class_may_patch_gets_a_warning():
    assert levels(CONTROL_PLANE, {"generateType": "worker"}, certain=False) == [RuleLevel.WARNING]
