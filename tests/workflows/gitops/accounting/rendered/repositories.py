"""Seeded GitOps repositories, and one random edit of one of their files."""

import re
from collections.abc import Iterator
from copy import deepcopy
from random import Random
from typing import Any

import yaml

from tests.workflows.gitops.accounting.rendered import parts
from tests.workflows.gitops.accounting.rendered.parts import VERSION, Manifest

Texts = dict[str, str]
CHARTS = {"kind": "HelmRepository", "name": "charts"}


class Repository:
    """A repository under Flux, under Argo CD, or with kustomizations that are applied by hand."""

    def __init__(self, random: Random) -> None:
        self.random = random
        self.engine = random.choice(["flux", "flux", "flux", "argo", "hand"])
        self.files: dict[str, Any] = {"README.md": "Version 1 of the lab\n"}
        """A text, one YAML document, or a tuple of several."""
        self.roots = ["root"] if self.engine != "hand" else []
        """The kustomizations that a person applies."""
        self.root: Manifest = {"resources": []}
        self.variables: dict[str, str] = {}
        self._kustomized_cluster()
        self._hosts()
        self._application()
        if self.maybe(0.7):
            self._chart()
        if self.engine == "flux":
            self._variable_sources()
            self._in_root(
                "charts",
                parts.item("source.toolkit.fluxcd.io/v1", **CHARTS, spec={"url": "https://charts.example.org/1"}),
            )
        if self.engine != "hand":
            self.files["root/kustomization.yaml"] = self.root

    def maybe(self, share: float = 0.4) -> bool:
        return self.random.random() < share

    def texts(self) -> Texts:
        return {
            path: each if isinstance(each, str) else dumped(each if isinstance(each, tuple) else [each])
            for path, each in self.files.items()
        }

    def _in_root(self, name: str, manifest: Manifest) -> None:
        self.files[f"root/{name}.yaml"] = manifest
        self.root["resources"].append(f"{name}.yaml")

    def _apply(self, name: str, folder: str, **of_flux: Any) -> None:
        if self.engine == "flux":
            sources = [{"kind": "ConfigMap", "name": "site"}, {"kind": "Secret", "name": "site"}]
            self._in_root(name, parts.flux(name, folder, postBuild={"substituteFrom": sources}, **of_flux))
        elif self.engine == "argo":
            self._in_root(name, parts.application(name, {"path": folder}))
        else:
            self.roots.append(folder)

    def _value(self, name: str, value: str) -> str:
        """Return the value, or a Flux variable that has it."""
        if self.engine != "flux" or self.maybe(0.5):
            return value
        self.variables[name] = value
        return f"${{{name}:={value}}}" if self.maybe(0.3) else f"${{{name}}}"

    def _variable_sources(self) -> None:
        secret = {name: value for name, value in self.variables.items() if self.maybe()} | {"TOKEN": "token-1"}
        plain = {name: value for name, value in self.variables.items() if name not in secret or self.maybe(0.2)}
        plain |= {"ZONE": "zone-1"}
        self._in_root("secret", parts.encrypted("site", **secret))
        if self.maybe():
            self.files["root/site.env"] = "".join(f"{name}={value}\n" for name, value in plain.items())
            entry = {
                "name": "site",
                "namespace": "default",
                "envs": ["site.env"],
                "options": {"disableNameSuffixHash": True},
            }
            self.root["configMapGenerator"] = [entry]
        else:
            self._in_root("site", parts.config_map("site", **plain))
        if self.maybe(0.25):
            self._replace(
                self.root, "root", self.random.choice(sorted(plain.items())), {"kind": "ConfigMap", "name": "site"}
            )

    def _replace(self, build: Manifest, folder: str, field: tuple[str, str], select: Manifest, path: str = "") -> None:
        """Let a replacement copy a value from a ConfigMap that is not applied."""
        key, value = field
        source = parts.config_map(f"from-{key.lower()}", value=value)
        source["metadata"]["annotations"] = {"config.kubernetes.io/local-config": "true"}
        self.files[f"{folder}/from-{key.lower()}.yaml"] = source
        build["resources"].append(f"from-{key.lower()}.yaml")
        replacement = {
            "source": {"kind": "ConfigMap", "name": source["metadata"]["name"], "fieldPath": "data.value"},
            "targets": [{"select": select, "fieldPaths": [path or f"data.{key}"]}],
        }
        if self.maybe():
            self.files[f"{folder}/replace-{key.lower()}.yaml"] = replacement
            replacement = {"path": f"replace-{key.lower()}.yaml"}
        build.setdefault("replacements", []).append(replacement)

    def _kustomized_cluster(self) -> None:
        objects = parts.cluster("lab", self._value("VERSION", VERSION), 3, self._value("DOMAIN", "example.org"))
        self.files["base/cluster.yaml"], self.files["base/workers.yaml"] = tuple(objects[:-1]), objects[-1]
        self.files["base/kustomization.yaml"] = {"resources": ["cluster.yaml", "workers.yaml"]}
        build: Manifest = {"resources": ["../base"], "labels": [{"pairs": {"site": "site-1"}}]}
        workers = {"kind": "MachineDeployment"}
        operations = [{"op": "replace", "path": "/spec/replicas", "value": 4}]
        if self.maybe():
            self.files["lab/size.yaml"] = operations
            build["patches"] = [{"path": "size.yaml", "target": workers}]
        if self.maybe():
            patch = parts.item(
                objects[-1]["apiVersion"],
                "MachineDeployment",
                "lab",
                spec={"template": {"spec": {"failureDomain": "rack-1"}}},
            )
            self.files["components/rack/patch.yaml"] = patch
            self.files["components/rack/kustomization.yaml"] = {
                "apiVersion": "kustomize.config.k8s.io/v1alpha1",
                "kind": "Component",
                "patches": [{"path": "patch.yaml"}],
            }
            build["components"] = ["../components/rack"]
        if self.maybe(0.3):
            self._replace(build, "lab", ("version", VERSION), {"kind": "KubeadmControlPlane"}, "spec.version")
        if self.maybe(0.2):
            patch = dumped([[{"op": "add", "path": "/spec/template/spec/failureDomain", "value": "rack-2"}]])
            self.files["lab/transformer.yaml"] = parts.item(
                "builtin", "PatchTransformer", "t", patch=patch, target=workers
            )
            build["transformers"] = ["transformer.yaml"]
        if self.maybe():
            self.files["lab/audit.conf"] = "level 1\n"
            build["secretGenerator"] = [{"name": "audit", "namespace": "default", "files": ["audit.conf"]}]
            if self.maybe(0.7):
                path = "spec/kubeadmConfigSpec/files/contentFrom/secret/name"
                self.files["lab/names.yaml"], build["configurations"] = (
                    parts.names("Secret", "KubeadmControlPlane", path),
                    ["names.yaml"],
                )
        self.files["lab/kustomization.yaml"] = build
        of_flux = {"patches": [{"target": workers, "patch": dumped([operations])}]} if self.maybe(0.3) else {}
        self._apply("lab", "lab", **of_flux)

    def _hosts(self) -> None:
        hosts = [parts.host(number, self._value("BMC", "10.0.0.1")) for number in range(self.random.choice([6, 8]))]
        self.files["hosts/first.yaml"], self.files["hosts/others.yaml"] = hosts[0], tuple(hosts[1:])
        build: Manifest = {"resources": ["first.yaml", "others.yaml"]}
        if self.maybe(0.3):
            self._replace(build, "hosts", ("online", "true"), {"name": "host-0"}, "spec.online")
        self.files["hosts/kustomization.yaml"] = build
        if self.maybe():
            self.files["lab/kustomization.yaml"]["resources"].append("../hosts")
        else:
            self._apply("hosts", "hosts")

    def _application(self) -> None:
        self.files["web/deployment.yaml"] = parts.deployment("web", f"web:{self._value('TAG', '1.0.0')}")
        self.files["web/service.yaml"] = parts.item("v1", "Service", "web", spec={"ports": [{"port": 80}]})
        self.files["web/web.env"] = "LEVEL=level-1\n"
        build = {
            "resources": ["deployment.yaml", "service.yaml"],
            "configMapGenerator": [{"name": "web", "namespace": "default", "envs": ["web.env"]}],
        }
        self.files["web/kustomization.yaml"] = build | (
            {"images": [{"name": "web", "newTag": "2.0.0"}]} if self.maybe() else {}
        )
        if self.maybe(0.25):
            self.files["lab/kustomization.yaml"]["resources"].append("../web")
        else:
            self._apply("web", "web")

    def _chart(self) -> None:
        """Add a second cluster, from a chart that is in the repository or in a registry."""
        values = {"version": VERSION, "workers": 3, "note": "note-1"}
        is_local = self.engine == "hand" or self.maybe(0.6)
        folder = "edge/charts/edge" if self.engine == "hand" else "charts/edge"
        if is_local:
            text = dumped(parts.cluster("edge", "THE_VERSION", "THE_SIZE"))
            text = text.replace("THE_VERSION", '{{ include "version" . }}').replace("THE_SIZE", "{{ .Values.workers }}")
            self.files[f"{folder}/templates/cluster.yaml"] = text
            self.files[f"{folder}/templates/note.yaml"] = dumped([parts.config_map("note", note="{{ .Values.note }}")])
            self.files[f"{folder}/templates/_version.tpl"] = (
                '{{- define "version" }}{{ .Values.version | default .Chart.AppVersion }}{{ end }}\n'
            )
            self.files[f"{folder}/Chart.yaml"] = {
                "apiVersion": "v2",
                "name": "edge",
                "version": "0.1.0",
                "appVersion": VERSION,
            }
            self.files[f"{folder}/values.yaml"] = {"workers": 3, "note": "note-1"}
            values = dict(self.random.sample(sorted(values.items()), 2))
        if self.engine == "flux":
            self._release(
                values,
                {"chart": f"./{folder}", "sourceRef": parts.SOURCE}
                if is_local
                else {"chart": "edge", "version": "1.0.0", "sourceRef": CHARTS},
            )
            return
        self.files["edge/values.yaml"] = values
        if self.engine == "hand":
            self.files["edge/kustomization.yaml"] = {
                "helmCharts": [{"name": "edge", "releaseName": "edge", "valuesFile": "values.yaml"}]
            }
            self.roots.append("edge")
            return
        chart = (
            {"path": folder}
            if is_local
            else {"repoURL": "https://charts.example.org", "chart": "edge", "targetRevision": "1.0.0"}
        )
        self._in_root(
            "edge",
            parts.application(
                "edge", chart | {"helm": {"valueFiles": ["$values/edge/values.yaml"]}}, {"ref": "values"}
            ),
        )

    def _release(self, values: Manifest, chart: Manifest) -> None:
        build: Manifest = {"namespace": "default", "resources": ["release.yaml"]}
        how = self.random.choice(["inline", "plain", "ConfigMap", "Secret"])
        spec: Manifest = {"valuesFrom": [{"kind": "Secret" if how == "Secret" else "ConfigMap", "name": "values"}]}
        if how == "inline":
            spec = {"values": values | ({"version": self._value("EDGE", VERSION)} if "version" in values else {})}
            if self.maybe(0.3):
                self._replace(
                    build,
                    "edge",
                    ("any", VERSION),
                    {"kind": "HelmRelease"},
                    f"spec.values.{min(values.keys() - {'workers'})}",
                )
        elif how == "plain":
            self.files["edge/settings.yaml"] = parts.config_map("values", **{"values.yaml": dumped([values])})
            build["resources"].append("settings.yaml")
        else:
            self.files["edge/values.yaml"], self.files["edge/names.yaml"] = (
                values,
                parts.names(how, "HelmRelease", "spec/valuesFrom/name"),
            )
            build[f"{how[0].lower()}{how[1:]}Generator"] = [{"name": "values", "files": ["values.yaml"]}]
            build["configurations"] = ["names.yaml"]
        self.files["edge/release.yaml"], self.files["edge/kustomization.yaml"] = (
            parts.release("edge", chart, **spec),
            build,
        )
        self._apply("edge", "edge")


class _Dumper(yaml.CSafeDumper):
    def ignore_aliases(self, data: Any) -> bool:
        return True


def dumped(documents: Any) -> str:
    return yaml.dump_all(documents, Dumper=_Dumper, sort_keys=False, width=1000)


def edited(repository: Repository, random: Random) -> tuple[str, str | None]:
    """Return a file and its new text, which is None if it is deleted. The edit knows nothing of what the file means."""
    paths = sorted(repository.files)
    (path,) = random.choices(paths, [1 if "web" in each or "kustomization" in each else 2 for each in paths])
    content = repository.files[path]
    if random.random() < 0.03:
        return path, None
    if isinstance(content, str):
        return path, _another(content, random)
    documents = [deepcopy(each) for each in (content if isinstance(content, tuple) else [content])]
    places = list(_places(documents))
    scalars = [
        (parent, key)
        for parent, key in places
        if not isinstance(parent[key], dict | list) and key not in ("apiVersion", "kind")
    ]
    numbered = [(parent, key) for parent, key in scalars if re.search(r"\d|True|true", str(parent[key]))]
    how = random.random()
    if how < 0.3:
        listed = [(parent, key) for parent, key in places if isinstance(key, int)]
        parent, key = random.choice(listed if how < 0.18 else places)
        del parent[key]
    else:
        parent, key = random.choice(numbered if numbered and how < 0.88 else scalars)
        parent[key] = _other(parent[key], random)
    return path, dumped(documents)


def _places(value: Any) -> Iterator[tuple[Any, Any]]:
    for key in value if isinstance(value, dict) else range(len(value)) if isinstance(value, list) else ():
        yield value, key
        yield from _places(value[key])


def _other(value: Any, random: Random) -> Any:
    if isinstance(value, bool):
        return not value
    if isinstance(value, int):
        return value + random.choice([-1, 1])
    return "false" if value == "true" else _another(value, random)


def _another(text: str, random: Random) -> str:
    """Return the text with one digit changed, or else a letter more."""
    digits = [each.start() for each in re.finditer(r"\d", text)]
    if not digits:
        return re.sub(r"(\w)(\W*)$", r"\1x\2", text)
    at = random.choice(digits)
    return f"{text[:at]}{(int(text[at]) + random.choice([1, 9])) % 10}{text[at + 1 :]}"
