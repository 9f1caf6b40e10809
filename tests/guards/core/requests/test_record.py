"""What the record of requests keeps and forgets."""

from dataclasses import replace

from guards.core import request_record
from guards.core.request_record import (
    ENDED_TOPIC,
    Ending,
    Origin,
    RequestRecord,
    Stop,
    fingerprint_specs,
    machine_spec_of,
)
from guards.core.requests.admission import with_ending
from guards.core.requests.lost_events import ControlPlaneGeneration
from guards.parameters import SCOPES
from tests.support.core.builders import CLUSTER, CP, NOON, after, pool
from tests.support.core.requests import recorded, seen


def test_only_the_trigger_and_the_backstop_are_automatic():
    assert [origin for origin in Origin if origin.is_automatic] == [Origin.TRIGGER, Origin.BACKSTOP]


def test_stored_fingerprints_keep_their_value():
    assert request_record.fingerprint("a", "b") == "7e18f737311b"


def test_workers_count_with_the_template_that_they_are_yet_to_get():
    control_plane, workers = seen().pools
    pending = replace(seen(), pools=(control_plane, replace(workers, pending_template_fingerprint="b")))
    assert fingerprint_specs(pending) == fingerprint_specs(seen(template="b"))


def test_generation_is_recorded_only_for_a_known_control_plane():
    record = request_record.with_generation(RequestRecord(), seen())
    assert request_record.known_generation(record, seen()) == 2
    assert request_record.with_generation(RequestRecord(), replace(seen(), pools=())) == RequestRecord()


def test_new_request_keeps_only_a_stop_and_unrelated_topics():
    kept = RequestRecord(stopped_at=NOON, stop=Stop(SCOPES), notified_at_by_topic={"expiry": NOON})
    earlier = replace(kept, run_ending=Ending.STOPPED, pending_run_name="run", waiting_since=NOON)
    earlier = request_record.with_notification(earlier, ENDED_TOPIC, NOON)
    assert set(earlier.notified_at_by_topic) == {"expiry", ENDED_TOPIC}
    request = recorded().request
    expected = replace(kept, cluster_uid=CLUSTER.uid, request=request)
    assert request_record.with_request(earlier, seen(), request) == expected


def test_only_the_requested_run_records_its_ending():
    assert with_ending(recorded(None), "earlier", Ending.FULL, NOON) == recorded(Ending.FULL)
    assert with_ending(recorded(None), "other", Ending.FULL, NOON) == recorded(None)


def test_stop_of_any_run_is_recorded_and_outlasts_later_endings():
    stopped = with_ending(recorded(None), "other", Ending.STOPPED, after(0.5))
    assert stopped == replace(recorded(Ending.STOPPED), stopped_at=NOON, stop=Stop(scopes=SCOPES))
    assert with_ending(stopped, "earlier", Ending.LOST_POD, after(9)) == stopped


def test_record_covers_the_generations_of_its_own_control_plane():
    generation = ControlPlaneGeneration("default", "cp", recorded().control_plane_uid, 2, "homelab", False, NOON)
    assert generation.is_recorded_in(recorded())
    assert not replace(generation, generation=3).is_recorded_in(recorded())
    assert not replace(generation, uid="restored").is_recorded_in(recorded())


def test_rollout_after_is_a_part_of_the_machines_spec():
    assert machine_spec_of(pool(CP, rollout_after=NOON)) != machine_spec_of(pool(CP))
