"""The patterns of the Renovate recipe find the right values. tests/system/renovate runs the real Renovate."""

import json
import re
from pathlib import Path

import pytest
import yaml

from tests.support.renovate import ALLOWED_COMMANDS, RECIPE, block

ROOT = Path(__file__).parents[3]
IMAGE = "registry.example.org/capi-rollout/guards"
DIGEST = "sha256:" + "0a" * 32


def extract(text: str, path: str = "rollout.yaml") -> list[tuple[str, ...]]:
    """Return the name, the version and any digest of each dependency."""
    dependencies = []
    for manager in RECIPE["customManagers"]:
        if not any(re.search(pattern.strip("/"), path) for pattern in manager["managerFilePatterns"]):
            continue
        for pattern in manager["matchStrings"]:
            for match in re.finditer(pattern.replace("(?<", "(?P<"), text):
                values = (manager.get("depNameTemplate"), *match.groups())
                dependencies.append(tuple(filter(None, values)))
    return dependencies


@pytest.mark.parametrize("path", ["rollout.yaml", "examples/homelab/rollout.yaml"])
def test_recipe_finds_each_version_of_an_example_once(path: str) -> None:
    text = (ROOT / path).read_text()
    config = yaml.safe_load(text)
    installer = config["defaults"]["strategicPatches"][0]["machine"]["install"]["image"]
    assert extract(text, path) == [
        ("kubernetes", config["defaults"]["version"]),
        ("talos", installer.rpartition(":")[2]),
        (config["image"]["name"], config["image"]["tag"]),
    ]


def test_recipe_finds_the_versions_of_its_own_page() -> None:
    assert extract(block("yaml")) == [("kubernetes", "v1.36.1"), ("talos", "v1.13.9"), (IMAGE, "0.3.0")]


def test_recipe_finds_the_digest_of_the_image() -> None:
    assert extract(f'image:\n  name: {IMAGE}\n  tag: "0.3.0"\n  digest: {DIGEST}\n') == [(IMAGE, "0.3.0", DIGEST)]


@pytest.mark.parametrize(
    "text",
    [
        f'image: {{"name": "{IMAGE}", "tag": "0.3.0"}}\n',
        f'image: {{name: {IMAGE}, tag: "0.3.0"}}\n',
        f"image:\n  name: {IMAGE}\n  tag: 0.3.0\n  # digest: {DIGEST}\n",
    ],
)
def test_recipe_finds_the_image_in_other_styles(text: str) -> None:
    assert extract(text) == [(IMAGE, "0.3.0")]


@pytest.mark.parametrize(
    "line",
    [
        "talosVersion: v1.13  # Talos",
        "talosVersion: v1.13  # Kubernetes",
        "app.kubernetes.io/version: v1.18.2",
        "image: registry.k8s.io/etcd:v3.6.4",
        f"image: ghcr.io/siderolabs/installer:v1.13.9@{DIGEST}  # Talos",  # a new tag alone would change nothing
    ],
)
def test_recipe_leaves_other_versions_alone(line: str) -> None:
    assert extract(f"{line}\n") == []


def test_bot_may_run_the_command_of_the_recipe_and_nothing_after_it() -> None:
    (allowed,) = json.loads(ALLOWED_COMMANDS)
    (command,) = RECIPE["packageRules"][-1]["postUpgradeTasks"]["commands"]
    command = command.replace("{{{packageFile}}}", "metal/rollout.yaml")
    assert re.search(allowed, command)
    assert not re.search(allowed, f"{command}; true")
