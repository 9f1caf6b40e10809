"""The steps around a machine: record its pools, and wait until LINSTOR has let go of it and the successor has them."""

import base64
import json
from contextlib import closing

import pytest

from guards.exits import Exit
from guards.shared.argo.hooks import GONE_AT_INPUT, STORAGE_ENTRY_INPUT, Phase
from guards.shared.messages.remedies import Risk
from guards.shared.storage import encode_storage
from guards.shared.workload_access import KUBECONFIGS_SECRET
from guards.storage.linstor import steps
from guards.storage.pod import StepPod
from guards.storage.profile import load_storage_profile
from guards.storage.steps import Refused
from tests.support.checks.sources import KEY, TLS, kubeconfig
from tests.support.golden_cases import assert_golden
from tests.support.storage.linstor import SECRET, Pool, diskless
from tests.support.storage.linstor_api import KEPT, WIPED, LinstorApi, run_step

pytestmark = pytest.mark.thorough

MACHINE = {"namespace": "default", "cluster": "homelab", "machine": "w-1", "node": "a"}
GONE = {GONE_AT_INPUT: "2020-01-01T00:00:00Z", "successor": "w-2"}


@pytest.fixture
def replacement(client):
    """Return a function that runs the step before the machine on `a`, and returns the step after it."""

    def begin(entry=WIPED):
        prepared = run_step(client, entry, Phase.BEFORE_MACHINE, MACHINE)
        values = MACHINE | GONE | {"prepared": prepared}
        return lambda node, **more: run_step(
            client, entry, Phase.AFTER_MACHINE, values | {"successor_node": node} | more
        )

    return begin


def refusal(after, node: str, **values: str) -> Refused:
    with pytest.raises(Refused) as raised:
        after(node, **values)
    return raised.value


def test_step_waits_for_every_recorded_pool_by_name_and_only_reads(linstor, api, replacement):
    linstor.nodes["a"].pools["fast"] = Pool()
    after = replacement()
    linstor.leave("a")
    linstor.join("e")
    linstor.nodes["e"].pools["other"] = Pool()
    assert "1 of 2" in refusal(after, "e").cause
    linstor.nodes["e"].pools["fast"] = Pool()
    after("e")
    assert {method for method, _, _ in api.requests} == {"GET"}


@pytest.mark.parametrize(
    "change", [{"online": False}, {"flags": ["EVICTED"]}, {"pools": {}}, {"pools": {"data": Pool(capacity=0)}}]
)
def test_successor_without_a_working_pool_fails_although_the_others_have_healed(linstor, replacement, change):
    after = replacement()
    linstor.leave("a")
    linstor.balance()
    linstor.sync()
    linstor.join("e")
    vars(linstor.nodes["e"]).update(change)
    assert "0 of 1" in refusal(after, "e").cause


def test_retained_pool_returns_with_kept_disks_but_not_with_wiped_ones(linstor, replacement):
    linstor.policy = linstor.nodes["a"].policy = "Retain"
    after = replacement(KEPT)
    linstor.leave("a")
    linstor.join("a")
    after("a")
    linstor.wipe("a")
    assert "0 of 1" in refusal(after, "a").cause


@pytest.mark.parametrize("entry", [WIPED, KEPT])
@pytest.mark.parametrize(("successor", "node"), [("w-2", "e"), ("", "")])
def test_replicas_under_a_name_that_does_not_return_must_be_dropped_by_hand(
    linstor, replacement, entry, successor, node
):
    linstor.nodes["a"].policy = "Retain"
    linstor.volume("remote", "b", "c").replicas["a"] = diskless()
    after = replacement(entry)
    linstor.leave("a")
    linstor.join("e")
    (lost,) = [
        remedy for remedy in refusal(after, node, successor=successor).remedies if "node lost a" in remedy.command
    ]
    assert lost.loss is Risk.DATA
    linstor.lose("a")
    after(node, successor=successor)


@pytest.mark.parametrize(("nodes", "drbd"), [("a", True), ("ba", False)])
def test_last_replica_is_never_offered_for_dropping(linstor, replacement, nodes, drbd):
    linstor.nodes["a"].policy = "Retain"
    linstor.volume("single", *nodes, drbd=drbd)
    after = replacement(KEPT)
    linstor.leave("a")
    linstor.join("e")
    refused = refusal(after, "e")
    assert "apps/single" in refused.cause
    assert "node lost" not in str(refused)


def test_machine_without_pools_waits_for_nothing(linstor, replacement):
    linstor.nodes["a"].pools, linstor.volumes = {}, {}
    replacement()("e")


@pytest.mark.parametrize("pools", [[], "data", [1]])
def test_invalid_record_is_refused(linstor, client, pools):
    receipt = json.loads(run_step(client, WIPED, Phase.BEFORE_MACHINE, MACHINE)) | {"record": {"pools": pools}}
    linstor.leave("a")
    with pytest.raises(Refused, match="invalid") as raised:
        run_step(
            client,
            WIPED,
            Phase.AFTER_MACHINE,
            MACHINE | GONE | {"successor_node": "b", "prepared": json.dumps(receipt)},
        )
    assert raised.value.is_final


def test_check_that_a_dead_machine_fails_lets_it_be_repaired():
    (check,) = load_storage_profile(WIPED).checks
    assert check.skip_for_repair


def test_access_to_the_api_needs_consent_because_it_exposes_secrets():
    assert [grant.resources for grant in load_storage_profile(WIPED).read_access_rules if grant.amounts_to_admin] == [
        ("services/proxy",)
    ]


def test_pod_needs_only_the_read_only_kubeconfig_and_a_drill_announces_no_destruction(linstor, tmp_path, capsys):
    def result_of(verb: str, **values: str) -> str:
        encoded = base64.b64encode(
            json.dumps(MACHINE | {STORAGE_ENTRY_INPUT: encode_storage([WIPED])} | values).encode()
        ).decode()
        assert StepPod(tmp_path, tmp_path / "outputs", tmp_path / "log", pytest.fail).main(verb, encoded) is Exit.DONE
        return (tmp_path / "outputs/result").read_text()

    with closing(LinstorApi(linstor, TLS)) as api:
        (tmp_path / KUBECONFIGS_SECRET).mkdir()
        (tmp_path / KUBECONFIGS_SECRET / KEY).write_bytes(kubeconfig(api.url))
        assert json.loads(result_of("beforeMachine"))["record"] == {"pools": ["data"]}
        assert "destroy nothing" in result_of("trial afterMachine", nodes="a")
    assert SECRET not in capsys.readouterr().out


@pytest.mark.parametrize("case", ["no satellite", "no pools", "replicas are left", "a last replica is left"])
def test_advice(linstor, replacement, case):
    linstor.nodes["a"].pools["fast"] = Pool()
    linstor.nodes["a"].policy = "Retain" if "left" in case else "Delete"
    linstor.volume("logs", *("a" if "last" in case else "ab"))
    after = replacement()
    linstor.leave("a")
    linstor.join("e")
    linstor.wipe("e")
    linstor.nodes["e"].online = case != "no satellite"
    refused = refusal(after, "e")
    assert_golden("linstor", case, [refused.cause, refused.remedies])


def test_drill_names_the_recorded_pools():
    assert steps.describe({"pools": ["data", "fast"]}).endswith("data, fast")
