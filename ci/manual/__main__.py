"""Run the generator on a copy of the pages, and keep its output only if every link resolves."""

import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Mapping
from pathlib import Path

import yaml

from ci.manual.sources import BrokenLink, stage

HERE = Path(__file__).resolve().parent
STYLE = "manual.css"  # it tells an earlier site from other folders


def build(root: Path, output: Path, environment: Mapping[str, str]) -> None:
    """Replace `output` with the site of the pages in `root`, or exit with the reason."""
    if output.exists() and any(output.iterdir()) and not (output / STYLE).exists():
        raise SystemExit(f"site: {output} has files that are not an earlier site; name an empty folder")
    config = yaml.safe_load((HERE / "zensical.yaml").read_text(encoding="utf-8"))
    if environment.get("SITE_URL"):
        config["site_url"] = environment["SITE_URL"]
    files_url = None
    if environment.get("GITHUB_SERVER_URL") and environment.get("GITHUB_REPOSITORY"):
        repository = f"{environment['GITHUB_SERVER_URL']}/{environment['GITHUB_REPOSITORY']}"
        files_url = f"{repository}/blob/{environment.get('GITHUB_SHA') or 'HEAD'}"
        config["nav"].append({"Source code": repository})  # with `repo_url`, each page would query the forge's API

    with tempfile.TemporaryDirectory() as name:
        project = Path(name)
        try:
            stage(root, project / config["docs_dir"], files_url)
        except BrokenLink as error:
            raise SystemExit(f"site: {error}") from None
        for asset in (*config["extra_css"], *config["extra_javascript"]):
            shutil.copyfile(HERE / asset, project / config["docs_dir"] / asset)
        (project / "mkdocs.yml").write_text(yaml.safe_dump(config), encoding="utf-8")
        if subprocess.run([sys.executable, "-m", "zensical", "build", "--strict"], cwd=project, check=False).returncode:
            raise SystemExit("site: the build failed for the reason above; its line numbers can be a few too high")
        if output.exists():
            shutil.rmtree(output)
        shutil.copytree(project / "site", output)


if __name__ == "__main__":
    build(HERE.parents[1], Path(sys.argv[1]), os.environ)
    print(sys.argv[1])
