"""Untrusted trees: `verify` reads nothing outside the tree, bounds its work, and cannot be made to
print forged output.
"""

import os
import subprocess
from pathlib import Path

import pytest
from typer.testing import CliRunner

from guards.shared.yaml_reading import InvalidYaml, parse_documents
from tests.support.verify.trees import CLUSTER, KUSTOMIZED, SETTINGS, committed, report, said, texts, written
from workflows.cli import app
from workflows.gitops.findings import VerifyFinding
from workflows.terminal import shell

SECRET = "apiVersion: v1\nkind: Secret\nmetadata: {name: s}\nstringData: {a: hunter2}\n"
PRIVATE = "apiVersion: v1\nkind: Secret\nmetadata: {name: private}\nstringData: {a: b}\n"


def bomb(levels: int = 9) -> str:
    """Return a YAML alias bomb in which each line has nine times as many values as the previous one."""
    lines = ["a0: &a0 [x, x, x, x, x, x, x, x, x]"]
    lines += [f"a{i}: &a{i} [{', '.join([f'*a{i - 1}'] * 9)}]" for i in range(1, levels)]
    return "\n".join(lines) + "\n"


def test_parsing_a_yaml_alias_bomb_raises_an_error() -> None:
    """The test's alias bomb is small enough that the test would fail, not hang, if the expansion limit were missing."""
    with pytest.raises(InvalidYaml):
        list(parse_documents(bomb(6), "f"))
    assert len(list(parse_documents(bomb(4), "f"))) == 1


@pytest.mark.parametrize(
    "text", ["[" * 200_000, "{a: " * 200_000, "- " * 200_000, "\n".join(" " * i + "a:" for i in range(990))]
)
def test_verify_reports_extremely_deep_yaml_nesting_as_an_error_instead_of_crashing(text: str, tmp_path: Path) -> None:
    assert said(written(tmp_path, {"x.yaml": text})) == {("not-yaml", "error")}


@pytest.mark.thorough
@pytest.mark.parametrize(
    "entry", ["resources: [../../outside/private.yaml]", "patches: [{path: ../../outside/private.yaml}]"]
)
def test_verify_does_not_read_a_file_outside_the_repository_that_a_kustomization_refers_to(
    entry: str, tmp_path: Path
) -> None:
    """Files outside the repository are never read, even if Argo CD sets `--load-restrictor LoadRestrictionsNone`."""
    written(tmp_path, {"outside/private.yaml": PRIVATE})
    options = {
        "argocd/cm.yaml": SETTINGS["argocd/cm.yaml"]
        + "  kustomize.buildOptions: --load-restrictor LoadRestrictionsNone\n"
    }
    tree = written(tmp_path / "tree", KUSTOMIZED | options | {"bad/kustomization.yaml": f"{entry}\n"})
    committed(tree)
    found = report(tree).findings
    assert {each.rule for each in found} <= {"build", "not-yaml"}
    assert found
    assert "Secret private" not in "".join(map(str, found))


NAMES = [
    "new\nline::error::x.yaml",
    "-rf.yaml",
    "+!touch pwned.yaml",
    "a;touch pwned;$(touch pwned)`touch pwned`'.yaml",
    'q"q.yaml',
    "ü ö.yaml",
]


@pytest.fixture
def hostile(tmp_path: Path) -> Path:
    """Return a tree with names that would run commands when pasted, or forge lines in a log."""
    written(tmp_path, KUSTOMIZED | dict.fromkeys(NAMES, SECRET))
    (tmp_path / os.fsdecode(b"\xff.yaml")).write_text(SECRET)
    name = CLUSTER.replace("kind: MetalMachineTemplate\nmetadata", "kind: Other\nmetadata").replace(
        "kind: MetalMachineTemplate, name: homelab}", r'kind: "X;touch pwned", name: "y\n::error::z $(touch pwned)"}'
    )
    written(tmp_path, {"lab/all.yaml": name})
    return tmp_path


@pytest.mark.parametrize("form", ["table", "github", "json", "sarif"])
def test_hostile_names_cannot_forge_output_lines_or_emit_control_characters(
    form: str, hostile: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(hostile)
    done = CliRunner().invoke(app, ["verify", ".", "-o", form])
    assert done.exit_code == 3, done.stderr
    text = done.stdout + done.stderr
    assert "hunter2" not in text
    assert all(char.isprintable() or char == "\n" for char in text)
    known = {
        "table": ("✖", "⚠", "  "),
        "github": ("::error file=", "::warning file="),
        "json": tuple(' "{}[]'),
        "sarif": tuple(' "{}[]'),
    }
    assert [line for line in done.stdout.splitlines() if not line.startswith(known[form])] == []


@pytest.mark.thorough
def test_suggested_commands_are_safe_to_paste_despite_hostile_names(
    hostile: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Each suggested command is run in bash, with fake programs that only record their arguments."""
    bin_ = hostile / ".bin"
    bin_.mkdir()
    for name in ("sops", "vi", "kubectl", "git", "kustomize", "python"):
        (bin_ / name).write_text(
            '#!/bin/sh\nprintf "%s\\n" "$(basename "$0")" "$@" >> "$OUT"; printf "\\0" >> "$OUT"\n'
        )
        (bin_ / name).chmod(0o755)
    monkeypatch.chdir(hostile)
    findings = report(Path(".")).findings
    assert len(findings) >= len(NAMES) + 2
    for each in findings:
        out = hostile / ".out"
        out.unlink(missing_ok=True)
        environment = {"PATH": f"{bin_}:/usr/bin:/bin", "OUT": str(out)}
        subprocess.run(["bash", "-c", each.next_command], cwd=hostile, env=environment, check=True, capture_output=True)
        assert out.read_bytes().count(b"\0") == 1, each.next_command
        assert not list(hostile.rglob("pwned*")), each.next_command
        _is_given(each, out.read_bytes(), hostile)


def _is_given(each: VerifyFinding, given: bytes, folder: Path) -> None:
    """Assert that the command for a plaintext Secret received the finding's file as a safe argument."""
    if each.rule == "plaintext-secret":
        path = given.removesuffix(b"\n\0").partition(b"--in-place\n")[2]
        assert not path.startswith((b"-", b"+")), "a path must be no option, and no command of an editor"
        assert os.path.realpath(folder / os.fsdecode(path)) == os.path.realpath(each.place.path)


@pytest.mark.parametrize("name", ["x", "x y", "it's", "$(x)", "a\nb", "a\\b\tc", "\x1b[31m", "ü", os.fsdecode(b"\xff")])
def test_quoted_word_round_trips_through_bash(name: str) -> None:
    done = subprocess.run(["bash", "-c", f"printf %s {shell.quote_word(name)}"], capture_output=True, check=True)
    assert os.fsdecode(done.stdout) == name
    assert "\n" not in shell.quote_word(name)


@pytest.mark.parametrize("text", ["--all", "x;y", "a b", "", "-", "x" * 300])
def test_name_that_is_unsafe_in_a_shell_command_is_replaced_by_a_placeholder(text: str) -> None:
    assert shell.name_or_placeholder(text, "NAME") == "NAME"


@pytest.mark.parametrize("pattern", ["(a+)+b", "(a|aa)*b", "a*a*a*a*a*b", r"(a)\1"])
def test_verify_reports_a_build_error_for_a_patch_target_regex_with_catastrophic_backtracking(
    pattern: str, tmp_path: Path
) -> None:
    name = "a" * 60
    item = f"apiVersion: cluster.x-k8s.io/v1beta2\nkind: Cluster\nmetadata: {{name: {name}}}\n"
    patch = f"patches: [{{target: {{name: {pattern!r}}}, patch: '[]'}}]\n"
    files_ = {"x.yaml": item, "kustomization.yaml": f"resources: [x.yaml]\n{patch}"}
    (found,) = texts(written(tmp_path, files_), "build")
    assert "not one that verify can follow" in found
