"""Reading rollout.yaml with various encodings and editor habits, and its documented size limits."""

import json
from pathlib import Path

import pytest
import yaml
from jsonschema import Draft202012Validator

from workflows.site import Site, SiteError, load, schema

SITE = """\
image: {tag: "1"}
defaults: {version: v1.34.1, talosVersion: v1.11, machineTemplate: metal}
clusters:
- name: lab
  overlay: lab
  infrastructure: {version: v1alpha3, machines: MetalMachine, templates: MetalMachineTemplate}
  controlPlane: {name: lab-cp, replicas: 3}
  workers:
  - name: lab-workers
    replicas: 2
    strategicPatches:
    - file: time.yaml
"""
TIME = "# Zürich\nmachine:\n  time:\n    servers: [ntp.example.org]\n"


def saved(folder: Path, text: str = SITE, patch: str = TIME, encoding: str = "utf-8", newline: str = "\n") -> Path:
    (folder / "time.yaml").write_text(patch, encoding=encoding, newline=newline)
    (folder / "rollout.yaml").write_text(text, encoding=encoding, newline=newline)
    return folder / "rollout.yaml"


@pytest.fixture
def plain(tmp_path: Path) -> Site:
    return load(saved(tmp_path))


def refusal(path: Path) -> str:
    with pytest.raises(SiteError) as caught:
        load(path)
    return str(caught.value)


@pytest.mark.parametrize("newline", ["\n", "\r\n", "\r"])
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-be"])
def test_config_loads_identically_from_utf8_utf8_with_bom_or_utf16_and_with_lf_or_crlf(
    encoding: str, newline: str, plain: Site, tmp_path: Path
) -> None:
    site = load(saved(tmp_path, encoding=encoding, newline=newline))
    assert site == plain
    assert site.clusters[0].workers[0].strategic_patches == (TIME,)


@pytest.mark.parametrize(
    "text",
    [
        SITE + "notify: {}\n",
        SITE + "  notify: {}\n",
        "x-size: &size {replicas: 2}\n" + SITE.replace("replicas: 2", "<<: *size"),
        SITE.replace("  overlay: lab\n", "  overlay: lab\n  x-owner: [storage team]\n"),
        SITE.replace("defaults: {", "defaults: {x-note: 1, "),
    ],
)
def test_config_loader_ignores_extension_keys_starting_with_x_and_an_empty_notify_section(
    text: str, plain: Site, tmp_path: Path
) -> None:
    assert load(saved(tmp_path, text)) == plain
    assert list(Draft202012Validator(json.loads(schema())).iter_errors(yaml.safe_load(text))) == []


def test_node_selector_label_that_starts_with_x_dash_is_not_dropped_when_the_config_file_is_loaded(
    tmp_path: Path,
) -> None:
    site = load(saved(tmp_path, SITE + "podTemplate: {nodeSelector: {x-zone: a}}\n"))
    assert site.pod_template.node_selector == {"x-zone": "a"}


def test_loading_the_config_fails_if_the_notify_section_lacks_a_receiver_or_has_a_misspelt_key(tmp_path: Path) -> None:
    assert "notify.receiver: missing" in refusal(saved(tmp_path, SITE + "notify: {secret: a}\n"))
    assert "did you mean secret?" in refusal(saved(tmp_path, SITE + "notify: {receiver: ntfy, secrt: a}\n"))


def test_durations_may_have_a_fraction(tmp_path: Path) -> None:
    site = load(saved(tmp_path, SITE + "parameters: {workersTimeout: 1.5h}\nwindows: [sat 22:00 2.5h]\n"))
    parameters = site.parameters_of("default", "lab")
    assert (parameters["workersTimeout"], parameters["windows"]) == ("1.5h", "sat 22:00 2.5h")


@pytest.mark.parametrize("version", ["1.10", '"1.10"'])
def test_talos_version_without_v_prefix_is_rejected_with_an_example(version: str, tmp_path: Path) -> None:
    message = refusal(saved(tmp_path, SITE.replace("v1.11", version)))
    assert "seen '1.10'" in message
    assert "v1.10" in message


def test_error_for_number_in_string_field_shows_original_spelling(tmp_path: Path) -> None:
    assert "image.tag: seen 0.10," in refusal(saved(tmp_path, SITE.replace('"1"', "0.10")))


def test_tab_indentation_error_mentions_the_tab_and_line(tmp_path: Path) -> None:
    message = refusal(saved(tmp_path, patch="machine:\n\ttime: {}\n"))
    assert "time.yaml:2:" in message
    assert "a tab" in message


def nested(levels: int) -> str:
    """Return a YAML document nested `levels` deep, counting the scalar."""
    return "machine: {pods: " + "[" * (levels - 3) + "a" + "]" * (levels - 3) + "}\n"


def test_config_file_with_a_talos_patch_nested_64_levels_deep_loads(tmp_path: Path) -> None:
    assert load(saved(tmp_path, patch=nested(64))).clusters[0].workers[0].strategic_patches == (nested(64),)


ALIAS_CHAIN = "x-0: &a0 []\n" + "".join(f"x-{n}: &a{n} [*a{n - 1}]\n" for n in range(1, 400))


@pytest.mark.parametrize(
    ("text", "patch", "limit"),
    [
        (SITE, nested(65), "64 levels"),
        (SITE, nested(600), "64 levels"),
        (f"{SITE}    - {nested(600)}", TIME, "64 levels"),
        (f"{SITE}    - |\n      {nested(600)}", TIME, "64 levels"),
        (ALIAS_CHAIN + SITE, TIME, "64 levels"),
        (SITE, TIME + "#" * 2**22, "4 MiB"),
        (SITE + "#" * 2**22, TIME, "4 MiB"),
        (f"x-a: &a {'a' * 10_000}\n{SITE}    - machine: {{certSANs: [{'*a, ' * 500}]}}\n", TIME, "4 MiB"),
        (f"x-a: &a [{'a, ' * 999}]\nx-b: [{'*a, ' * 99}]\n---\n" * 6, TIME, "500,000 values"),
    ],
    ids=["patch", "deep patch", "mapping", "text", "aliases", "large patch", "large", "expanded", "values"],
)
def test_input_over_size_or_depth_limit_is_rejected_with_short_message(
    text: str, patch: str, limit: str, tmp_path: Path
) -> None:
    message = refusal(saved(tmp_path, text, patch))
    assert limit in message
    assert len(message) < 500
