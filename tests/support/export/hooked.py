"""Test helpers that write the example config file with hooks to a separate folder."""

import textwrap
from pathlib import Path
from typing import Any

import yaml

from tests.support.export.fixtures import REPOSITORY
from workflows.manifests.hooks import templates
from workflows.site import Site
from workflows.yamls import plain

EXAMPLE = REPOSITORY / "tests/support/defaults/rollout.yaml"
IMPORTS = "from hera.workflows import *\nfrom hera.shared import global_config\n"
NOTIFY = {"name": "notify", "container": {"image": "curl:8", "command": ["curl"]}}
DRAIN = {"name": "drain", "templateRef": {"name": "ops", "template": "drain"}, "inputs": ["machine", "node"]}
MINE = {"name": "mine", "python": "mine.py:hook"}


def named(*names: str) -> list[dict[str, Any]]:
    return [NOTIFY | {"name": name} for name in names]


def written(folder: Path, top: Any = None, code: str = "", cluster: Any = None, pool: Any = None, **more: Any) -> Path:
    """Write a rollout.yaml with the given top-level, cluster and worker pool hooks, and write `code` to mine.py."""
    site = plain.load(EXAMPLE.read_text()) | more
    first = site["clusters"][0]
    for level, given in ((site, top), (first, cluster), (first["workers"][0], pool)):
        if given:
            level["hooks"] = given
    (folder / "mine.py").write_text(IMPORTS + textwrap.dedent(code))
    (folder / "rollout.yaml").write_text(yaml.safe_dump(site, sort_keys=False))
    return folder / "rollout.yaml"


def by_name(site: Site | Path) -> dict[str, Any]:
    return {
        each["name"]: each for each in templates.build_templates(site if isinstance(site, Site) else Site.load(site))
    }
