"""An alarm rings at the time that was set last, and needs a new timer only for an earlier time."""

from collections.abc import Callable
from dataclasses import dataclass, field
from types import SimpleNamespace

import pytest

from guards.kube.api import alarm


@dataclass
class World:
    now: float = 100
    rung_at: list[float] = field(default_factory=list)
    started_timers: int = 0
    running_timers: dict[Timer, float] = field(default_factory=dict)

    def advance(self, seconds: float) -> None:
        end = self.now + seconds
        while due := [timer for timer, expires_at in self.running_timers.items() if expires_at <= end]:
            (timer,) = due
            self.now = self.running_timers.pop(timer)
            timer.expire()
        self.now = end


@dataclass(eq=False)
class Timer:
    world: World
    seconds: float
    expire: Callable[[], None]
    daemon: bool = False

    def start(self) -> None:
        assert self.daemon
        self.world.started_timers += 1
        self.world.running_timers[self] = self.world.now + self.seconds

    def cancel(self) -> None:
        self.world.running_timers.pop(self, None)


@pytest.fixture
def world(monkeypatch: pytest.MonkeyPatch) -> World:
    made = World()
    monkeypatch.setattr(alarm, "time", SimpleNamespace(monotonic=lambda: made.now))
    monkeypatch.setattr(alarm.threading, "Timer", lambda seconds, expire: Timer(made, seconds, expire))
    return made


@pytest.fixture
def bell(world: World) -> alarm.Alarm:
    return alarm.Alarm(lambda: world.rung_at.append(world.now))


@pytest.mark.parametrize(("seconds", "new_timers"), [(5, 1), (20, 0), (30, 0)])
def test_alarm_rings_once_at_the_last_time(world: World, bell: alarm.Alarm, seconds: int, new_timers: int) -> None:
    bell.set(30)
    world.advance(10)
    bell.clear()
    bell.set(seconds)
    assert world.started_timers == 1 + new_timers
    world.advance(1000)
    assert (world.rung_at, world.running_timers) == ([110 + seconds], {})


@pytest.mark.parametrize("end", [alarm.Alarm.clear, alarm.Alarm.close])
def test_ended_alarm_is_silent_until_it_is_set_again(
    world: World, bell: alarm.Alarm, end: Callable[[alarm.Alarm], None]
) -> None:
    bell.set(30)
    end(bell)
    assert bool(world.running_timers) is (end is alarm.Alarm.clear)
    world.advance(100)
    assert (world.rung_at, world.running_timers) == ([], {})
    bell.set(30)
    world.advance(100)
    assert world.rung_at == [230]
