"""Each build error is reported once, in full, at the line to fix. kustomize rejects every case listed here."""

from pathlib import Path

import pytest

from tests.support.verify.trees import built
from workflows.gitops.kustomize.build import Build
from workflows.gitops.kustomize.reader import KustomizationReader, folder_contains
from workflows.gitops.repository.documents import DocumentCache
from workflows.gitops.repository.files import Worktree
from workflows.manifests.kustomize import FILE_NAMES

POOL = "apiVersion: g.io/v1\nkind: Pool\nmetadata: {name: x}\n"
FILES = {
    "x.yaml": POOL,
    "base/kustomization.yaml": "resources: []\n",
    "component/kustomization.yaml": "kind: Component\nresources: []\n",
    "broken/kustomization.yaml": "resources:\n- gone.yaml\n",
    "c/kustomization.yaml": "resources: [../broken]\n",
    "d/kustomization.yaml": "resources: [../broken]\n",
    "crowded.yaml": f"{POOL}--- # one more\n{POOL.replace('x', 'y')}--- {{kind: Pool, metadata: {{name: z}}}}\n---\n",
    "broken.yaml": "a: 1\na: 2\n",
    "directive.yaml": f"%YAML 1.1\n---\n{POOL.replace('x', 'y')}",
    "empty.yaml": "# nothing\n",
    "json.yaml": "[{op: add, path: /spec, value: {}}]",
    "list.yaml": "kind: List\napiVersion: v1\nitems:\n- {kind: Pool}\n- metadata: {name: y}\n- 5\n",
    **{f"two/{name}": "resources: []\n" for name in FILE_NAMES},
    "template.yaml": "a: {{ x }}\n",
    "values.yaml": "replicas: 3\n",
    "y.yaml": f"# two\n---\n{POOL.replace('x', 'y')}---\n{POOL.replace('x', 'z')}",
}
HERE = "kustomization.yaml"
WHOLE = "resources: [x.yaml]\n"


def problems(build: Build) -> list[str]:
    return [f"{each.place.path}:{each.place.line} {each.description}" for each in build.findings]


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("resources: [c, d]", ["broken/kustomization.yaml:2 gone.yaml is neither a file nor a kustomization folder in this tree"]),
        (f"{WHOLE}resource: []", [f"{HERE}:2 resource is not a field of a kustomization"]),
        (f"{WHOLE}components: [gone]", [f"{HERE}:2 gone is neither a file nor a kustomization folder in this tree"]),
        (f"{WHOLE}components: [base]", ["base/kustomization.yaml:1 is a Kustomization, used as a Component; it must be in `resources`"]),
        ("resources:\n- x.yaml\n- component", ["component/kustomization.yaml:1 is a Component, used as a Kustomization; it must be in `components`"]),
        ("resources: [two]", ["two/kustomization.yaml:1 is beside two/kustomization.yml, two/Kustomization, must be the only one"]),
        ("resources:\n- x.yaml\n- x.yaml", [f"{HERE}:3 x.yaml: Pool x is there already, from x.yaml:1"]),
        ("resources:\n- x.yaml\n- .", [f"{HERE}:3 . is a kustomization that contains itself"]),
        ("resources:\n- x.yaml\n-", [f"{HERE}:3 an entry is empty, expected a path"]),
        ("resources:\n- crowded.yaml", ["crowded.yaml:8 `---` is not alone on its line"]),
        ("resources:\n- directive.yaml", ["directive.yaml:1 begins with a directive of YAML, which kustomize does not take"]),
        ("resources:\n- list.yaml", [f"list.yaml:{line} {lacks}, and is in `resources` at {HERE}:2" for line, lacks in ((4, "has no metadata.name"), (5, "has no kind"), (6, "is not an object"))]),
        ("resources:\n- template.yaml", [f"{HERE}:2 template.yaml is not YAML: a key that is not text; nothing after it is verified"]),
        ("resources:\n- values.yaml", [f"values.yaml:1 has no kind, and is in `resources` at {HERE}:2"]),
        ("resources:\n- broken.yaml", []),  # its YAML error is already reported
        (f"{WHOLE}generators:\n- gone.yaml", [f"{HERE}:3 gone.yaml is neither a file nor a kustomization folder in this tree"]),
        (f"{WHOLE}configurations:\n- gone.yaml", [f"{HERE}:3 gone.yaml does not exist"]),
        (f"{WHOLE}crds: [gone.yaml]", [f"{HERE}:2 gone.yaml does not exist"]),
        (f"{WHOLE}openapi:\n  path: gone.json", [f"{HERE}:3 gone.json does not exist"]),
        (f"{WHOLE}configMapGenerator:\n- files: []", [f"{HERE}:3 a ConfigMap to generate has no name"]),
        (f"{WHOLE}secretGenerator:\n- name: s\n  literals:\n  - a=b\n  - c", [f"{HERE}:6 a literal has no `=`"]),
        (f"{WHOLE}configMapGenerator:\n- name: c\n  behavior: merge", [f"{HERE}:3 behavior merge needs one ConfigMap c, and there are 0"]),
        (f"{WHOLE}patches:\n- path: gone.yaml", [f"{HERE}:3 patch gone.yaml does not exist"]),
        (f"{WHOLE}patches:\n- path: x.yaml\n  patch: x", [f"{HERE}:3 a patch has `patch` and `path`, must have one of both"]),
        (f"{WHOLE}patches:\n- target: {{kind: Pool}}", [f"{HERE}:3 a patch has neither `patch` nor `path`"]),
        (f"{WHOLE}patches:\n- target: {{kind: Pool}}\n  path: y.yaml", [f"{HERE}:3 has a target and several merge patches, must have one"]),
        (f"{WHOLE}patches:\n- path: y.yaml", ["y.yaml:3 the patch does not fit: there is no g.io/v1 Pool y to patch", "y.yaml:7 the patch does not fit: there is no g.io/v1 Pool z to patch"]),
        (f"{WHOLE}patches: [{{target: {{kind: Pool}}, path: json.yaml}}]", ["json.yaml:1 the patch begins with `[` and is not JSON; write each operation behind a `- `"]),
        (f"{WHOLE}patchesStrategicMerge:\n- empty.yaml", [f"{HERE}:3 patch empty.yaml is empty"]),
        (f"{WHOLE}patchesStrategicMerge:\n- ../empty.yaml", [f"{HERE}:3 ../empty.yaml is not in or below ., as kustomize wants files (folders may be)"]),
        (f"{WHOLE}patchesJson6902:\n- target: {{kind: Pool}}\n  patch: '[]'", [f"{HERE}:3 patchesJson6902 has a target without a name, must have one"]),
        ("resources: [y.yaml]\npatches: [{target: {}, patch: '- {op: replace, path: /metadata/name, value: a}'}]", [f"{HERE}:1 two objects become Pool a"]),
        (f"{WHOLE}replicas:\n- name: x", [f"{HERE}:3 `replicas` of 'x' fits none of Deployment, ReplicaSet, ReplicationController, StatefulSet; patch other kinds"]),
    ],
)  # fmt: skip
def test_each_kustomize_build_error_is_reported_at_its_line(
    text: str, said: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    assert problems(built(Path("."), FILES | {HERE: text})) == said


def test_kustomization_may_list_a_file_by_absolute_path_but_not_a_folder(tmp_path: Path) -> None:
    text = f"resources:\n- {tmp_path}/x.yaml\n- {tmp_path}/base\ncomponents: [gone]"
    found = built(tmp_path, FILES | {HERE: text})
    assert problems(found) == [
        f"{tmp_path}/{HERE}:3 {tmp_path}/base is an absolute path, must be relative",
        f"{tmp_path}/{HERE}:4 gone is neither a file nor a kustomization folder in this tree",
    ]
    assert [item.name for item in found.objects] == ["x"]
    assert found.kustomize_folders == {str(tmp_path)}


@pytest.mark.parametrize(
    ("folder", "path", "inside"),
    [
        (".", "lab", True),
        (".", "../lab", False),
        (".", "/lab", False),
        ("lab", "lab", True),
        ("lab", "lab/x/y", True),
        ("lab", "laboratory/x", False),
        ("lab", ".", False),
        ("..", "../lab", True),
        ("/", "/lab", True),
    ],
)
def test_path_counts_as_inside_a_folder_only_if_it_is_that_folder_or_below_it(
    folder: str, path: str, inside: bool
) -> None:
    assert folder_contains(folder, path) is inside


def test_empty_env_file_of_a_kustomize_generator_gives_empty_text(tmp_path: Path) -> None:
    (tmp_path / "a.env").touch()
    assert KustomizationReader(DocumentCache(Worktree()), restricted=True).read_text(str(tmp_path), "a.env") == ""
