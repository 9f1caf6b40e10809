"""A real step process is killed before a notification is acknowledged. The next one resends it, marked as a repeat."""

from contextlib import closing
from pathlib import Path

import pytest

from tests.guards.runner.notify.inbox import Inbox
from tests.system.signals.stage import Stage

SECRET = "capi-rollout-notify"


@pytest.mark.thorough
def test_unacknowledged_message_is_resent_after_pod_is_killed(tmp_path: Path) -> None:
    (tmp_path / SECRET).mkdir()
    told = {"notify": "webhook", "notifySecret": SECRET}
    with closing(Inbox()) as inbox, closing(Stage("workers", True, tmp_path, parameters=told)) as stage:
        (tmp_path / SECRET / "url").write_text(inbox.url)
        inbox.may_answer.clear()
        for _ in range(2):
            pod = stage.start()
            assert inbox.arrived.wait(60), pod.communicate(timeout=60)
            inbox.arrived.clear()
            pod.kill()
            pod.communicate(timeout=60)
    assert inbox.told() == [("started", False, 200), ("started", True, 200)]
    assert inbox.delivered[0].body["id"] == inbox.delivered[1].body["id"]
