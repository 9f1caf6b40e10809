"""Tests of the example hook that silences a Node's alerts, against a real Alertmanager on the loopback interface."""

import inspect
import json
import textwrap
from collections.abc import Callable
from threading import Event
from typing import Any
from urllib.request import Request, urlopen

import pytest

from examples.hooks.silence import create, expire
from tests.support.alertmanager import alertmanager, alerts  # noqa: F401 - the fixture

pytestmark = pytest.mark.thorough

ALERTS = {
    "ours": {"node": "w1.lab", "cluster": "homelab"},
    "other cluster": {"node": "w1.lab", "cluster": "edge"},
    "matches as a regexp": {"node": "w1-lab", "cluster": "homelab"},
    "no node": {"cluster": "homelab"},
}
VALUES = {"namespace": "default", "cluster": "homelab", "machine": "workers-old", "node": "w1"}


def call(hook: Any, **values: str) -> Any:
    """Run the function's own source without its module, as its pod does, with the values that it declares."""
    function, scope = hook.wrapped_function, {}
    source = textwrap.dedent(inspect.getsource(function))
    exec(source[source.index("def ") :], scope)
    declared = inspect.signature(function).parameters
    return scope[function.__name__](**{key: value for key, value in (VALUES | values).items() if key in declared})


@pytest.fixture
def url(alertmanager: str, monkeypatch: pytest.MonkeyPatch) -> str:  # noqa: F811
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    body = json.dumps([{"labels": {"alertname": name} | labels} for name, labels in ALERTS.items()]).encode()
    urlopen(Request(f"{alertmanager}/api/v2/alerts", body, {"Content-Type": "application/json"})).close()
    eventually(lambda: len(alerts(alertmanager)) == len(ALERTS))
    return alertmanager


def eventually(condition: Callable[[], bool]) -> None:
    for _ in range(300):
        if condition():
            return
        Event().wait(0.1)
    pytest.fail("not within 30 s")


def silenced(url: str) -> set[str]:
    return {alert["labels"]["alertname"] for alert in alerts(url) if alert["status"]["silencedBy"]}


def silences(url: str) -> list[dict[str, Any]]:
    with urlopen(f"{url}/api/v2/silences") as response:
        return json.load(response)


def test_hook_silences_the_alerts_of_one_node_until_its_machine_is_replaced(url: str) -> None:
    call(create, url=url, node="w1.lab")
    assert silenced(url) == {"ours", "other cluster"}
    call(expire, url=url, machine="another")
    assert silenced(url) == {"ours", "other cluster"}
    for _ in range(2):
        call(expire, url=url)
        assert silenced(url) == set()


@pytest.mark.deep
def test_cluster_label_limits_the_silence_to_this_cluster(url: str) -> None:
    call(create, url=f"{url}/", node="w1.lab", cluster_label="cluster")
    assert silenced(url) == {"ours"}


@pytest.mark.deep
def test_second_hook_run_extends_the_existing_alertmanager_silence(url: str) -> None:
    first = call(create, url=url, node="w1.lab", minutes="1")
    (before,) = silences(url)
    Event().wait(1.1)  # Alertmanager compares start times in whole seconds
    assert call(create, url=url, node="w1.lab") == first
    (after,) = silences(url)
    assert after["endsAt"] > before["endsAt"]


@pytest.mark.deep
def test_silence_expires_by_itself_and_can_be_recreated(url: str) -> None:
    call(create, url=url, node="w1.lab", minutes="0.05")
    assert "ours" in silenced(url)
    eventually(lambda: silenced(url) == set())
    call(expire, url=url)
    call(create, url=url, node="w1.lab")
    assert "ours" in silenced(url)


@pytest.mark.deep
def test_hook_creates_no_alertmanager_silence_for_a_machine_without_a_node(url: str) -> None:
    assert call(create, url=url, node="") == ""
    assert silences(url) == []
