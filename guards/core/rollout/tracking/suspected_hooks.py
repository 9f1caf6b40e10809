"""Remember which hooks may have caused a wait, so that messages can name them.

For example, a `beforeMachine` hook stops a storage daemon, and the check `ceph` fails soon afterwards. The run then
records `{"check ceph": "beforeMachine (stop-osd)"}` until that check passes.
"""

from guards.core.gate.replacements.hooks import blame_key
from guards.core.poll import Poll
from guards.core.rollout.tracking.obstacles import find_obstacles
from guards.core.rounds import Preparation

CHECK_KEY_PREFIX = "check "
"""The prefix of a health check's key in `RunState.suspected_hooks_by_wait`."""


def find_suspected_hooks(poll: Poll, preparations: dict[str, Preparation]) -> dict[str, str]:
    """Return the hooks that are suspected of causing each obstacle, such as a failing check, by its `blame_key`.

    The blame for a check lasts until the check passes. Any other lasts only while it holds a prepared machine.
    """
    previous_suspects = poll.run_state.suspected_hooks_by_wait
    suspects = {key: hooks for key, hooks in previous_suspects.items() if key.startswith(CHECK_KEY_PREFIX)}

    for machine_name, preparation in preparations.items():
        recent_hooks = preparation.hooks_description if preparation.is_recent(poll.snapshot.server_time) else ""
        for obstacle in find_obstacles(poll, machine_name):
            key = blame_key(obstacle)
            hooks = previous_suspects.get(key, recent_hooks)
            if key and hooks:
                suspects[key] = hooks
    return suspects


def remaining_suspects(poll: Poll) -> dict[str, str]:
    """Return the suspected hooks, except those whose check passes again. Checks that share a name must all pass."""
    readings = poll.snapshot.check_readings
    failing_names = {check.name for check, reading in readings.items() if reading.passing_since is None}
    passing_keys = {CHECK_KEY_PREFIX + check.name for check in readings if check.name not in failing_names}
    return {key: hooks for key, hooks in poll.run_state.suspected_hooks_by_wait.items() if key not in passing_keys}
