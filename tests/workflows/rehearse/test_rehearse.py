"""Tests of `rehearse` with a user's own cluster, read from the config file, the management cluster or a snapshot."""

import json
from pathlib import Path
from typing import Any

import pytest
import yaml
from typer.testing import CliRunner

from guards.exits import Exit
from guards.simulator.rehearsals.catalogue import FAULTS
from guards.simulator.wire.machines import FAKE_ADMIN_CREDENTIAL
from tests.support.cli.fakeapi import kubeconfig
from tests.support.cli.fixtures import Run
from tests.support.cli.simulated import TEMPLATE, Cluster
from workflows.cli import app
from workflows.rehearse.blueprint import Blueprint, Pool
from workflows.rehearse.rehearsal import Frame, ServerSlot
from workflows.rehearse.show import render_table
from workflows.rehearse.snapshot import write_snapshot

SNAPSHOT = {
    "cluster": "prod",
    "enforce": False,
    "controlPlane": {"name": "prod", "replicas": 3},
    "workers": [
        {"name": "cpu", "replicas": 2},
        {"name": "one", "replicas": 1},
        {"name": "gpu", "replicas": 2, "starting": "25m", "deleting": "5m"},
    ],
}


@pytest.fixture
def snapshot(folder: Path) -> Path:
    return written(folder, SNAPSHOT)


def written(folder: Path, document: dict[str, Any]) -> Path:
    path = folder / "prod.yaml"
    path.write_text(yaml.safe_dump(document))
    return path


def test_columns_line_up_with_short_names():
    (heading, _), (row, _) = render_table(
        Frame(600, (ServerSlot("workers", "w-1", "w-2", first_down_at=60, last_transition_at=600),), {}), 100
    )
    assert row.index("w-2") == heading.index("REPLACED BY")
    assert row.index("0:01") == heading.index("DOWN AT")


@pytest.mark.deep
def test_snapshot_may_name_a_version_without_a_patch(run: Run, folder: Path) -> None:
    snapshot = written(folder, SNAPSHOT | {"version": "v1.35"})
    result = run("rehearse", "--snapshot", str(snapshot), "--only", "prod")
    assert result.exit_code == 0, result.stderr


@pytest.mark.thorough
def test_rehearse_takes_pool_sizes_from_config_file(run: Run) -> None:
    result = run("rehearse", "--cluster", "homelab", "--scope", "workers")
    assert result.exit_code == 0, result.stderr
    assert "homelab: a commit replaces homelab-workers (4)\n" in result.stdout
    assert "✔ homelab-workers-4         homelab-workers-8" in result.stdout
    assert result.stdout.endswith("rehearse --cluster-name homelab --scope workers --log\n"), "the same one again"


@pytest.mark.deep
@pytest.mark.parametrize(("flags", "noted"), [("--only one --log", True), ("--only one", False)])
def test_log_of_a_users_cluster_comes_with_a_note_about_what_is_not_simulated(
    run: Run, snapshot: Path, flags: str, noted: bool
) -> None:
    result = run("rehearse", "--snapshot", str(snapshot), *flags.split())
    assert ("no wait for storage" in result.stdout) == noted
    assert ("are not simulated" in result.stderr) == noted


@pytest.mark.deep
def test_rehearse_uses_run_parameters_from_config_unless_flags_override_them(run: Run, folder: Path) -> None:
    site = folder / "rollout.yaml"
    site.write_text(site.read_text() + "\nparameters:\n  workersTimeout: 20m\n  requiredConditions: StorageSettled\n")
    result = run("rehearse", "--only", "homelab-workers", "--fault", "stuck")
    assert result.exit_code == 4
    assert "no progress for 20m" in result.stdout
    assert "no progress for 10m" in run("rehearse", "--fault", "stuck@workers", "--workers-timeout", "10m").stdout


@pytest.mark.deep
def test_rehearse_assumes_and_reports_default_pool_sizes_missing_from_config(run: Run, folder: Path) -> None:
    site = yaml.safe_load((folder / "rollout.yaml").read_text())
    del site["clusters"][0]["overlay"], site["clusters"][0]["controlPlane"], site["clusters"][0]["workers"]
    (folder / "rollout.yaml").write_text(yaml.safe_dump(site))
    result = run("rehearse", "--site", "rollout.yaml")
    assert result.exit_code == 0
    assert "3 machines each in control-plane, homelab-workers" in result.stderr
    result = run("rehearse", "--cluster", "lab")
    assert result.exit_code == 2
    assert "default/lab" in result.stderr


@pytest.mark.deep
def test_rehearse_exits_3_if_worker_pools_would_roll_out_in_parallel_or_max_surge_is_nonzero(
    run: Run, snapshot: Path, folder: Path
) -> None:
    result = run("rehearse", "--snapshot", str(snapshot))
    assert result.exit_code == 3
    assert "[parallel-deployments]" in result.stdout
    assert run("rehearse", "--snapshot", str(snapshot), "--only", "cpu").exit_code == 0
    surging = SNAPSHOT | {"controlPlane": {"name": "prod", "maxSurge": 1}}
    result = run("rehearse", "--snapshot", str(written(folder, surging)), "--only", "prod")
    assert result.exit_code == 3
    assert "[max-surge]" in result.stdout


@pytest.mark.deep
def test_rehearse_uses_machine_durations_from_snapshot(run: Run, snapshot: Path) -> None:
    took = {
        pool: json.loads(run("rehearse", "--snapshot", str(snapshot), "--only", pool, "-o", "json").stdout)
        for pool in ("cpu", "gpu")
    }
    assert took["cpu"]["simulatedSeconds"] < 25 * 60
    assert 55 * 60 < took["gpu"]["simulatedSeconds"] < 65 * 60, "two machines, half an hour each"


@pytest.mark.deep
def test_rehearsal_with_a_stuck_drain_succeeds_once_the_pools_drain_timeout_expires(run: Run, folder: Path) -> None:
    limited = SNAPSHOT | {"workers": [{"name": "cpu", "replicas": 2, "drainTimeout": "15m"}]}
    stuck = ("rehearse", "--snapshot", str(written(folder, limited)), "--only", "cpu", "--fault", "stuck-drain")
    assert run(*stuck).exit_code == 0
    assert run(*stuck, "--workers-timeout", "10m").exit_code == 4


@pytest.mark.deep
def test_rehearse_reports_the_run_parameters_that_it_overrides_to_simulate_a_fault(run: Run, snapshot: Path) -> None:
    flags = ("rehearse", "--snapshot", str(snapshot), "--only", "cpu", "--fault", "neighbour-down")
    said = " ".join(run(*flags).stdout.split())
    assert "[R-others] (cpu); simulated with --max-concurrent-unavailable 2 --max-remediations 2 A simulated" in said
    said = " ".join(run(*flags, "--max-concurrent-unavailable", "2").stdout.split())
    assert "(cpu); simulated with --max-remediations 2 A simulated" in said


@pytest.mark.parametrize(
    ("flags", "said"),
    [
        (
            "--fault secnd-failure",
            "'secnd-failure', did you mean second-failure\nNext:\n      capi-rollout rehearse --help",
        ),
        ("--fault stuck@worker", "prod has no pool 'worker', did you mean workers"),
        ("--fault Q-silent@gpu", "control-plane only"),
        ("--fault stuck@gpu --only cpu", "no machine of gpu"),
        ("--fault one-of-two --only prod", "2 machines, prod has 3"),
        ("--only gpus", "prod has no such pool, did you mean gpu"),
        ("--fault second-failure --only one", "one has one machine"),
        ("--site rollout.yaml", "omit --site"),
        ("--cluster lab", "default/prod\nNext: omit --cluster"),
        ("stuck", "--fault stuck"),
        ("--compare --log", "--compare prints one chart of both modes"),
        ("--compare --pool one", "cannot hold the pools"),
        ("healthy", "omit healthy"),
    ],
)
def test_invalid_rehearse_options_exit_2_with_a_hint(run: Run, snapshot: Path, flags: str, said: str) -> None:
    result = run("rehearse", "--snapshot", str(snapshot), *flags.split())
    assert result.exit_code == 2
    assert said in result.stderr


@pytest.mark.thorough
def test_rehearse_command_injects_the_fault_into_the_pool_that_the_user_selected(run: Run, snapshot: Path) -> None:
    result = run("rehearse", "--snapshot", str(snapshot), "--only", "gpu", "--fault", "second-failure@workers")
    assert result.exit_code == 3
    assert "2 machines are not Ready (gpu-2, gpu-3), 1 allowed" in " ".join(result.stdout.split())


def test_help_of_the_rehearse_command_lists_every_fault_that_can_be_injected(run: Run) -> None:
    words = run("rehearse", "--help").stdout.split()
    assert set(FAULTS) <= set(words)


def test_invalid_snapshot_errors_include_line_numbers(run: Run, folder: Path) -> None:
    (folder / "bad.yaml").write_text("cluster: lab\ncontrolPlane:\n  name: lab\n  maxSurge: lots\n  starting: 12\n")
    result = run("rehearse", "--snapshot", "bad.yaml")
    assert result.exit_code == 2
    assert "bad.yaml:4: controlPlane.maxSurge: seen 'lots', expected a number" in result.stderr
    assert (
        "bad.yaml:5: controlPlane.starting: '12' is not a duration with a unit: write 12s, 12m or 12h" in result.stderr
    )


@pytest.mark.thorough
def test_rehearse_save_flag_refuses_to_overwrite_a_file_that_is_not_a_snapshot(run: Run, folder: Path) -> None:
    before = (folder / "rollout.yaml").read_text()
    result = run("rehearse", "--only", "homelab-workers", "--save", "rollout.yaml")
    assert result.exit_code == 3
    assert "not a snapshot" in result.stderr
    assert (folder / "rollout.yaml").read_text() == before
    for _ in range(2):
        assert run("rehearse", "--only", "homelab-workers", "--save", "own.yaml").exit_code == 0


# -- enforce mode


@pytest.mark.deep
def test_rehearsal_in_enforce_mode_rolls_out_machine_deployments_in_the_snapshots_order(run: Run, folder: Path) -> None:
    workers = [{"name": name, "replicas": 1} for name in "ba"]
    flags = ("rehearse", "--snapshot", str(written(folder, SNAPSHOT | {"enforce": True, "workers": workers})))
    result = run(*flags, "--scope", "workers", "--log")
    assert result.exit_code == 0
    assert result.stdout.index("deleting 1 (b-1)") < result.stdout.index("deleting 1 (a-1)")
    assert "[parallel-deployments]" in run(*flags, "--no-enforce").stdout


def test_rehearsal_snapshot_keeps_the_clusters_enforce_mode_and_worker_order(tmp_path: Path) -> None:
    parameters = {"enforce": "true", "workerOrder": "one", "preconditions": "images,workloads"}
    workers = tuple(Pool(name=name) for name in ("gpu", "one", "cpu"))
    blueprint = Blueprint(cluster="prod", control_plane=Pool(name="prod"), workers=workers, parameters=parameters)
    write_snapshot(blueprint, tmp_path / "prod.yaml")
    saved = yaml.safe_load((tmp_path / "prod.yaml").read_text())
    assert saved["enforce"] is True
    assert [pool["name"] for pool in saved["workers"]] == ["one", "cpu", "gpu"]
    assert saved["parameters"] == {}


@pytest.mark.deep
def test_compare_flag_shows_that_enforce_mode_takes_fewer_machines_down_than_watch_mode(run: Run) -> None:
    result = run("rehearse", "slow-nodes", "--compare")
    assert result.exit_code == 0
    assert "control plane 3 of 3 1 of 3" in " ".join(result.stdout.split())
    cause = " ".join(result.stdout.partition("Without the gate, the run failed: ")[2].partition("\n\n")[0].split())
    assert cause.endswith("are not Ready (the successor of homelab-cp-1, the successor of homelab-cp-2), 1 allowed")
    assert "With the gate, the run failed" not in result.stdout
    assert max(map(len, result.stdout.splitlines())) <= 100


@pytest.mark.deep
def test_compare_flag_says_that_checks_are_not_simulated(run: Run, folder: Path) -> None:
    snapshot = written(folder, SNAPSHOT | {"checks": ["ceph"]})
    result = run("rehearse", "--snapshot", str(snapshot), "--only", "one", "--compare")
    assert "assuming that the health checks pass at once" in " ".join(result.stdout.split())


@pytest.mark.deep
def test_rebuilding_storage_keeps_its_data_only_with_the_gate(run: Run) -> None:
    chart = " ".join(run("rehearse", "storage-rebuild", "--compare").stdout.split())
    assert "Fewest copies of the data 0 of 3: the data is lost 2 of 3" in chart


@pytest.mark.deep
def test_rehearsal_names_its_hooks_and_replaces_one_machine_at_a_time_with_them(run: Run, folder: Path) -> None:
    workers = [{"name": name, "replicas": 1} for name in "ab"]
    hooked = SNAPSHOT | {"enforce": True, "workers": workers, "hooks": '{"": {"afterMachine": ["smoke"]}}'}
    flags = ("--scope", "workers", "--max-concurrent-unavailable", "2", "-o", "json")
    played = json.loads(run("rehearse", "--snapshot", str(written(folder, hooked)), *flags).stdout)
    assert "(smoke)" in played["summary"]
    assert played["worst"]["workers"]["down"] == 1


# -- from the management cluster


@pytest.mark.thorough
@pytest.mark.parametrize("api", ["v1beta2", pytest.param("v1beta1", marks=pytest.mark.deep)])
def test_snapshot_of_live_cluster_omits_secrets_and_replays_identically(
    run: Run, cluster: Cluster, folder: Path, api: str
) -> None:
    rows = [{"name": "workersTimeout", "value": "50m"}, {"name": "scope", "value": "all"}]
    values = json.dumps(
        {"": {}, "default/homelab": {"controlPlaneTimeout": "40m", "enforce": "true", "preconditions": "workloads"}}
    )
    steps = [{"inputs": {"parameters": [{"name": "siteValues", "value": values}]}}]
    cluster.template = 200, TEMPLATE | {"spec": {"arguments": {"parameters": rows}, "templates": steps}}
    with cluster.lock:
        cluster.person.serve_capi_version(api)
        cluster.person.pool("homelab-workers").replicas = 4
        cluster.person.pool("homelab-workers").drain_timeout = 900
        cluster.person.touch(cluster.person.pool("homelab-workers"))
        cluster.person.advance(3600)
    environment = {"KUBECONFIG": str(kubeconfig(folder / "config", cluster.url))}
    flags = ["--from-cluster", "--only", "homelab-workers", "--save", "own.yaml"]
    result = CliRunner().invoke(app, ["rehearse", *flags], env=environment)
    assert result.exit_code == Exit.DONE, result.stderr
    text = (folder / "own.yaml").read_text()
    found = yaml.safe_load(text)
    assert (found["workers"][0]["replicas"], found["workers"][0]["drainTimeout"]) == (4, "15m")
    assert found["controlPlane"]["starting"].startswith("7m")
    assert found["enforce"] is True
    assert found["parameters"] == {"workersTimeout": "50m", "controlPlaneTimeout": "40m"}
    assert not any("/secrets" in asked for asked in cluster.seen)
    assert not any(secret in text for secret in (FAKE_ADMIN_CREDENTIAL, "10.90.", "homelab-workers-1"))
    again = run("rehearse", "--snapshot", "own.yaml", "--only", "homelab-workers")
    assert again.stdout.splitlines()[:-1] == result.stdout.splitlines()[:-1], "the same without the cluster"


@pytest.mark.deep
@pytest.mark.parametrize(
    "flags",
    [
        "--enforce",
        "--no-enforce",
        "--enforce --api v1beta1",
    ],
)
def test_kubeadm_cluster_is_simulated_with_a_kubeadm_control_plane(run: Run, folder: Path, flags: str) -> None:
    path = written(folder, SNAPSHOT | {"controlPlaneProvider": "kubeadm", "workers": [{"name": "one", "replicas": 1}]})
    result = run("rehearse", "--snapshot", str(path), "--log", *flags.split())
    assert result.exit_code == Exit.DONE, result.output
    assert "KubeadmControlPlane prod: 3 of 3 to replace" in result.stdout
    assert "kcp-cleanup" in result.stdout
    assert "Talos" not in result.stdout


@pytest.mark.parametrize("fault", ["reboot-heals", "quorum-hold"])
def test_fault_that_needs_talos_is_refused_for_a_kubeadm_cluster(run: Run, folder: Path, fault: str) -> None:
    path = written(folder, SNAPSHOT | {"controlPlaneProvider": "kubeadm"})
    result = run("rehearse", "--snapshot", str(path), "--fault", fault)
    assert result.exit_code == Exit.USAGE
    assert f"--fault {fault}: needs a Talos cluster" in result.stderr


def test_mistyped_cluster_names_the_config_file_and_the_closest_cluster(run: Run) -> None:
    result = run("rehearse", "--site", "rollout.yaml", "--cluster", "homelb")
    assert result.exit_code == Exit.USAGE
    assert "rollout.yaml has no cluster default/homelb, did you mean default/homelab?\nNext: " in result.stderr
