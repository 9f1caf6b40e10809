"""The commands of docs/with-kubectl-only.md, run as written against the real controllers."""

import json
import re
from pathlib import Path
from typing import Any

import pytest

from tests.system.cluster.gate.support.lab import CLUSTER, CP, WEB, Lab
from tests.system.cluster.gate.support.provision import provisioned
from tests.system.cluster.support.management import ROOT, Management, wait_for

pytestmark = [pytest.mark.cluster("capi"), pytest.mark.deep]

PAGE = (ROOT / "docs/with-kubectl-only.md").read_text(encoding="utf-8")
BLOCKS = dict(re.findall(r"^##? ([^\n]+)\n[^#]*?```sh\n(.*?)```", PAGE, re.MULTILINE | re.DOTALL))
NUDGE = "Skip the back-off"


def paste(lab: Lab, *sections: str, machine: str = "") -> None:
    script = "".join(BLOCKS[each] for each in ("With kubectl only", *sections))
    variables = f"NS={lab.namespace}", f"CLUSTER={CLUSTER}", f"POOL={WEB}", f"MACHINE={machine}"
    lab.management.run("env", *variables, "sh", "-euc", script)


def gate(lab: Lab) -> Any:
    """Return the `gate` section of the JSON that `status` prints when it is run without a config file."""
    flags = "--cluster", CLUSTER, "--cluster-namespace", lab.namespace, "-n", lab.namespace
    return json.loads(lab.management.workflows("status", *flags, "-o", "json").stdout)["gate"]


def doctor(lab: Lab) -> set[str]:
    """Return the names of the gate-related `doctor` checks that do not pass.

    Other checks are ignored: the provider runs as a local process here, so its release is unknown.
    """
    rows = json.loads(lab.management.workflows("doctor", "--site", str(lab.site), "-o", "json").stdout)["checks"]
    return {row["check"] for row in rows if row["result"] != "good"} & {"admission-gate", "gate-overrides", "accounts"}


def rolled(lab: Lab, pool: str, revision: int, count: int) -> None:
    wait_for(f"{count} updated in {pool}", lambda: lab.available(pool, revision) == count, 240, 1)


def held_commit(lab: Lab, revision: int) -> None:
    lab.commit(revision, WEB)
    lab.assert_held(8)
    assert [(each["pool"], each["state"]) for each in gate(lab)["pending"]] == [(WEB, "held")]


def test_documented_override_commands_open_and_close_the_gate_for_workers(
    management: Management, tmp_path: Path
) -> None:
    with provisioned(management, tmp_path, {CP: 1, WEB: 2}) as lab:
        wait_for("a live gate", lambda: not doctor(lab), 90, 5)
        held_commit(lab, 1)
        stays, chosen = sorted(lab.machines(WEB))
        paste(lab, "One worker", NUDGE, machine=chosen)
        rolled(lab, WEB, 1, 1)
        lab.assert_held(8)
        assert stays in lab.machines(WEB)
        lab.cli("gate", "open", "--machine", stays, "--reason", "test")
        paste(lab, NUDGE)
        rolled(lab, WEB, 1, 2)

        held_commit(lab, 2)
        lab.cli("gate", "open", "--pool", WEB, "--reason", "test")
        paste(lab, NUDGE)
        assert doctor(lab) == {"gate-overrides"}
        rolled(lab, WEB, 2, 2)
        lab.cli("gate", "close")
        for revision, section in enumerate(("One pool", "Every pool"), 3):
            held_commit(lab, revision)
            paste(lab, section, NUDGE)
            rolled(lab, WEB, revision, 2)
            paste(lab, "Close")

        held_commit(lab, 5)
        paste(lab, "Last resort")
        assert (gate(lab)["state"], doctor(lab)) == ("down", {"admission-gate"})
        paste(lab, NUDGE)
        rolled(lab, WEB, 5, 2)
        paste(lab, "Restore the gate")
        assert gate(lab)["state"] == "live"


def test_each_documented_gate_override_command_lets_exactly_one_control_plane_machine_be_replaced(
    management: Management, tmp_path: Path
) -> None:
    with provisioned(management, tmp_path, {CP: 3}) as lab:
        wait_for("a live gate", lambda: gate(lab)["state"] == "live", 90, 5)
        stays, second, first = lab.machines(CP)
        lab.commit(1, CP)
        paste(lab, "One control-plane machine", machine=first)
        rolled(lab, CP, 1, 1)
        wait_for("healthy etcd", lambda: not gate(lab)["pending"][0]["rule"], 120, 5)
        printed = lab.cli("gate", "open", "--machine", second, "--reason", "test", "--yes")  # etcd health can flap
        management.run("sh", "-ec", "\n".join(re.findall(r"kubectl .*", printed)))
        rolled(lab, CP, 1, 2)
        lab.assert_held()
        assert lab.machines(CP)[0] == stays
