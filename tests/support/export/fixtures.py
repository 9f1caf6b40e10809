"""Fixtures for the example config without its safeguards, the manifests generated from it, and the third-party
programs that validate them.
"""

import os
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import yaml

from workflows.exporter.overlay import render_overlay
from workflows.site import Site, load

REPOSITORY = Path(__file__).parents[3]
TOOLS = Path(os.environ.get("XDG_CACHE_HOME", Path.home() / ".cache")) / "capi-rollout" / "bin"

Documents = dict[str, list[dict[str, Any]]]
"""The YAML documents of each exported file, by path below overlay/management."""


@pytest.fixture(scope="session")
def repository() -> Path:
    return REPOSITORY


@pytest.fixture(scope="session")
def site() -> Site:
    return load(REPOSITORY / "tests/support/defaults/rollout.yaml")


@pytest.fixture(scope="session")
def watch_site(site: Site) -> Site:
    """Return the example config in watch mode."""
    return Site.model_validate(site.model_dump(by_alias=True) | {"enforce": False})


@pytest.fixture(scope="session")
def rich_site(site: Site) -> Site:
    """Return a config that enables every option: remediation, two namespaces, an image digest, secrets, an EventBus and
    the periodic resync.
    """
    document = site.model_dump(by_alias=True)
    other = document["clusters"][0] | {"name": "lab", "namespace": "lab", "overlay": None, "enforce": False}
    metal = other["infrastructure"][0]
    other["infrastructure"] = metal | {"machines": "DevMachine", "templates": "DevMachineTemplate"}
    return Site.model_validate(
        document
        | {
            "clusters": [document["clusters"][0], other],
            "image": document["image"] | {"digest": "sha256:" + "0123456789abcdef" * 4},
            "remediation": {"enabled": True},
            "secrets": ["talos.sops.yaml"],
            "events": {"eventBus": {"name": "rollouts", "jetstream": {"version": "2.10.29", "volumeSize": "1Gi"}}},
            "backstop": True,
        }
    )


@pytest.fixture(scope="session")
def parsed() -> Callable[[Site], Documents]:
    """Return a function that renders a config's exported files and parses them with a standard YAML parser."""

    def read(site: Site) -> Documents:
        return {
            str(path.relative_to("overlay/management")): list(yaml.load_all(text, yaml.CSafeLoader))
            for path, text in render_overlay(site).items()
        }

    return read


@pytest.fixture(scope="session")
def files(site: Site, parsed: Callable[[Site], Documents]) -> Documents:
    return parsed(site)


@pytest.fixture(scope="session")
def rich_files(rich_site: Site, parsed: Callable[[Site], Documents]) -> Documents:
    return parsed(rich_site)


@pytest.fixture(scope="session")
def template(files: Documents) -> dict[str, Any]:
    return files["argo-workflows/capi-rollout-workflowtemplate.yaml"][0]


@pytest.fixture(scope="session")
def tool(must_have: Callable[[str], Any]) -> Callable[[str], str]:
    """Return a function that finds a program among the test cluster's binaries or on PATH."""

    def path(name: str) -> str:
        found = shutil.which(name, path=f"{TOOLS}{os.pathsep}{os.environ['PATH']}")
        if not found:
            must_have(f"no {name} on PATH or in {TOOLS}")
        assert found
        return found

    return path


@pytest.fixture(scope="session")
def kustomize(tool: Callable[[str], str]) -> str:
    return tool("kustomize")
