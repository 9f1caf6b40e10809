"""What a repository really applies, by the real kustomize and helm. It shares no code with `plan`.

Of Flux and Argo CD, it imitates only what the random repositories use.
"""

import base64
import json
import os
import re
import subprocess
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import yaml

from tests.workflows.gitops.accounting.rendered.parts import SOURCE, URL, Manifest

Key = tuple[str, str, str]


class Failed(Exception):
    """A build fails, so that nothing of it is applied."""


@dataclass
class Applied:
    folder: Path
    programs: dict[str, str]
    objects: dict[Key, Manifest] = field(default_factory=dict)
    unrendered: dict[str, Any] = field(default_factory=dict)
    """The inputs of each chart or folder that is not in the repository."""

    def apply(self, roots: list[str]) -> None:
        """Raises Failed."""
        ahead = [each for root in roots for each in self._keep(self._kustomize(self.folder / root))]
        try:
            for item in ahead:
                apply = {"Kustomization": self._flux, "HelmRelease": self._release, "Application": self._argo}
                ahead += self._keep(apply[item["kind"]](item)) if item["kind"] in apply else []
        except (KeyError, TypeError, OSError, yaml.YAMLError) as error:  # a required field or file is missing
            raise Failed(repr(error)) from error

    def _keep(self, objects: list[Manifest]) -> list[Manifest]:
        self.objects |= {(each["kind"], _namespace(each), each["metadata"]["name"]): each for each in objects}
        return objects

    def _run(self, program: str, *arguments: object) -> list[Manifest]:
        with tempfile.TemporaryDirectory() as home:
            command = [self.programs[program], *map(str, arguments)]
            done = subprocess.run(command, capture_output=True, text=True, check=False, env={"HOME": home})
        if done.returncode:
            raise Failed(done.stderr)
        found = [each for each in yaml.load_all(done.stdout, yaml.CSafeLoader) if each]
        if not all(isinstance(each, dict) and {"apiVersion", "kind", "metadata"} <= each.keys() for each in found):
            raise Failed("not an object")
        return found

    def _kustomize(self, folder: Path) -> list[Manifest]:
        return self._run("kustomize", "build", "--enable-helm", "--helm-command", self.programs["helm"], folder)

    def _flux(self, item: Manifest) -> list[Manifest]:
        spec = item["spec"]
        if spec["sourceRef"] != SOURCE:
            raise Failed("no such source")
        folder = self.folder / spec["path"]
        if not (folder / "kustomization.yaml").exists():
            listed = [str(each.relative_to(folder)) for each in folder.rglob("*.yaml")]
            if not listed:
                raise Failed("no such folder")
            (folder / "kustomization.yaml").write_text(json.dumps({"resources": listed}))
        with tempfile.TemporaryDirectory(dir=self.folder) as outer:
            build = {"resources": [os.path.relpath(folder, outer)], "patches": spec.get("patches", [])}
            Path(outer, "kustomization.yaml").write_text(json.dumps(build))
            objects = self._kustomize(Path(outer))
        sources = spec.get("postBuild", {}).get("substituteFrom", [])
        values = {key: value for each in sources for key, value in self._data(item, each).items()}

        def value(match: re.Match[str]) -> str:
            return values.get(match[1]) or match[2] or ""

        text = yaml.safe_dump_all(objects)
        return list(yaml.safe_load_all(re.sub(r"\$\{(\w+)(?::=([^}]*))?\}", value, text))) if values else objects

    def _data(self, by: Manifest, reference: Manifest) -> dict[str, str]:
        found = self.objects[reference["kind"], _namespace(by), reference["name"]]
        data = found.get("data") or {}
        if found["kind"] == "Secret":
            data = {key: base64.b64decode(each).decode() for key, each in data.items()}
        return data | {key: decrypted(each) for key, each in (found.get("stringData") or {}).items()}

    def _release(self, item: Manifest) -> list[Manifest]:
        spec, chart = item["spec"], item["spec"]["chart"]["spec"]
        values = [self._data(item, each)["values.yaml"] for each in spec.get("valuesFrom", [])]
        values.append(json.dumps(spec.get("values", {})))
        if chart["sourceRef"] == SOURCE:
            return self._helm(chart["chart"], values)
        source = self.objects[chart["sourceRef"]["kind"], _namespace(item), chart["sourceRef"]["name"]]
        self.unrendered[str(item["metadata"])] = chart, source["spec"], list(map(yaml.safe_load, values))
        return []

    def _argo(self, item: Manifest) -> list[Manifest]:
        found, sources = [], item["spec"]["sources"]
        for source in (each for each in sources if "ref" not in each):
            values = [self._values(each, sources) for each in source.get("helm", {}).get("valueFiles", [])]
            if source["repoURL"] != URL:
                self.unrendered[item["metadata"]["name"]] = (
                    source,
                    item["spec"]["destination"],
                    list(map(yaml.safe_load, values)),
                )
            elif (self.folder / source["path"] / "Chart.yaml").exists():
                found += self._helm(source["path"], values)
            elif (self.folder / source["path"] / "kustomization.yaml").exists():
                found += self._kustomize(self.folder / source["path"])
            else:
                found += self._plain(self.folder / source["path"])
        return found

    def _plain(self, folder: Path) -> list[Manifest]:
        texts = [each.read_text() for each in folder.iterdir() if each.suffix == ".yaml"]
        return [
            each for text in texts for each in yaml.safe_load_all(text) if isinstance(each, dict) and "kind" in each
        ]

    def _values(self, name: str, sources: list[Manifest]) -> str:
        ref, _, path = name.partition("/")
        if {"repoURL": URL, "ref": ref[1:]} not in sources:
            raise Failed("no such source")
        return (self.folder / path).read_text()

    def _helm(self, chart: str, values: list[str]) -> list[Manifest]:
        with tempfile.TemporaryDirectory() as scratch:
            for number, text in enumerate(values):
                Path(scratch, str(number)).write_text(text)
            files = [f"--values={scratch}/{number}" for number in range(len(values))]
            return self._run("helm", "template", *files, "edge", self.folder / chart)


def _namespace(item: Manifest) -> str:
    return item["metadata"].get("namespace") or "default"


def decrypted(value: str) -> str:
    return found[1][::-1] if (found := re.search("data:(.*),type", value)) else value


def what_matters(after: Applied, before: Applied) -> Iterator[str]:
    """Yield each difference that can replace or delete a machine, or take its host."""
    yield from (
        f"the inputs of {name}"
        for name in after.unrendered | before.unrendered
        if after.unrendered.get(name) != before.unrendered.get(name)
    )
    for key, old in before.objects.items():
        if not re.search("cluster.x-k8s.io|metal3.io", old["apiVersion"]) or key[0] == "KubeadmConfigTemplate":
            continue  # only future machines get the content of a bootstrap template
        if key not in after.objects:
            yield f"{key} is gone"
        elif _essence(after.objects[key], old) != _essence(old, old):
            yield f"{key} differs"


def _essence(item: Manifest, old: Manifest) -> Any:
    """Return the spec without what is known to leave machines alone. Every other field matters."""
    spec = {key: value for key, value in (item.get("spec") or {}).items() if key not in ("description", "rollout")}
    size, had = spec.get("replicas"), old["spec"].get("replicas")
    return spec | {"replicas": min(size, had)} if type(size) is type(had) is int else spec
