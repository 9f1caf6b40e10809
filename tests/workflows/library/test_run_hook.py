"""`run_hook` runs what the pod would run, with the values of the phase."""

import json
import re
from pathlib import Path
from typing import Any

import pytest

from guards.shared.argo.hooks import HOOK_INPUTS
from tests.support.export.fixtures import REPOSITORY
from tests.support.export.hooked import MINE, NOTIFY, written
from workflows import SiteError, run_hook

pytestmark = pytest.mark.thorough

BEFORE = "beforeMachine"
ECHO = "@script()\ndef hook(**values):\n    print('noise')\n    return values"


def test_example_of_the_manual_passes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    page = (REPOSITORY / "docs/hooks.md").read_text(encoding="utf-8")
    blocks = re.findall(r"```(?:yaml|python)\n(.*?)```", page, re.DOTALL)
    (tmp_path / "rollout.yaml").write_text((REPOSITORY / "rollout.yaml").read_text() + blocks[0])
    (tmp_path / "hooks.py").write_text(blocks[1])
    monkeypatch.chdir(tmp_path)
    names: dict[str, Any] = {}
    exec(next(each for each in blocks if "run_hook" in each), names)
    (test,) = (value for name, value in names.items() if name.startswith("test_"))
    test()


@pytest.mark.deep
def test_hook_gets_only_the_values_of_its_phase(tmp_path: Path) -> None:
    path = written(tmp_path, {"afterRollout": [MINE | {"with": {"url": "a"}}]}, ECHO)
    done = run_hook(path, "afterRollout", "mine", {"outcome": "failed", "url": "b"})
    values = json.loads(done.result)
    assert done
    assert done.log == "noise\n"
    assert values.keys() == {*HOOK_INPUTS, "url"}
    assert {name for name in HOOK_INPUTS if values[name]} == {"cluster", "namespace", "run", "outcome"}
    assert (values["outcome"], values["url"]) == ("failed", "b")


@pytest.mark.parametrize("given", [{}, {"dry_run": "true"}])
def test_hook_that_opts_in_to_drills_gets_dry_run(given: dict[str, str], tmp_path: Path) -> None:
    path = written(tmp_path, {BEFORE: [MINE | {"drill": True}]}, "@script()\ndef hook(dry_run): return dry_run")
    done = run_hook(path, BEFORE, "mine", given)
    assert (done.exit_code, done.result) == (0, given.get("dry_run", ""))


@pytest.mark.deep
@pytest.mark.parametrize("module", ["rich", "mine", "workflows"])
def test_hook_cannot_import_what_its_pod_would_lack(module: str, tmp_path: Path) -> None:
    code = "@script()\ndef hook(node):\n    import kubernetes, requests\n    __import__(node)"
    done = run_hook(written(tmp_path, {BEFORE: [MINE]}, code), BEFORE, "mine", {"node": module})
    assert not done
    assert done.exit_code == 1
    assert re.match(f"ModuleNotFoundError: .*{module}", done.log.splitlines()[-1])


def test_hook_gets_its_own_variables_but_not_the_callers_kubeconfig(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "real"))
    code = """
        @script(env=[Env(name="A", value="{{inputs.parameters.machine}}")])
        def hook():
            import os
            return [*map(os.getenv, ("A", "B", "KUBECONFIG")), os.listdir(os.path.expanduser("~"))]
    """
    done = run_hook(written(tmp_path, {BEFORE: [MINE]}, code), BEFORE, "mine", {"machine": "m"}, env={"B": "b"})
    assert json.loads(done.result) == ["m", "b", None, ["script"]]


@pytest.mark.parametrize(
    ("name", "values", "error"),
    [
        ("other", {}, "no beforeMachine hook other; the hooks: beforeMachine mine"),
        ("notify", {}, "not a @script function"),
        ("mine", {"successor": "a"}, "never gets successor"),
        ("mine", {"dry_run": "true"}, "never gets dry_run"),
        ("mine", {"node": 1}, "only strings; pass node as '1'"),
    ],
)
def test_call_that_no_run_would_make_is_rejected(name: str, values: Any, error: str, tmp_path: Path) -> None:
    with pytest.raises(SiteError, match=error):
        run_hook(written(tmp_path, {BEFORE: [MINE, NOTIFY]}, ECHO), BEFORE, name, values)
