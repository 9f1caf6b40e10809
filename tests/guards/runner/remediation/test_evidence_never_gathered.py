"""A machine that could not be queried is never rebooted or deleted, however long that lasts.

Remediation resumes once it has an IP address.
"""

import copy
from collections.abc import Callable
from typing import Any

import pytest

from guards.core.evidence import TalosAnswers
from guards.exits import Exit
from guards.simulator import faults
from guards.simulator.rehearsals.scenarios import CONTROL_PLANE, WORKERS
from guards.talos.ports import NoCredential
from tests.support.driver import Killed
from tests.support.remediation.bench import MINUTE, Bench, hang_at_birth, kill, node_registered_condition

pytestmark = pytest.mark.thorough

NEW = {"workers": f"{WORKERS}-4", "control-plane": f"{CONTROL_PLANE}-4"}
QUICK = {"stuckAfter": "10m", "workersTimeout": "30m", "controlPlaneTimeout": "30m"}
"""Short timeouts: the machine has its Node at minute 8 and is stuck at 18, and the step ends at 38."""
Addresses = list[dict[str, str]]
LOST: dict[str, Addresses] = {
    "no-addresses": [],
    "only-a-hostname": [{"type": "Hostname", "address": "w-4"}],
    "only-dns-names": [{"type": "InternalDNS", "address": "w-4.lan"}, {"type": "ExternalDNS", "address": "w-4.org"}],
}


def lists(bench: Bench, name: str, addresses: Callable[[float], Addresses | None]) -> None:
    """Make the named Machine's status show the addresses `addresses(minute)`, or its real ones when
    that returns None.
    """
    world, inner = bench.simulation, bench.simulation.list

    def listed(kind: Any, namespace: str, labels: str, read: Callable[[Any], Any]) -> list[Any]:
        def seen(item: Any) -> Any:
            shown = addresses(world.engine.elapsed_seconds / MINUTE)
            if kind.name == "Machine" and item["metadata"]["name"] == name and shown is not None:
                item = copy.deepcopy(item)
                item.setdefault("status", {})["addresses"] = shown
            return read(item)

        return inner(kind, namespace, labels, seen)

    world.list = listed  # type: ignore[method-assign]


def stuck(step: str, addresses: Callable[[float], Addresses | None], *changes: float) -> Bench:
    """Return a test harness whose new machine hangs from the start and reports the given addresses.

    Its Machine object is updated at the minutes in `changes`.
    """
    bench = Bench(step, parameters=dict(QUICK)).roll()
    hang_at_birth(bench, NEW[step], heals=True)
    lists(bench, NEW[step], addresses)
    for minute in changes:
        bench.simulation.at(
            minute * MINUTE, lambda: bench.simulation.touch(faults.get_machine(bench.simulation, NEW[step]))
        )
    return bench


@pytest.mark.parametrize(
    ("step", "addresses"), [*(("workers", lost) for lost in LOST.values()), ("control-plane", [])], ids=str
)
def test_machine_without_ip_address_is_not_remediated(step: str, addresses: Addresses) -> None:
    bench = stuck(step, lambda _: addresses)
    ending = bench.run()
    assert (bench.reboots, bench.deletes) == (0, 0), bench.text
    assert ending.exit in (Exit.REFUSED, Exit.TIMED_OUT)
    assert NEW[step] in ending.sentence


@pytest.mark.parametrize("minute", [9, 14, 18])
def test_machine_that_loses_its_addresses_is_not_remediated(minute: float) -> None:
    bench = stuck("workers", lambda now: [] if now >= minute else None, minute)
    assert bench.run().exit in (Exit.REFUSED, Exit.TIMED_OUT)
    assert (bench.reboots, bench.deletes) == (0, 0), bench.text


def test_rebooted_machine_is_not_deleted_if_it_no_longer_has_an_ip_address_to_query() -> None:
    """Check that a machine that loses its addresses after a reboot is not deleted.

    It may have recovered, and neither the reboot nor its health can be confirmed.
    """
    bench = Bench(parameters=dict(QUICK)).roll()
    hang_at_birth(bench, NEW["workers"], heals=False)
    lists(bench, NEW["workers"], lambda _: [] if bench.reboots else None)
    assert bench.run().exit in (Exit.REFUSED, Exit.TIMED_OUT)
    assert (bench.reboots, bench.deletes) == (1, 0), bench.text


def test_stuck_machine_is_rebooted_once_its_status_lists_ip_addresses_again() -> None:
    bench = stuck("workers", lambda now: [] if now < 30 else None, 30)
    assert bench.run().exit is Exit.DONE
    assert (bench.reboots, bench.deletes) == (1, 0), bench.text


def unreachable(bench: Bench, name: str) -> None:
    bench.simulation.schedule_when(
        node_registered_condition(bench.simulation, name), lambda: faults.cut_power(bench.simulation, name)
    )


def deleted_at(bench: Bench) -> list[float]:
    """Return a list that collects the minute of each later delete through the API."""
    minutes: list[float] = []
    world, inner = bench.simulation, bench.simulation.delete

    def delete(*arguments: Any) -> None:
        inner(*arguments)
        minutes.append(world.engine.elapsed_seconds / MINUTE)

    world.delete = delete  # type: ignore[method-assign]
    return minutes


def test_machine_does_not_count_as_unreachable_while_it_has_no_address() -> None:
    """Check that a machine that is down from minute 8 but has no address until minute 20 counts as unreachable only
    from minute 20.
    """
    bench = stuck("workers", lambda now: [] if now < 20 else None, 20)
    unreachable(bench, NEW["workers"])
    minutes = deleted_at(bench)
    assert bench.run().exit is Exit.DONE
    assert (bench.reboots, len(minutes)) == (0, 1), bench.text
    assert 30 <= minutes[0] <= 32


def test_stuck_machine_is_not_remediated_if_it_loses_its_ip_address_right_after_being_queried() -> None:
    bench = Bench(parameters=dict(QUICK)).roll()
    hang_at_birth(bench, NEW["workers"], heals=True)
    unreachable(bench, NEW["workers"])
    lost: list[float] = []
    lists(bench, NEW["workers"], lambda _: [] if lost else None)
    world, ask = bench.simulation, bench.talos.ask

    def asked(targets: Any) -> TalosAnswers:
        answers = ask(targets)
        if world.engine.elapsed_seconds >= 18.5 * MINUTE and not lost:
            lost.append(world.engine.elapsed_seconds)
            world.touch(faults.get_machine(world, NEW["workers"]))
        return answers

    bench.talos.ask = asked  # type: ignore[method-assign]
    bench.run()
    assert lost
    assert (bench.reboots, bench.deletes) == (0, 0), bench.text


def test_time_without_a_talos_credential_does_not_count_toward_how_long_a_machine_was_unreachable() -> None:
    bench = Bench(parameters=dict(QUICK)).roll()
    hang_at_birth(bench, NEW["workers"], heals=False)
    unreachable(bench, NEW["workers"])
    gone = NoCredential("no key default.homelab")
    bench.simulation.at(10 * MINUTE, lambda: setattr(bench.talos, "credential_error", gone))
    bench.simulation.at(17 * MINUTE, lambda: setattr(bench.talos, "credential_error", None))
    minutes = deleted_at(bench)
    bench.run()
    assert bench.reboots == 0
    assert all(minute >= 27 for minute in minutes), bench.text


def test_at_most_five_minutes_without_a_running_pod_count_toward_a_machines_unreachable_time() -> None:
    """Check that at most five minutes of a gap with no running pod (minute 20 to 60) count towards a machine's time
    unreachable.
    """
    bench = Bench(parameters={"workersTimeout": "3h"}).roll()
    hang_at_birth(bench, NEW["workers"], heals=False)
    unreachable(bench, NEW["workers"])
    minutes = deleted_at(bench)
    bench.simulation.at(20 * MINUTE, kill)
    with pytest.raises(Killed):
        bench.run()
    bench.simulation.advance(40 * MINUTE)
    bench.again()
    assert bench.run().exit is Exit.DONE
    assert len(minutes) == 1, bench.text
    assert minutes[0] >= 60 + 30 - 12 - 5 - 1, "30 minutes, less the 12 before the gap and 5 of it"
