"""Unit tests for kustomize's generators and transformers: generated objects, names, namespaces and labels."""

from typing import Any

import pytest

from guards.shared.located import SourceLocation, YamlNode, to_node
from guards.shared.yaml_reading import parse_documents
from workflows.gitops.kustomize import generators, transforms
from workflows.gitops.kustomize.merge import KustomizeError, MissingTarget
from workflows.gitops.kustomize.patches import apply_patch
from workflows.gitops.objects import Object

HERE, THERE = SourceLocation("lab/f.yaml", 1), SourceLocation("lab/kustomization.yaml", 7)


def item(kind: str, name: str = "x", version: str = "v1", **more: Any) -> Object:
    metadata = {"name": name} | more.pop("metadata", {})
    return Object(to_node({"apiVersion": version, "kind": kind, "metadata": metadata, **more}, HERE))


def entry(content: Any) -> YamlNode:
    return to_node(content, THERE)


@pytest.mark.parametrize(
    ("given", "options", "metadata", "data"),
    [
        ({"name": "x"}, None, {"name": "x-<hash>"}, {}),
        ({"name": "x", "namespace": "a"}, {}, {"name": "x-<hash>", "namespace": "a"}, {}),
        ({"name": "x", "behavior": "merge"}, None, {"name": "x"}, {}),
        ({"name": "x", "behavior": "replace"}, None, {"name": "x-<hash>"}, {}),
        ({"name": "x", "options": {"disableNameSuffixHash": True}}, None, {"name": "x"}, {}),
        ({"name": "x"}, {"disableNameSuffixHash": True}, {"name": "x"}, {}),
        ({"name": "x", "literals": ["a=b=c", "d="]}, None, {"name": "x-<hash>"}, {"a": "b=c", "d": ""}),
        ({"name": "x", "files": ["dir/a", "k=dir/b"], "envs": ["e"]}, None, {"name": "x-<hash>"}, {"a": "", "k": ""}),
        ({"name": "x", "literals": ["a=b"], "files": ["c"]}, None, {"name": "x-<hash>"}, {"a": "b", "c": ""}),
    ],
)
def test_generated_config_map_has_the_expected_name_and_data(
    given: Any, options: Any, metadata: dict[str, str], data: dict[str, str]
) -> None:
    made = generators.generate_object("ConfigMap", entry(given), None if options is None else entry(options))
    assert made.plain_data == {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data}
    assert made.former_names == ((given.get("namespace", ""), "x"),)


def test_generated_object_has_the_file_and_line_of_its_generator_entry() -> None:
    made = generators.generate_object("ConfigMap", entry({"name": "x", "literals": ["a=b"]}), None)
    assert [made.place(*path) for path in ((), ("data",), ("data", "a"), ("metadata", "name"))] == [THERE] * 4


@pytest.mark.parametrize(
    ("behavior", "there", "data"),
    [
        ("", [], {"b": "2"}),
        ("create", [], {"b": "2"}),
        ("merge", ["x"], {"a": "1", "b": "2"}),
        ("replace", ["x"], {"b": "2"}),
    ],
)
def test_behavior_field_decides_whether_a_generator_creates_merges_or_replaces_a_config_map(
    behavior: str, there: list[str], data: dict[str, str]
) -> None:
    items = [item("ConfigMap", "other", data={"c": "3"}), *(item("ConfigMap", name, data={"a": "1"}) for name in there)]
    made = generators.generate_object(
        "ConfigMap", entry({"name": "x", "behavior": behavior, "literals": ["b=2"]}), None
    )
    found = generators.add_generated_object(items, made, behavior)
    assert [each.plain_data["data"] for each in found] == [{"c": "3"}, data]


def test_generator_fails_on_a_duplicate_object_a_duplicate_key_or_a_merge_without_a_target() -> None:
    made = generators.generate_object("ConfigMap", entry({"name": "x"}), None)
    with pytest.raises(KustomizeError, match="ConfigMap x exists already"):
        generators.add_generated_object([item("ConfigMap")], made, "")
    with pytest.raises(MissingTarget, match="behavior merge needs one ConfigMap x-<hash>, and there are 0"):
        generators.add_generated_object([item("Secret")], made, "merge")
    with pytest.raises(KustomizeError, match="ConfigMap x has the key 'a' twice"):
        generators.generate_object("ConfigMap", entry({"name": "x", "literals": ["a=1"], "files": ["dir/a"]}), None)


def test_file_paths_are_extracted_from_kustomize_generators_and_ksops_manifests() -> None:
    given = entry({"files": ["dir/a", "k=dir/b"], "envs": ["e"], "env": "old"})
    found = [(key, file) for _, key, file in generators.list_source_files(given)]
    assert found == [("a", "dir/a"), ("k", "dir/b"), ("", "e"), ("", "old")]
    ksops = item("ksops", files=["a.yaml"], secretFrom=[{"files": ["k=../b"], "envs": ["c"], "binaryFiles": ["d"]}])
    assert [file for _, file in generators.encrypted_files(ksops)] == ["lab/a.yaml", "b", "lab/c", "lab/d"]


def test_duplicate_object_is_kept_once_and_reported_with_first_location() -> None:
    first, again, other = item("A"), item("A", metadata={"namespace": "default"}), item("A", version="v2")
    there = {transforms.object_identity(first): first}
    twice = generators.add_unique_objects(there, [again, other])
    assert list(there.values()) == [first, other]
    assert [(one, text) for one, text in twice] == [(again, "A default/x is there already, from lab/f.yaml:1")]


@pytest.mark.parametrize(
    ("thing", "after", "told"),
    [
        (item("Pool", version="g.io/v1"), {"name": "x", "namespace": "lab"}, False),
        (item("Pool", version="g.io/v1", metadata={"namespace": "a"}), {"name": "x", "namespace": "lab"}, True),
        (item("Pool", version="g.io/v1", metadata={"namespace": "lab"}), {"name": "x", "namespace": "lab"}, False),
        (item("ServerClass", metadata={"namespace": "a"}), {"name": "x", "namespace": "lab"}, False),
        (item("Namespace"), {"name": "lab"}, False),
        (item("Node"), {"name": "x"}, False),
        (item("ClusterRole", version="rbac.authorization.k8s.io/v1"), {"name": "x"}, False),
    ],
)
def test_kustomize_namespace_transformer_records_each_object_that_it_moves_out_of_another_namespace(
    thing: Object, after: dict[str, str], told: bool
) -> None:
    (found,), moves = transforms.set_namespace([thing], YamlNode("lab", THERE))
    assert found.plain_data["metadata"] == after
    assert [move.manifest for move in moves] == [thing] * told


@pytest.mark.parametrize(
    ("kind", "name"), [("Pool", "a-x-b"), *((kind, "x") for kind in sorted(transforms.NEVER_RENAMED_KINDS))]
)
def test_name_prefix_and_suffix_apply_to_all_kinds_except_crds_api_services_and_namespaces(
    kind: str, name: str
) -> None:
    found = transforms.add_name_affixes(item(kind), "a-", "-b")
    assert found.name == name
    assert ("", "x") in {*found.former_names, (found.namespace, found.name)}


def test_replicas_transformer_applies_only_to_scalable_kinds() -> None:
    items = [item("Deployment", spec={"a": 1, "replicas": 1}), item("Deployment", "y"), item("Pool")]
    found = transforms.set_replicas(items, entry({"name": "x", "count": 3}))
    assert [each.plain_data.get("spec") for each in found] == [{"a": 1, "replicas": 3}, None, None]
    assert transforms.set_replicas(items, entry({"name": "y"}))[1].plain_data["spec"] == {"replicas": 0}
    with pytest.raises(MissingTarget, match="fits none of Deployment, Repl"):
        transforms.set_replicas(items[2:], entry({"name": "x", "count": 3}))
    (again,) = transforms.set_replicas(
        [transforms.add_name_affixes(items[0], "a-", "")], entry({"name": "x", "count": 3})
    )
    assert (again.name, again.former_names) == ("a-x", (("", "x"),)), "it is known by both names"


@pytest.mark.parametrize("spec", ["text", 3, ["a"]])
def test_replicas_transformer_refuses_a_spec_that_is_no_mapping(spec: object) -> None:
    with pytest.raises(KustomizeError, match=r"cannot scale Deployment x: its spec at .* is no mapping"):
        transforms.set_replicas([item("Deployment", spec=spec)], entry({"name": "x", "count": 3}))


def test_kustomization_labels_override_existing_labels() -> None:
    thing = item("Pool", metadata={"labels": {"a": "1", "b": "1"}})
    content = entry({"labels": [{"pairs": {"a": "2"}}, {"pairs": {"c": "3"}}], "commonLabels": {"c": "4"}})
    assert transforms.add_labels(thing, content).plain_data["metadata"]["labels"] == {"a": "2", "b": "1", "c": "4"}
    assert transforms.add_metadata_entries(thing, "annotations", entry({"n": "1"}).entries()).plain_data["metadata"][
        "annotations"
    ] == {"n": "1"}
    assert transforms.add_metadata_entries(thing, "annotations", {}) is thing


def test_annotation_values_are_converted_to_strings() -> None:
    given = {"metadata": {"annotations": {"a": -1, "b": True, "c": None, "d": "x"}, "labels": {"e": 1}}}
    assert transforms.stringify_metadata(to_node(given, HERE), "annotations").to_python() == {
        "metadata": {"annotations": {"a": "-1", "b": "true", "c": "null", "d": "x"}, "labels": {"e": 1}}
    }


POOL = {"apiVersion": "g.io/v1", "kind": "Pool"}


@pytest.mark.parametrize(
    ("options", "metadata", "after"),
    [
        (None, {"name": "y", "namespace": "b", "labels": {"a": 1}}, ("Pool", {"name": "x", "labels": {"a": "1"}})),
        ({"allowNameChange": True}, {"name": "y"}, ("Pool", {"name": "y"})),
        ({"allowKindChange": True}, {"name": "y"}, ("Other", {"name": "x"})),
        ({"allowNameChange": False, "allowKindChange": False}, {"name": "y"}, ("Pool", {"name": "x"})),
    ],
)
def test_merge_patch_changes_a_name_or_kind_only_with_allow_name_change_or_allow_kind_change(
    options: Any, metadata: dict[str, Any], after: tuple[str, Any]
) -> None:
    patch = entry({"apiVersion": "v9", "kind": "Other", "metadata": metadata})
    things = [item("Pool", version="g.io/v1"), item("Third")]
    found = apply_patch(things, entry({"kind": "Pool"}), patch, entry(options) if options else None)
    assert (found[0].kind, found[0].plain_data["metadata"]) == after
    assert (found[0].version, found[1]) == ("v1", things[1])


@pytest.mark.parametrize(
    ("patch", "why"),
    [
        (POOL | {"metadata": {"name": "z"}}, "there is no g.io/v1 Pool z to patch$"),
        (
            POOL | {"apiVersion": "g.io/v2", "metadata": {"name": "x"}},
            "no g.io/v2 Pool x to patch; there is g.io/v1 Pool x",
        ),
        (POOL, "no kind or no metadata.name"),
        ({"metadata": {"name": "x"}}, "no kind or no metadata.name"),
        ([{"op": "remove", "path": "/spec"}], "there is no target"),
        ("text", "neither an object nor a list"),
    ],
)
def test_patch_without_a_target_raises_an_error_unless_it_names_an_existing_object(patch: Any, why: str) -> None:
    with pytest.raises(KustomizeError, match=why):
        apply_patch([item("Pool", version="g.io/v1"), item("Third")], None, entry(patch))


def test_json_patch_changes_only_the_targeted_objects() -> None:
    """A JSON patch converts annotation values to strings, as a merge patch does."""
    things = [item("Pool"), item("Third")]
    patch = entry([{"op": "add", "path": "/metadata/annotations", "value": {"a": 5}}])
    found = apply_patch(things, entry({"kind": "Pool"}), patch)
    assert found[0].plain_data["metadata"] == {"name": "x", "annotations": {"a": "5"}}
    assert found[1] is things[1]


@pytest.mark.parametrize(("target", "labels"), [(None, {"b": 5}), ({"kind": "Pool"}, {"b": "5"})])
def test_kustomize_patch_without_a_target_turns_numbers_into_strings_in_annotations_but_not_in_labels(
    target: Any, labels: Any
) -> None:
    patch = entry(
        {"apiVersion": "v1", "kind": "Pool", "metadata": {"name": "x", "annotations": {"a": 5}, "labels": {"b": 5}}}
    )
    (found,) = apply_patch([item("Pool")], target and entry(target), patch)
    assert found.plain_data["metadata"] == {"name": "x", "annotations": {"a": "5"}, "labels": labels}


def test_patch_is_rejected_as_ambiguous_if_two_objects_had_its_target_name_before_being_renamed() -> None:
    """Two objects had the same name before two overlays gave them different prefixes, so a patch for that name is
    ambiguous.
    """
    things = [transforms.add_name_affixes(item("Pool"), prefix, "") for prefix in ("a-", "b-")]
    with pytest.raises(KustomizeError, match="2 objects are meant by Pool x"):
        apply_patch(things, None, entry({"apiVersion": "v1", "kind": "Pool", "metadata": {"name": "x"}}))
    found = apply_patch(things, None, entry({"apiVersion": "v1", "kind": "Pool", "metadata": {"name": "b-x"}, "a": 1}))
    assert [each.plain_data.get("a") for each in found] == [None, 1]


def test_name_and_label_transformers_keep_the_source_file_and_line_of_existing_metadata() -> None:
    (document,) = parse_documents("kind: Pool\nmetadata:\n  name: x\n  labels: {a: b}\n", "x.yaml")
    found = transforms.add_metadata_entries(
        transforms.add_name_affixes(Object(document), "a-", ""), "labels", entry({"c": "d"}).entries()
    )
    paths = (("metadata",), ("metadata", "name"), ("metadata", "labels"), ("metadata", "labels", "c"))
    assert [found.place(*path) for path in paths] == [
        SourceLocation("x.yaml", 2),
        SourceLocation("x.yaml", 3),
        SourceLocation("x.yaml", 4),
        THERE,
    ]
