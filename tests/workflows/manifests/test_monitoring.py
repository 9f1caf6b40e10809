"""Test the exported alerts and dashboard with promtool, including the scenarios in which each alert must fire."""

import json
import re
import subprocess
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import yaml

from workflows.manifests import monitoring
from workflows.site import Site

pytestmark = pytest.mark.thorough

RULES = "capi-rollout/prometheus-rule-capi-rollout.yaml"
DASHBOARD = "capi-rollout/grafana-dashboard-capi-rollout.yaml"
DELETING = 'capi_machine_status_phase{namespace="default",cluster_name="homelab",name="w-1",phase="Deleting"}'
RUNNING = 'capi_machine_status_phase{namespace="default",cluster_name="homelab",name="w-1",phase="Running"}'
LEASE = 'kube_lease_renew_time{namespace="%s",lease="capi-rollout-homelab"}'
RUNS = 'argo_workflows_capi_rollout_runs_total{cluster="homelab",cluster_namespace="default",exit_code="%s"}'
UNWATCHED, STUCK, FAILED = "CapiRolloutUnwatched", "CapiMachineStuck", "CapiRolloutFailed"
HELD, MISSING = "CapiRolloutHeld", "CapiRolloutMetricsMissing"
ATTENTION, HELD_SINCE = "CapiRolloutNeedsAttention", LEASE.replace("rollout-", "rollout.attention.") % "default"
TARGET = 'job="argo",instance="controller"'
UP, GAUGE, SCRAPED = f"up{{{TARGET}}}", f"argo_workflows_gauge{{{TARGET}}}", (RUNS % 3).replace("{", f"{{{TARGET},")
REJECTED = (
    'apiserver_validating_admission_policy_check_total{enforcement_action="deny",'
    'policy="capi-rollout-gate.default",policy_binding="capi-rollout-gate.default.%s"}'
)
FORBIDDEN = 'apiserver_request_total{code="403",group="cluster.x-k8s.io",resource="machinesets",verb="APPLY"}'
BACK_OFF = "14 15 16x2 17x5 18x10 " + " ".join(f"{count}x16" for count in range(19, 29))
"""The counter values of a controller's retries, one per minute. The retry interval doubles up to 17 minutes."""
RETRIES = {REJECTED % "homelab": BACK_OFF, FORBIDDEN: BACK_OFF}
EXPIRY = 'capi_machine_status_certificatesexpirydate{namespace="default",cluster_name="homelab",name="%s"}'
EXPIRING = "CapiCertificatesExpiring"

SITUATIONS: dict[str, tuple[dict[str, str], dict[str, list[str]]]] = {
    "nobody watches": ({DELETING: "1x180"}, {"9m": [], "11m": [UNWATCHED], "61m": [UNWATCHED, STUCK]}),
    "a run watches": ({DELETING: "1x180", LEASE % "default": "0+60x180"}, {"11m": [], "61m": [STUCK]}),
    "a run has died": ({DELETING: "1x180", LEASE % "default": "0+60x30 1800x150"}, {"40m": [], "50m": [UNWATCHED]}),
    "a run watches a namesake": ({DELETING: "1x180", LEASE % "lab": "0+60x180"}, {"11m": [UNWATCHED]}),
    "nothing moves": ({DELETING: "0x180", RUNNING: "1x180"}, {"61m": []}),
    "the first run failed": ({RUNS % 3: "_x10 1x170"}, {"5m": [], "12m": [FAILED], "80m": []}),
    "the next one too": ({RUNS % 3: "1x99 2x80"}, {"90m": [], "110m": [FAILED]}),
    "a short scrape gap": ({RUNS % 3: "1x100 _x8 1x90"}, {f"{minute}m": [] for minute in range(61, 199)}),
    "a long scrape gap": ({RUNS % 3: "1x70 _x200 1x90"}, {f"{minute}m": [] for minute in range(61, 360, 3)}),
    "the target was down": (
        {SCRAPED: "1x99 stale _x19 1x90", UP: "1x99 0x19 1x90", GAUGE: "1x99 stale _x19 1x90"},
        {f"{minute}m": [] for minute in range(61, 200, 3)},
    ),
    "a run failed during a gap": ({RUNS % 3: "1x69 _x200 2x90"}, {"269m": [], "271m": [FAILED], "335m": []}),
    "the controller went away after a failure": ({RUNS % 3: "_x10 1x2 stale"}, {"40m": [FAILED], "75m": []}),
    "a run failed after a controller restart": (
        {SCRAPED: "1x99 stale _x9 1x90", UP: "1x200", GAUGE: "1x200"},
        {"105m": [], "111m": [FAILED], "160m": [FAILED], "175m": []},
    ),
    "the controller is not scraped": ({'up{job="other"}': "1x60"}, {"29m": [], "31m": [MISSING]}),
    "held without a run": (RETRIES, {"20m": []} | {f"{minute}m": [HELD] for minute in range(27, 90)}),
    "held until a run starts": (RETRIES | {LEASE % "default": "_x60 3600+60x60"}, {"59m": [HELD], "61m": []}),
    "held after a run": (RETRIES | {LEASE % "default": "0+60x30 1800x150"}, {"55m": [], "61m": [HELD]}),
    "held while a namesake runs": (RETRIES | {LEASE % "lab": "0+60x180"}, {"30m": [HELD]}),
    "a run has finished the rollout": (
        {REJECTED % "homelab": "0+1x30 30x90", FORBIDDEN: "0+1x30 30x90", LEASE % "default": "0+60x30 1800x90"},
        {f"{minute}m": [] for minute in range(90)},
    ),
    "repeated probes": ({REJECTED % "homelab": "0+1x180", FORBIDDEN: "7x180"}, {"60m": []}),
    "one probe while a neighbour is held": (
        {REJECTED % "homelab": "1x9 2x90", REJECTED % "lab": BACK_OFF, FORBIDDEN: BACK_OFF},
        {f"{minute}m": [] for minute in range(60)},
    ),
    "a wait needs a person": ({HELD_SINCE: "_x9 600x170"}, {"64m": [], "66m": [ATTENTION], "179m": [ATTENTION]}),
    "that wait ends": ({HELD_SINCE: "0x70 stale"}, {"60m": [ATTENTION], "72m": []}),
    "a new wait follows": ({HELD_SINCE: "0x49 3000x130"}, {"60m": [], "104m": [], "106m": [ATTENTION]}),
    "a run polls for hours": ({LEASE % "default": "0+60x30 1800x150"}, {"170m": []}),
    "a wait does not count as a run": ({DELETING: "1x180", HELD_SINCE: "0+60x180"}, {"11m": [UNWATCHED]}),
    "certificates enter their last week": ({EXPIRY % "cp-1": "608400x180"}, {"65m": [], "75m": [EXPIRING]}),
    "certificates have expired": ({EXPIRY % "cp-1": "60x180", EXPIRY % "w-1": "0x180"}, {"30m": [EXPIRING]}),
    "a machine reports no expiry": ({EXPIRY % "w-1": "0x180"}, {"30m": []}),
    "a run went well": ({RUNS % 0: "_x10 1x170"}, {"12m": []}),
}
"""Alert scenarios by name: the input series (one value per minute), and the alerts expected at given times."""


@pytest.fixture(scope="module")
def monitored(site: Site, parsed: Callable[[Site], Any]) -> Any:
    return parsed(site.model_copy(update={"monitoring": True}))


@pytest.fixture(scope="module")
def promtool(debian_program: Callable[[str, str], str]) -> str:
    return debian_program("prometheus", "promtool")


def test_alerts_and_dashboard_are_exported_only_when_monitoring_is_enabled(files: Any, monitored: Any) -> None:
    assert monitored.keys() - files.keys() == {RULES, DASHBOARD}
    assert {Path(RULES).name, Path(DASHBOARD).name} <= set(monitored["capi-rollout/kustomization.yaml"][0]["resources"])


def test_exported_objects_contain_nothing_that_flux_would_substitute(monitored: Any) -> None:
    """Exported files must not contain `${name}` or `$$`: Flux's postBuild would fail on or empty the first, and shorten
    the second.
    """
    assert [name for name, objects in monitored.items() if re.search(r"\$[{$]", json.dumps(objects))] == []
    dashboard = json.loads(monitored[DASHBOARD][0]["data"]["capi-rollout.json"])
    (variable,) = dashboard["templating"]["list"]
    assert {panel["datasource"]["uid"] for panel in dashboard["panels"]} == {f"${variable['name']}"}


OTHER = 'kube_lease_renew_time{namespace="default",lease="capi-rollout-%s"}'
POLLS = RETRIES | {OTHER % "a": "0+60x180"}
WITH_TWO_SLOTS = {
    "both are in use": (POLLS | {OTHER % "b": "0+60x180"}, {"30m": [], "90m": []}),
    "one is free": (POLLS, {"30m": [HELD]}),
    "a wait takes no slot": (POLLS | {HELD_SINCE: "0+60x180"}, {"30m": [HELD]}),
    "a suspended run has none": (POLLS | {OTHER % "b": "999999x180"}, {"30m": [HELD]}),
}
HOLDER = 'kube_lease_owner{namespace="default",lease="capi-rollout-%s",lease_holder="argo/run-%s/4f1c"}'
POD = 'kube_pod_status_phase{namespace="argo",pod="%s-2166136261",phase="Running"}'
BOTH_POLL = POLLS | {OTHER % "b": "0+60x180"} | {HOLDER % (name, name): "1x180" for name in "ab"}
WITH_WAITS = WITH_TWO_SLOTS | {
    "a run polls in its wait step": (BOTH_POLL | {POD % "run-b-wait": "1x180"}, {"30m": [HELD]}),
    "its wait ends": (BOTH_POLL | {POD % "run-b-wait": "1x40 0x140"}, {"39m": [HELD], "42m": []}),
    "it rolls out": (BOTH_POLL | {POD % "run-b-workers": "1x180"}, {"30m": []}),
    "another workflow waits": (BOTH_POLL | {POD % "backup-wait": "1x180"}, {"30m": []}),
    "a third run waits": (
        BOTH_POLL | {OTHER % "c": "0+60x180", HOLDER % ("c", "c"): "1x180", POD % "run-c-wait": "1x180"},
        {"30m": []},
    ),
}
LIMITED = {"max_concurrent_clusters": 2}
WINDOWED = LIMITED | {"windows": ("sat 22:00 6h UTC",)}


@pytest.mark.parametrize(
    ("keys", "situations"),
    [
        ({}, SITUATIONS),
        pytest.param(LIMITED, WITH_TWO_SLOTS, marks=pytest.mark.deep),
        pytest.param(WINDOWED, WITH_WAITS, marks=pytest.mark.deep),
    ],
)
def test_each_prometheus_alert_fires_during_its_problem_and_stays_silent_at_other_times(
    promtool: str, site: Site, parsed: Callable[[Site], Any], tmp_path: Path, keys: dict[str, Any], situations: Any
) -> None:
    monitored = parsed(site.model_copy(update={"monitoring": True, **keys}))
    (tmp_path / "rules.yaml").write_text(yaml.safe_dump(monitored[RULES][0]["spec"]))
    tests = [
        {
            "interval": "1m",
            "name": name,
            "input_series": [{"series": series, "values": values} for series, values in given.items()],
            "promql_expr_test": [
                {
                    "expr": 'count by (alertname) (ALERTS{alertstate="firing"})',
                    "eval_time": at,
                    "exp_samples": [{"labels": f'{{alertname="{alert}"}}', "value": 1} for alert in alerts],
                }
                for at, alerts in times.items()
            ],
        }
        for name, (given, times) in situations.items()
    ]
    (tmp_path / "tests.yaml").write_text(yaml.safe_dump({"rule_files": ["rules.yaml"], "tests": tests}))
    done = subprocess.run([promtool, "test", "rules", "tests.yaml"], cwd=tmp_path, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.deep
@pytest.mark.parametrize(
    ("alert", "summary"),
    [
        (EXPIRING, "Certificates of default/homelab"),
        (HELD, "A rollout of default/homelab is held and no run is active; its certificates"),
        (ATTENTION, "A run of default/homelab waits for a failing check or for a person; its certificates"),
    ],
)
def test_alert_gives_the_earliest_expiry(promtool, site, tmp_path, alert, summary):
    spec = next(monitoring.build_manifests(site.model_copy(update={"control_plane_provider": "kubeadm"})))["spec"]
    for rule in spec["groups"][0]["rules"]:
        del rule["annotations"]["description"]
    series = RETRIES | {HELD_SINCE: "0x70", EXPIRY % "cp-1": "172800x70", EXPIRY % "cp-2": "259200x70"}
    labels = {"severity": "warning", "namespace": "default", "cluster_name": "homelab"}
    if alert == ATTENTION:
        labels["lease"] = "capi-rollout.attention.homelab"
    fired = {"exp_labels": labels, "exp_annotations": {"summary": f"{summary} expire at 1970-01-03 00:00:00 +0000 UTC"}}
    test = {
        "interval": "1m",
        "input_series": [{"series": name, "values": values} for name, values in series.items()],
        "alert_rule_test": [{"eval_time": "60m", "alertname": alert, "exp_alerts": [fired]}],
    }
    (tmp_path / "rules.yaml").write_text(yaml.safe_dump(spec))
    (tmp_path / "tests.yaml").write_text(yaml.safe_dump({"rule_files": ["rules.yaml"], "tests": [test]}))
    done = subprocess.run([promtool, "test", "rules", "tests.yaml"], cwd=tmp_path, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.deep
def test_dashboard_queries_are_valid_promql(promtool: str, monitored: Any, tmp_path: Path) -> None:
    dashboard = json.loads(monitored[DASHBOARD][0]["data"]["capi-rollout.json"])
    asked = [target["expr"] for panel in dashboard["panels"] for target in panel["targets"]]
    rules = [{"record": f"panel_{number}", "expr": expression} for number, expression in enumerate(asked)]
    (tmp_path / "rules.yaml").write_text(yaml.safe_dump({"groups": [{"name": "panels", "rules": rules}]}))
    done = subprocess.run([promtool, "check", "rules", "rules.yaml"], cwd=tmp_path, capture_output=True, text=True)
    assert done.returncode == 0, done.stdout + done.stderr
    assert f"{len(asked)} rules found" in done.stdout, done.stdout + done.stderr
