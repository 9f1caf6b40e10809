"""A flag or setting that cannot take effect gets a warning, and the command works as before."""

from pathlib import Path

import pytest
import yaml
from typer.testing import CliRunner

from workflows.cli import app

pytestmark = pytest.mark.thorough

METAL = {"version": "v1alpha3", "machines": "MetalMachine", "templates": "MetalMachineTemplate"}
SUBMIT = "submit --dry-run client"


@pytest.fixture
def warnings(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)

    def invoke(command, cluster=None, **keys):
        lab = {"name": "lab", "infrastructure": [METAL]} | (cluster or {})
        Path("rollout.yaml").write_text(yaml.safe_dump({"image": {"tag": "1"}, "clusters": [lab], **keys}))
        result = CliRunner().invoke(app, command.split(), catch_exceptions=False)
        assert result.exit_code == 0, result.output
        return " ".join(result.stderr.split())

    return invoke


@pytest.mark.parametrize(
    ("command", "flag"),
    [
        (SUBMIT, "--remediate reboot"),
        (SUBMIT, "--allow-talos-admin"),
        (f"{SUBMIT} --repair", "--no-acknowledge"),
        (f"{SUBMIT} --scope control-plane", "--workers-timeout 2h"),
        (f"{SUBMIT} --scope workers", "--allow-two-control-planes"),
        ("rehearse", "--scope workers"),
        ("rehearse", "--context lab"),
    ],
)
def test_flag_without_effect_gets_a_warning(warnings, command, flag):
    assert f"{flag.split()[0]} has no effect" in warnings(f"{command} {flag}")


@pytest.mark.deep
@pytest.mark.parametrize(
    ("command", "flag"),
    [(SUBMIT, "--repair-after 5m"), (f"{SUBMIT} --all", "--repair-after 5m"), (SUBMIT, "--repair")],
)
def test_flag_that_needs_the_gate_gets_a_warning_in_watch_mode(warnings, command, flag):
    assert f"{flag.split()[0]} has no effect" in warnings(f"{command} {flag}", enforce=False)


@pytest.mark.parametrize(
    ("flags", "keys"),
    [
        ("--repair-after 5m --repair", {}),
        ("--remediate reboot", {"remediation": {"enabled": True}}),
        ("--cluster unlisted --repair", {}),
        ("--workers-timeout 2h", {}),
    ],
)
def test_flag_that_may_take_effect_gets_none(warnings, flags, keys):
    assert "no effect" not in warnings(f"{SUBMIT} {flags}", **keys)


def test_export_names_the_waivers_that_it_cannot_match(warnings):
    waivers = {"waive": ["minor-skip/storgae", "host-power/server-3", "downgrade/storage"]}
    text = warnings("export", {"workers": [{"name": "storage", "soak": "1h"}]}, enforce=True, preconditions=waivers)
    assert "did you mean storage?" in text
    assert "host-power/server-3" in text
    assert "downgrade/storage" not in text


@pytest.mark.deep
def test_export_reports_a_worker_order_in_watch_mode(warnings):
    assert "workerOrder of default/lab has no effect" in warnings("export", {"workerOrder": ["a"]}, enforce=False)


@pytest.mark.deep
@pytest.mark.parametrize(
    ("names", "keys", "warns"),
    [("web db", {}, True), ("db web", {}, False), ("web db", {"workerOrder": ["db"]}, False)],
)
def test_export_warns_if_workers_do_not_roll_out_as_listed(warnings, names, keys, warns):
    workers = [{"name": name, "soak": "1m"} for name in names.split()]
    text = warnings("export", {"workers": workers, **keys}, enforce=True)
    assert (f"workerOrder: [{', '.join(names.split())}]" in text) is warns


@pytest.mark.parametrize(
    ("driver", "data", "warns"),
    [
        ("driver.longhorn.io", "external", True),
        ("local", "external", True),
        ("driver.longhorn.io", "disposable", False),
        ("linstor.csi.linbit.com", "external", False),
        ("nfs", "external", False),
    ],
)
def test_export_doubts_that_a_system_on_the_machines_is_external(warnings, driver, data, warns):
    line = {"driver": driver, "data": data}
    text = warnings("export", enforce=True, preconditions={"allVolumes": True}, volumes=[line])
    assert ("keeps its data on the machines" in text) is warns


@pytest.mark.parametrize("kind", ["rook", "longhorn", "cloudnativepg", "linstor"])
def test_export_warns_of_kept_disks_under_sidero(warnings, kind):
    assert f"storage-setup/{kind}/kept" in warnings("export", enforce=True, storage=[{"kind": kind, "disks": "kept"}])


@pytest.mark.deep
def test_export_accepts_kept_disks_under_another_provider(warnings):
    metal3 = {"version": "v1beta1", "machines": "Metal3Machine", "templates": "Metal3MachineTemplate"}
    cluster = {"infrastructure": [metal3], "storage": [{"kind": "rook", "disks": "kept"}]}
    assert "storage-setup" not in warnings("export", cluster, enforce=True)


@pytest.mark.parametrize(
    ("enabled", "parameters", "count"),
    [
        (True, {"remediate": "reboot-delete"}, 1),
        (False, {"remediate": "reboot-delete"}, 0),
        (True, {}, 0),
        (True, {"remediate": "reboot-delete", "maxRemediations": 0}, 0),
    ],
)
def test_export_warns_once_if_remediation_may_delete_data(warnings, enabled, parameters, count):
    storage = [{"kind": "rook", "disks": "wiped"}, {"kind": "linstor", "disks": "wiped"}]
    text = warnings(
        "export", {"parameters": parameters}, enforce=True, storage=storage, remediation={"enabled": enabled}
    )
    assert text.count("remediate: reboot") == count
    assert "storage-setup" not in text


LONGHORN = {"kind": "longhorn", "disks": "wiped"}
WATCHED = {"name": "edge", "infrastructure": [METAL], "enforce": False}
ENFORCED = {"name": "core", "infrastructure": [METAL]}
DISPOSABLE = {"driver": "driver.longhorn.io", "data": "disposable"}


@pytest.mark.parametrize(
    ("top", "clusters", "expected"),
    [
        (LONGHORN, [ENFORCED, WATCHED], "default/edge, the top-level storage has no effect"),
        (LONGHORN, [ENFORCED | {"storage": []}], "the empty storage has no effect"),
        (LONGHORN, [ENFORCED | {"storage": [LONGHORN | {"grace": "1h"}]}], "entry for longhorn has no effect"),
        (LONGHORN | {"grace": "1h"}, [ENFORCED | {"storage": [LONGHORN]}], "grace: 1h of the top-level"),
        (LONGHORN, [ENFORCED | {"volumes": [DISPOSABLE]}], "volumes for driver.longhorn.io has no effect"),
    ],
    ids=["watch mode", "empty list", "replaced everywhere", "lost grace", "line of volumes"],
)
def test_export_reports_an_ignored_line_about_storage(warnings, top, clusters, expected):
    keys = {"enforce": True, "preconditions": {"allVolumes": True}}
    assert expected in warnings("export", storage=[top], clusters=clusters, **keys)


@pytest.mark.deep
def test_export_accepts_a_storage_entry_that_only_some_clusters_replace(warnings):
    slow = ENFORCED | {"name": "slow", "storage": [LONGHORN | {"grace": "1h"}]}
    assert "no effect" not in warnings("export", enforce=True, storage=[LONGHORN], clusters=[ENFORCED, slow])
