"""What keeps the preconditions quick and current on a large cluster."""

from dataclasses import replace
from datetime import timedelta

import pytest

from guards.checks.outcome import CHECK_LIMITS
from guards.checks.session import WorkloadCluster
from guards.core.gate.preconditions.unmet import are_preconditions_current
from guards.kube.api.exchange import ConnectionFailed, Response
from guards.kube.api.reader import Pager
from guards.kube.errors import Forbidden
from guards.shared.values import Ready
from guards.shared.workload_access import LOCAL_VOLUME_ACCESS
from guards.storage.volumes import MAX_NAMESPACE_REQUESTS, list_pods_in
from tests.guards.probes.test_volumes import BOTH, held, probed, prober
from tests.support.core.builders import NOON
from tests.support.gate.polls import OLD, make_poll
from tests.support.storage.cloudnativepg import World, serve


def test_pages_of_small_objects_grow():
    pager = Pager(CHECK_LIMITS)
    pages = [pager.fetch(lambda limit: Response(200, {}, b"x" * limit)) for _ in range(6)]
    assert [len(page.body) for page in pages] == [50, 100, 200, 400, 500, 500]


def test_pods_of_many_namespaces_take_one_list():
    world, lists = World(), []
    namespaces = {f"team-{number}" for number in range(MAX_NAMESPACE_REQUESTS + 1)}
    for name in (*namespaces, "other"):
        world.add("pods", name, name)
    reader = world.account(LOCAL_VOLUME_ACCESS)
    reader._require = lambda *request: lists.append(request)
    assert set(list_pods_in(reader, namespaces, lambda pod: pod["metadata"]["name"])) == namespaces
    assert len(lists) == 1


@pytest.mark.parametrize(("error", "advice"), [(ConnectionFailed("late"), "API server"), (Forbidden("no"), "connect")])
def test_advice_fits_the_cause_of_a_failed_read(monkeypatch, error, advice):
    def fail(*_):
        raise error

    monkeypatch.setattr(WorkloadCluster, "session", fail)
    assert advice in held(probed(w=OLD))[0].remedies[0].text


@pytest.mark.parametrize(
    "change", [{}, {"ready_status": Ready.FALSE}, {"node_name": "other"}, {"ready_since": NOON}], ids=str
)
def test_results_are_current_for_later_lists_only_if_no_machine_has_changed(monkeypatch, change):
    serve(World(), monkeypatch)
    poll = make_poll(w=OLD, **BOTH)
    probes, (first, *others) = prober(poll), poll.snapshot.machines
    later = replace(poll.snapshot, taken_at=NOON + timedelta(seconds=20), machines=(replace(first, **change), *others))
    snapshot = probes.carry_results_over(probes.with_results(poll.snapshot), later)
    assert are_preconditions_current(replace(poll, snapshot=snapshot)) is (not change)
