"""Config file validation: each error is one line with the file, the key, and the actual and expected value."""

import json
import re
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml

from guards.kube.access import pluralize_kind
from workflows.site import Site, SiteError, load, schema
from workflows.site.sections.forms import PATTERN_DESCRIPTIONS


@pytest.fixture
def refused(tmp_path: Path, repository: Path) -> Callable[[Callable[[Any], Any]], str]:
    """Return a function that changes the example config, loads it, and returns the error without the file name."""

    def text(change: Callable[[Any], Any]) -> str:
        document = yaml.safe_load((repository / "tests/support/defaults/rollout.yaml").read_text())
        change(document)
        path = tmp_path / "site.yaml"
        path.write_text(yaml.safe_dump(document))
        with pytest.raises(SiteError) as caught:
            load(path)
        message = str(caught.value)
        assert message.startswith(f"{path}: ")
        return re.sub(rf"{re.escape(str(path))}:(\d+:)? ", "", message)

    return text


CASES: dict[str, tuple[Callable[[Any], Any], str]] = {
    "unknown key": (
        lambda d: d.update(imgae={}),
        "imgae: unknown key, did you mean image?",
    ),
    "unknown key inside": (
        lambda d: d["clusters"][0]["workers"][0].update(size=3),
        "clusters[0].workers[0].size: unknown key, expected one of name, replicas, version, talosVersion, "
        "machineTemplate, strategicPatches",
    ),
    "key one level too high": (
        lambda d: d.update(workloads=True),
        "workloads: unknown key here; move it under `preconditions`",
    ),
    "key one level too low": (
        lambda d: d["clusters"][0].update(backstop=True),
        "clusters[0].backstop: unknown key here; move it to the top level",
    ),
    "key of the top-level section": (
        lambda d: d["clusters"][0].update(preconditions={"workloads": True}),
        "clusters[0].preconditions.workloads: unknown key here, expected one of waive; "
        "move it under the top-level `preconditions`",
    ),
    "misspelled key that exists elsewhere": (
        lambda d: d.update(cluster=[]),
        "cluster: unknown key, did you mean clusters? If not, move it",
    ),
    "missing": (lambda d: d["image"].pop("tag"), "image.tag: missing"),
    "number for text": (
        lambda d: d["image"].update(tag=0.1),
        "image.tag: seen 0.1, expected a string",
    ),
    "text for number": (
        lambda d: d["clusters"][0]["workers"][0].update(replicas="4"),
        "clusters[0].workers[0].replicas: seen '4', expected an integer",
    ),
    "upper case": (
        lambda d: d["clusters"][0].update(name="Homelab"),
        "clusters[0].name: seen 'Homelab', expected up to 63 lowercase letters, digits and hyphens",
    ),
    "version without v": (
        lambda d: d["clusters"][0]["controlPlane"].update(version="1.36.1"),
        "clusters[0].controlPlane.version: seen '1.36.1', expected a version like v1.36.1",
    ),
    "two control planes": (
        lambda d: d["clusters"][0]["controlPlane"].update(replicas=2),
        "clusters[0].controlPlane.replicas: seen 2, expected 3 or more",
    ),
    "no clusters": (lambda d: d.update(clusters=[]), "the file: clusters: empty, expected at least one"),
    "twin clusters": (
        lambda d: d["clusters"].append(d["clusters"][0] | {"overlay": None}),
        "the file: clusters: default/homelab listed more than once",
    ),
    "twin overlays": (
        lambda d: d["clusters"].append(d["clusters"][0] | {"name": "other"}),
        "the file: overlays: homelab listed more than once",
    ),
    "twin workers": (
        lambda d: d["clusters"][0]["workers"].append(d["clusters"][0]["workers"][0]),
        "clusters[0]: workers: homelab-workers listed more than once",
    ),
    "reserved overlay": (
        lambda d: d["clusters"][0].update(overlay="argo-workflows"),
        "clusters[0]: overlay 'argo-workflows' is reserved for the orchestrator; choose another folder",
    ),
    "overlay without pools": (
        lambda d: d["clusters"][0].pop("workers"),
        "clusters[0]: an overlay needs controlPlane and workers; for a cluster without any, write `workers: []`",
    ),
    "no infrastructure": (
        lambda d: d["clusters"][0].update(infrastructure=[]),
        "clusters[0]: infrastructure: empty, expected at least one",
    ),
    "unknown key of the infrastructure": (
        lambda d: d["clusters"][0]["infrastructure"].update(kind="MetalMachine"),
        "clusters[0].infrastructure.kind: unknown key, expected one of group, version, machines, templates",
    ),
    "template of other machines": (
        lambda d: d["clusters"][0]["infrastructure"].update(templates="DevMachineTemplate"),
        "clusters[0].infrastructure: templates is 'DevMachineTemplate', expected 'MetalMachineTemplate'",
    ),
    "digest": (lambda d: d["image"].update(digest="sha256:12"), "image.digest: seen 'sha256:12', expected "),
    "plaintext secret": (
        lambda d: d.update(secrets=["talos.yaml"]),
        "secrets[0]: seen 'talos.yaml', expected ",
    ),
    "two buses": (
        lambda d: d.update(events={"eventBus": {"jetstream": {"version": "2.10.29", "replicas": 2}}}),
        "events.eventBus.jetstream: replicas is 2, which Argo Events refuses: expected 1, or at least 3",
    ),
    "unknown key of the bus": (
        lambda d: d.update(events={"eventBus": {"jetstream": {"version": "2.10.29", "size": "1Gi"}}}),
        "events.eventBus.jetstream.size: unknown key, expected one of version, replicas, volumeSize",
    ),
    "no bus": (lambda d: d.update(events={"eventBus": 3}), "events.eventBus: seen 3, expected "),
    "no window": (
        lambda d: d.update(windows=["saturday"]),
        "windows[0]: 'saturday' is not a maintenance window: it has no start time as HH:MM; "
        "write for example sat,sun 22:00 6h Europe/Berlin",
    ),
    "a zone that is none": (
        lambda d: d.update(windows=["22:00 6h Europe/Berlinn"]),
        "windows[0]: '22:00 6h Europe/Berlinn': unknown time zone Europe/Berlinn, expected one like Europe/Berlin",
    ),
    **{
        f"the zone {zone[:20]}": (
            lambda d, zone=zone: d.update(windows=[f"22:00 6h {zone}"]),
            f"windows[0]: '22:00 6h {zone}': unknown time zone",
        )
        for zone in ("Europe", "America/Argentina", "Europe/", "Europe//Berlin", "UTC/x", "leapseconds", "A" * 300)
    },
    "the zone of this machine": (
        lambda d: d["clusters"][0].update(windows=["22:00 6h localtime"]),
        "clusters[0].windows[0]: '22:00 6h localtime': localtime is another time zone in a pod",
    ),
    "unknown key of the site": (
        lambda d: d.update(holidays=[]),
        "holidays: unknown key, expected one of argo, image, clusters, enforce, preconditions, "
        "hosts, protect, clusterApiUser, soak, "
        "approval, storage, volumes, checks, hooks, tryHooks, "
        "maxConcurrentClusters, controlPlaneProvider, "
        "syncPeriod, parameters, podTemplate, "
        "remediation, notify, events, windows, bundle, backstop, backstopPing, serviceAccounts, customize, monitoring, "
        "secrets, defaults",
    ),
}


GRANTS_TOO_MUCH = {
    "core": ("", "Secret"),
    "core machines": ("", "MetalMachine"),
    "all groups": ("*", "MetalMachine"),
    "rbac": ("rbac.authorization.k8s.io", "ClusterRole"),
    "Cluster API itself": ("cluster.x-k8s.io", "Machine"),
    "not a label alone": ("infrastructure", "MetalMachine"),
    "no dot before the domain": ("infrastructure-cluster.x-k8s.io", "MetalMachine"),
    "infrastructure somewhere": ("rbac.infrastructure.cluster.x-k8s.io", "MetalMachine"),
    "an empty label": ("infrastructure..x-k8s.io", "MetalMachine"),
    "upper case": ("infrastructure.Cluster.x-k8s.io", "MetalMachine"),
    "too long": ("infrastructure." + "a." * 120 + "io", "MetalMachine"),
    "a label too long": ("infrastructure." + "a" * 64, "MetalMachine"),
    "a line end": ("infrastructure.cluster.x-k8s.io\n", "MetalMachine"),
    "YAML": ("a\nb: {{=1}}", "MetalMachine"),
    "Argo": ("infrastructure.{{workflow.name}}.io", "MetalMachine"),
    "secrets": ("infrastructure.cluster.x-k8s.io", "Secret"),
    "all kinds": ("infrastructure.cluster.x-k8s.io", "*"),
    "a resource": ("infrastructure.cluster.x-k8s.io", "metalmachines"),
    "a subresource": ("infrastructure.cluster.x-k8s.io", "Metal/status"),
    "a kind with a line end": ("infrastructure.cluster.x-k8s.io", "MetalMachine\n"),
}


@pytest.mark.parametrize("case", GRANTS_TOO_MUCH)
def test_config_fails_to_load_if_its_infrastructure_setting_names_an_unrelated_api_group_or_kind(
    case: str, refused: Callable[[Callable[[Any], Any]], str]
) -> None:
    group, kind = GRANTS_TOO_MUCH[case]
    words = {"group": group, "machines": kind, "templates": f"{kind}Template"}

    text = refused(lambda document: document["clusters"][0]["infrastructure"].update(words))

    assert "clusters[0].infrastructure" in text
    assert repr(group) in text or repr(kind) in text


@pytest.mark.parametrize("group", ["infrastructure.cluster.x-k8s.io", "infrastructure.example.com", "infrastructure.x"])
def test_config_validation_accepts_api_groups_that_start_with_infrastructure(group: str, repository: Path) -> None:
    document = load(repository / "tests/support/defaults/rollout.yaml").model_dump(by_alias=True)
    document["clusters"][0]["infrastructure"][0]["group"] = group
    assert [kind.group for kind in Site.model_validate(document).infrastructure_in("default")] == [group]


@pytest.mark.parametrize(
    ("kind", "resource"),
    [("MetalMachine", "metalmachines"), ("Proxy", "proxies"), ("Ray", "rays"), ("Glass", "glasses"), ("Box", "boxes")],
)
def test_api_resource_name_is_the_lowercase_plural_of_the_kind(kind: str, resource: str) -> None:
    assert pluralize_kind(kind) == resource


def test_infrastructure_key_in_the_config_accepts_a_single_entry_in_place_of_a_list(repository: Path) -> None:
    document = load(repository / "tests/support/defaults/rollout.yaml").model_dump(by_alias=True)
    listed = Site.model_validate(document)
    (document["clusters"][0]["infrastructure"],) = document["clusters"][0]["infrastructure"]
    assert Site.model_validate(document) == listed


@pytest.mark.parametrize("case", CASES)
def test_invalid_config_reports_key_and_reason(case: str, refused: Callable[[Callable[[Any], Any]], str]) -> None:
    change, expected = CASES[case]

    first, problem = refused(change).split("\n", 1)

    assert first == "1 error"
    assert problem.startswith(f"  {expected}")


def test_all_config_errors_are_reported_at_once(refused: Callable[[Callable[[Any], Any]], str]) -> None:
    def change(document: Any) -> None:
        document["image"]["tag"] = 1
        document["argo"]["namespace"] = "Argo"

    lines = refused(change).splitlines()

    assert lines[0] == "2 errors"
    assert [line.split(":")[0].strip() for line in lines[1:]] == ["argo.namespace", "image.tag"]


BAD = """\
image:
  tga: 0.1.0
clusters:
- name: Home
  infrastructure:
    version: v1beta2
    machines: DevMachine
    templates: DevMachineTemplate
    kind: x
- name: lab
  workers:
  - name: lab-workers
  overlay: lab
"""


def test_config_errors_include_line_numbers(tmp_path: Path) -> None:
    """Each error gives the line of the invalid key, or of its parent object if the key is missing."""
    path = tmp_path / "rollout.yaml"
    path.write_text(BAD)

    with pytest.raises(SiteError) as caught:
        load(path)

    said = [line.removeprefix(f"  {path}:") for line in str(caught.value).splitlines()[1:]]
    assert said == [
        "1: image.tag: missing",
        "2: image.tga: unknown key, did you mean tag?",
        "4: clusters[0].name: seen 'Home', expected up to 63 lowercase letters, digits and hyphens",
        "9: clusters[0].infrastructure.kind: unknown key, expected one of group, version, machines, templates",
        "12: clusters[1].workers[0].replicas: missing",
        "12: clusters[1].workers[0].version: missing",
        "12: clusters[1].workers[0].talosVersion: missing",
        "12: clusters[1].workers[0].machineTemplate: missing",
    ]


def constraints(schema: Any) -> Iterator[tuple[str, Any]]:
    """Yield every (key, value) pair in a JSON schema, at any depth."""
    if isinstance(schema, dict):
        yield from schema.items()
    for part in schema.values() if isinstance(schema, dict) else schema if isinstance(schema, list) else ():
        yield from constraints(part)


def test_every_schema_constraint_has_an_error_message() -> None:
    """Every pattern, bound and type in the config schema needs an error message, or reporting it
    would raise KeyError.
    """
    found = list(constraints(json.loads(schema())))

    assert {value for key, value in found if key == "pattern"} == set(PATTERN_DESCRIPTIONS)
    assert {key for key, _ in found} & {"minLength", "maxLength", "minItems", "exclusiveMinimum", "const"} == set()
    assert {value for key, value in found if key == "type"} == {
        "string",
        "integer",
        "boolean",
        "object",
        "array",
        "null",
    }


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("image: {tag: '1'}\nimage: {tag: '2'}\n", ":2: not YAML: key 'image' is given twice"),
        ("image: [", ":2: not YAML: "),
        ("", ": 0 documents, expected one with the keys image and clusters"),
        ("a: 1\n---\nb: 1\n", ": 2 documents, expected one"),
        ("- image\n", ":1: the file: seen a list, expected a mapping"),
    ],
)
def test_loading_the_config_file_fails_unless_it_is_valid_yaml_with_exactly_one_mapping(
    text: str, expected: str, tmp_path: Path
) -> None:
    path = tmp_path / "rollout.yaml"
    path.write_text(text)

    with pytest.raises(SiteError) as caught:
        load(path)

    assert f"{path}{expected}" in str(caught.value)


def test_missing_config_file_is_reported_as_unreadable(tmp_path: Path) -> None:
    with pytest.raises(SiteError, match=r"none\.yaml: cannot be read \(No such file or directory\)$"):
        load(tmp_path / "none.yaml")


def test_minimal_config_loads_with_defaults(tmp_path: Path) -> None:
    path = tmp_path / "rollout.yaml"
    path.write_text(
        "image: {tag: '1.0'}\nclusters:\n"
        "- name: c\n  infrastructure: {version: v1beta2, machines: DevMachine, templates: DevMachineTemplate}\n"
    )

    site = load(path)

    assert isinstance(site, Site)
    assert (site.argo.namespace, site.namespaces, site.image.reference) == (
        "argo",
        ("default",),
        "registry.example.org/capi-rollout/guards:1.0",
    )
    assert not site.remediation.enabled
    assert not site.backstop
    assert [kind.plural for kind in site.infrastructure_in("default")] == ["devmachines"]
