"""The new control-plane machines do not serve the VIP, so the API goes away with the last old one."""

import pytest

from guards.simulator import faults
from tests.rollouts.explaining import WithAnOperator
from tests.support.rollouts.lab import HOUR, canary

pytestmark = [pytest.mark.thorough, pytest.mark.poll_lag(10)]


def texts_after_an_outage(removed, provider, **parameters):
    lab = WithAnOperator("cp", "w", provider=provider)
    lab.on_removal(removed, lab.after, 5, faults.cut_workload_api, lab)
    run = lab.run(4 * HOUR, controlPlaneTimeout="30m", controlPlaneProvider=provider, **parameters)
    assert (run.exit, lab.removed[-1]) == (4, removed)
    at_once = lab.explain(run)
    lab.advance(2 * HOUR)
    texts = [run.sentence, lab.urgent[-1].text, at_once, lab.explain(run)]
    print(*texts, sep="\n\n")
    return [" ".join(text.split()) for text in texts]


@pytest.mark.parametrize("provider", ["talos", "kubeadm"])
def test_failure_notification_and_explain_name_the_endpoint_beside_etcd(provider):
    for text in texts_after_an_outage("cp-3", provider):
        assert "endpoint or VIP" in text
        assert "etcd" in text


def test_endpoint_is_named_if_the_last_old_machine_has_waited_long_and_gets_no_successor():
    sentence, *_, advice = texts_after_an_outage("cp-3", "kubeadm", **canary(soak="1h"))
    for text in (sentence, advice.partition("What to do")[0]):
        assert "endpoint or VIP" in text
        assert "delete nothing" in text


def test_endpoint_is_not_blamed_while_an_old_machine_is_left():
    for text in texts_after_an_outage("cp-2", "talos"):
        assert "VIP" not in text
        assert "etcd has probably lost quorum" in text
