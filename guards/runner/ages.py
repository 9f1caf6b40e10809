"""Measure how old the result of a read is, just before a run acts on it."""

from datetime import datetime, timedelta

from guards.kube.ports import Clock


def age_on_both_clocks(clock: Clock, read_at: datetime, server_ahead: timedelta) -> timedelta:
    """Return the time since `read_at` on the pod's clock or on the API server's, whichever is longer.

    `server_ahead` is how far the server's clock was ahead at that time. The pod's clock alone would miss the time
    during which its host was frozen, as a paused virtual machine is.
    """
    age_on_the_pod = clock.now() - read_at
    age_on_the_server = age_on_the_pod + clock.server_ahead() - server_ahead
    return max(age_on_the_pod, age_on_the_server)
