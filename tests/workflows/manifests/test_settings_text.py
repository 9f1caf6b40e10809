"""Tests of the settings YAML that is embedded in the exported WorkflowTemplate.

It is readable, is written once, and gives a step the same parameters as the JSON format of earlier releases.
"""

import difflib
import json
import subprocess
from collections.abc import Callable
from pathlib import Path
from random import Random
from typing import Any

import pytest
import yaml

from guards.flags import read_parameters
from guards.shared.check_specs import Check, ObjectCheck, PrometheusCheck, encode_checks
from guards.shared.site_values import read_site_values
from tests.support.export.fleets import fleet
from tests.support.site import without_safeguards
from workflows import template
from workflows.exporter.overlay import OVERLAY_ROOT, TEMPLATE_FILE, render_overlay
from workflows.manifests import settings
from workflows.manifests.settings import format_site_values, values_by_cluster
from workflows.manifests.settings_text import format_settings
from workflows.site import Site
from workflows.yamls import plain

FILE = OVERLAY_ROOT / "argo-workflows" / TEMPLATE_FILE
METAL = {"version": "v1alpha3", "machines": "MetalMachine", "templates": "MetalMachineTemplate"}
POOL = {"replicas": 3, "version": "v1.35.0", "talosVersion": "v1.12", "machineTemplate": "metal"}
POOLS = {
    "controlPlane": POOL | {"name": "cp", "approval": {"afterFirstMachine": True}},
    "workers": [POOL | {"name": "db", "soak": "1h"}, POOL | {"name": "web"}],
}
AWKWARD = (
    *("1.10", "off", "22:00", "010", "1e3", "null", "~", "y", "=", "<<", "2026-01-01", "defaults", "a", "b c", ""),
    *("{{workflow.name}}", "{", "}", "${HOME}", "$(HOME)", "$$", "*soak", "&soak", "!x", "---", "- ", ": ", " #", "|"),
    *('"', "'", "\\", "\\u007b", "\n", "\n", "\n  ", "\r", "\t", " ", "; ", "\0", "\x7f", "\x85", "\u2028", "\ufeff"),
    *("é", "\U0001f600"),
)


def site_with(*clusters: dict[str, Any], query: str = "up", **keys: Any) -> Site:
    listed = [{"name": f"c{n}", "infrastructure": METAL} | each for n, each in enumerate(clusters)]
    checks = [{"name": "up", "prometheus": {"url": "https://prometheus", "query": query}}]
    document = {"image": {"tag": "1"}, "enforce": True, "soak": "10m", "windows": ["22:00 6h"], "checks": checks}
    return Site.model_validate(without_safeguards(document | {"clusters": listed} | keys))


def inputs(exported: dict[str, Any]) -> list[dict[str, Any]]:
    rows = (row for step in exported["spec"]["templates"] for row in step.get("inputs", {}).get("parameters", ()))
    return [row for row in rows if row["name"] == "siteValues"]


@pytest.mark.parametrize(
    ("keys", "cluster", "expected"),
    [
        ({}, {}, "trigger"),
        ({"events": {"enabled": False}}, {}, "none"),
        ({"events": {"enabled": False}, "backstop": True}, {}, "lost-events"),
        ({"backstop": "continue"}, {"enforce": False}, "continue"),
        ({"backstop": "all"}, {}, "all"),
        ({"backstop": "all"}, {"trigger": False}, "none"),
    ],
)
def test_steps_learn_which_runs_start_by_themselves(keys: dict, cluster: dict, expected: str) -> None:
    site = site_with(cluster, {}, **keys)
    assert values_by_cluster(site)["default/c0"]["automaticRuns"] == expected


def test_settings_are_exported_as_structured_yaml() -> None:
    assert format_site_values(site_with(POOLS, {"windows": []}, query='up{job="a"}')) == (
        """\
# canary holds the keys soak and approval of the config file.
defaults:
  windows:
    - "22:00 6h"
  deadline: "48h"
default/c0:
  automaticRuns: trigger
  canary:
    defaults:
      soak: &soak "10m"
    control-plane:
      afterFirstMachine: true
    workers/db:
      soak: "1h"
  checks:
    - name: up
      stableSeconds: 60
      source:
        url: https://prometheus
        query: 'up{job="a"}'
  enforce: "true"
  workerOrder: db,web
default/c1:
  windows: []
  automaticRuns: trigger
  canary:
    defaults:
      soak: *soak
  checks:
    - name: up
      stableSeconds: 60
      source:
        url: https://prometheus
        query: 'up{job="a"}'
  enforce: "true"
"""
    )


@pytest.mark.deep
@pytest.mark.parametrize(
    "clusters",
    [
        [{}],
        [POOLS],
        [{"enforce": False}, POOLS, {"soak": "10m"}, {}, POOLS],
    ],
)
def test_changing_the_soak_time_changes_one_line_of_each_workflow_template(clusters: list[dict[str, Any]]) -> None:
    before, after = ("".join(render_overlay(site_with(*clusters, soak=soak)).values()) for soak in ("10m", "25m"))
    changed = [line for line in difflib.unified_diff(before.splitlines(), after.splitlines(), n=0) if line[0] != "@"][
        2:
    ]
    assert [(line[0], line.split()[1], line.split()[-1]) for line in changed] == [
        ("-", "soak:", '"10m"'),
        ("+", "soak:", '"25m"'),
    ] * 2


@pytest.mark.deep
@pytest.mark.parametrize("separate", [False, True])
def test_workflow_template_spells_out_the_cluster_settings_once_and_reuses_them_through_a_yaml_alias(
    separate: bool,
) -> None:
    site = Site.model_validate(fleet(40, spread=False)) if separate else site_with(POOLS)
    text = render_overlay(site)[FILE]
    assert settings.needs_config_maps(site) is separate
    assert plain.load(text) == template.build(site)
    assert text.count("name: siteValues") == 1
    assert text.count(": *preflight-inputs\n") == len(inputs(plain.load(text))) - 1


@pytest.mark.thorough
@pytest.mark.parametrize("seed", [*range(2), *(pytest.param(seed, marks=pytest.mark.deep) for seed in range(2, 5))])
def test_settings_exported_as_yaml_give_the_same_run_parameters_as_the_older_json_format(seed: int) -> None:
    query = "up" + "".join(Random(seed).choices(AWKWARD, k=12)).replace("\0", "")
    site = site_with(POOLS, {"windows": []}, {"enforce": False}, {"parameters": {"stuckAfter": "1.5h"}}, query=query)
    texts = inputs(plain.load(render_overlay(site)[FILE]))[-1]["value"], json.dumps(values_by_cluster(site))
    for name in ("c0", "c1", "c2", "c3", "unlisted"):
        new, old = (read_parameters({"clusterName": name, "siteValues": text}) for text in texts)
        assert new == old.model_copy(update={"site_values": texts[0]})


@pytest.mark.thorough
@pytest.mark.parametrize("seed", [*range(3), *(pytest.param(seed, marks=pytest.mark.deep) for seed in range(3, 10))])
def test_arbitrary_strings_round_trip_through_settings_yaml(seed: int) -> None:
    random = Random(seed)

    def word() -> str:
        return "".join(random.choices(AWKWARD, k=random.choice((1, 1, 2, 3, 6))))

    for _ in range(40):
        sources = PrometheusCheck(f"u{word()}", f"{word()}q"), ObjectCheck("v1", "Pod", "pods", word() or "x")
        hooks = {"": {"beforeMachine": [word(), word()]}, "workers/010": {"afterMachine": [word()]}}
        own = {
            "checks": encode_checks(
                Check(word() or "x", 0, source, word(), random.random() < 0.5) for source in sources
            ),
            "hooks": json.dumps(hooks, separators=(",", ":")),
            "windows": word(),
            "workerOrder": word(),
        }
        values = {"": {"requiredConditions": word()}, "1/010": own}
        text = format_settings(values)
        written = plain.dump({"value": text})
        assert written.startswith("value: |\n")
        assert "{{" not in text
        assert "$" not in text
        assert read_site_values(yaml.safe_load(written)["value"]) == values


@pytest.mark.thorough
def test_settings_shared_between_steps_by_a_yaml_alias_survive_kustomize_build(
    tmp_path: Path, tool: Callable[[str], str]
) -> None:
    site = site_with(POOLS, {}, query='up{a="{{b}}"}\n  or ${c}')
    (tmp_path / TEMPLATE_FILE).write_text(render_overlay(site)[FILE])
    (tmp_path / "kustomization.yaml").write_text(f"resources: [{TEMPLATE_FILE}]\n")
    built = subprocess.run([tool("kustomize"), "build", tmp_path], capture_output=True, text=True, check=True).stdout
    assert yaml.safe_load(built) == template.build(site)
