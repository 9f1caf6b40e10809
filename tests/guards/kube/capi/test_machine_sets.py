"""Selecting the current MachineSet, checked against an independent model of Cluster API's choice."""

from datetime import UTC, datetime, timedelta
from functools import cmp_to_key
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from guards.kube.capi.machine_sets import find_outdated_reasons, find_unfinished_reasons
from guards.kube.capi.rows import ParsedPool, parse_deployment, parse_machine_set
from tests.support.kube.wire import deployment, machine_set, template
from tests.support.messages import says

BOTH = pytest.mark.parametrize("version", ["v1beta2", "v1beta1"])
START = datetime(2026, 1, 1, 10, 0, tzinfo=UTC)
NOW = START + timedelta(hours=6)


def stamp(hours: float) -> str:
    return f"{START + timedelta(hours=hours):%Y-%m-%dT%H:%M:%SZ}"


def one(name: str, version: str = "v1beta2", made: float = 0, kubernetes: str = "v1.35.0", **spec: Any) -> ParsedPool:
    """Return a MachineSet row created `made` hours after `START`."""
    wire = machine_set(version, name, template=template(kubernetes, api=version), **spec)
    wire["metadata"]["creationTimestamp"] = stamp(made)
    wire["status"]["replicas"] = wire["spec"]["replicas"]
    return parse_machine_set(wire, version)


def wanted(version: str = "v1beta2", after: float | None = None) -> ParsedPool:
    wire = deployment(version)
    if after is not None:
        if version == "v1beta2":
            wire["spec"]["rollout"]["after"] = stamp(after)
        else:
            wire["spec"]["rolloutAfter"] = stamp(after)
    return parse_deployment(wire, version)


def current(md: ParsedPool, *sets: ParsedPool, now: datetime = NOW) -> list[str]:
    why = find_outdated_reasons(md, sets, now)
    assert why.keys() == {each.uid for each in sets}
    return [each.name for each in sets if not why[each.uid]]


@BOTH
def test_tie_between_matching_machine_sets_is_broken_by_most_replicas_then_oldest_then_name(version: str) -> None:
    md = wanted(version)
    assert current(md, one("a", version, replicas=1), one("b", version, replicas=2)) == ["b"]
    assert current(md, one("a", version, made=2), one("b", version, made=1)) == ["b"]
    assert current(md, one("b", version), one("a", version)) == ["a"]


@BOTH
def test_machine_set_counts_as_outdated_if_it_duplicates_the_template_of_the_current_one(version: str) -> None:
    twin, taken = one("a", version, replicas=1), one("b", version, replicas=2)
    md = wanted(version)
    why = find_outdated_reasons(md, (twin, taken), NOW)
    assert says(why[twin.uid], "MachineSet a", "same template as b")
    (left,) = find_unfinished_reasons(md, (twin, taken), why)
    assert says(left, *why[twin.uid], "1 replicas")


@pytest.mark.parametrize(
    ("after", "expected"), [(None, ["old"]), (1, ["young"]), (2, ["young"]), (2.5, []), (6, []), (6.001, ["old"])]
)
@BOTH
def test_rollout_after_outdates_older_machine_sets_once_reached(
    version: str, after: float | None, expected: list[str]
) -> None:
    """A MachineSet created exactly at `rollout.after` is still current."""
    old, young = one("old", version, replicas=3), one("young", version, made=2, replicas=1)
    assert current(wanted(version, after), old, young) == expected


@BOTH
def test_machine_set_outdated_by_rollout_after_reports_that_reason(version: str) -> None:
    md, old = wanted(version, 1), one("old", version)
    why = find_outdated_reasons(md, (old,), NOW)
    assert says(why[old.uid], "MachineSet old", f"rollout.after {stamp(1)}")
    left, missing = find_unfinished_reasons(md, (old,), why)
    assert says(left, *why[old.uid], "3 replicas")
    assert says(missing, "no MachineSet", stamp(1))


@BOTH
def test_changed_data_secret_name_outdates_machine_set(version: str) -> None:
    wire = deployment(version)
    wire["spec"]["template"]["spec"]["bootstrap"] = {"dataSecretName": "new"}
    set_wire = machine_set(version)
    set_wire["spec"]["template"]["spec"]["bootstrap"] = {"dataSecretName": "old"}
    md, only = parse_deployment(wire, version), parse_machine_set(set_wire, version)
    assert find_outdated_reasons(md, (only,), NOW)[only.uid] == ("dataSecretName old, wanted new",)


def test_deployment_without_machine_set_is_unfinished() -> None:
    assert says(find_unfinished_reasons(wanted(), (), {}), "no MachineSet")


def test_machine_deployment_rollout_is_finished_when_all_but_its_current_machine_set_are_empty() -> None:
    sets = (one("new"), one("old", kubernetes="v1.34.0", replicas=0), one("twin", replicas=0))
    assert find_unfinished_reasons(wanted(), sets, find_outdated_reasons(wanted(), sets, NOW)) == ()


# against the rule as the controllers write it


def taken_by_cluster_api(md: ParsedPool, sets: list[ParsedPool], now: datetime) -> ParsedPool | None:
    """Return the MachineSet that Cluster API v1.14.2 would pick, following FindNewAndOldMachineSets
    and its sort order.
    """

    def less(one: ParsedPool, other: ParsedPool) -> bool:
        if one.replicas == other.replicas:
            if one.created_at == other.created_at:
                return one.name < other.name
            return one.created_at < other.created_at
        return one.replicas > other.replicas

    ordered = sorted(sets, key=cmp_to_key(lambda a, b: -1 if less(a, b) else int(less(b, a))))
    candidates = [each for each in ordered if each.template == md.template]
    after = md.rollout_after
    if not candidates:
        return None
    if after is None or now < after:
        return candidates[0]
    return next((each for each in candidates if not each.created_at < after), None)


SET = st.tuples(st.integers(0, 3), st.sampled_from(["v1.35.0", "v1.34.0"]), st.integers(0, 2))


@pytest.mark.thorough
@given(sets=st.lists(SET, max_size=5), after=st.none() | st.integers(0, 4), now=st.integers(0, 4))
def test_current_machine_set_is_the_one_that_cluster_api_would_choose(
    sets: list[tuple[int, str, int]], after: int | None, now: int
) -> None:
    rows = [
        one(f"set-{number}", made=made, kubernetes=kubernetes, replicas=replicas)
        for number, (made, kubernetes, replicas) in enumerate(sets)
    ]
    md, at = wanted(after=after), START + timedelta(hours=now)
    taken = taken_by_cluster_api(md, rows, at)
    assert current(md, *rows, now=at) == ([] if taken is None else [taken.name])
