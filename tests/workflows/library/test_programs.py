"""Programs that use the Python API: their hooks survive the CLI, and their mistakes get short errors."""

from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from hera.workflows import Container, Steps, Workflow, script

import guards
import workflows
from tests.guards.library.test_recorded import Recording
from tests.support.cli.fakeapi import FakeApi, kubeconfig
from tests.support.cli.fixtures import Run
from tests.support.cli.fixtures import folder as folder
from tests.support.cli.fixtures import run as run
from tests.support.export.hooked import EXAMPLE, MINE, NOTIFY, written
from workflows import Hook, Site, SiteError, export, hera_workflow, run_hook

SITE = Site.load(EXAMPLE)
OWN = Site.model_validate(SITE.model_dump(by_alias=True) | {"serviceAccounts": ["submitter"]})
RECORDED = Recording("talos", "v1beta2")
BEFORE = "beforeMachine"


@script()
def announce(node: str) -> str:
    return f"ticket for {node}"


def files() -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in Path("overlay").rglob("*.yaml")}


ADDED = {
    "function": {"before_machine": [announce]},
    "template": {"after_rollout": [Container(name="announce", image="curl:8", command=["curl"])]},
    "reference": {"before_rollout": [Hook(name="announce", template_ref={"name": "ops", "template": "announce"})]},
    "one pool": {"after_machine": [announce], "cluster": "homelab", "pool": "homelab-workers"},
}


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("where", "added"),
    [
        ("alone", "function"),
        pytest.param("beside a hook of the file", "function", marks=pytest.mark.deep),
        pytest.param("alone", "template", marks=pytest.mark.deep),
        ("beside a hook of the file", "template"),
        ("alone", "reference"),
        pytest.param("beside a hook of the file", "reference", marks=pytest.mark.deep),
        pytest.param("alone", "one pool", marks=pytest.mark.deep),
        ("beside a hook of the file", "one pool"),
    ],
)
def test_cli_export_refuses_to_drop_the_hooks_of_a_program(added: str, where: str, run: Run) -> None:
    in_the_file = None if where == "alone" else {BEFORE: [NOTIFY]}
    export(Site.load(written(Path.cwd(), in_the_file)).with_hooks(**ADDED[added]), ".")
    before = files()
    done = run("export")
    assert done.exit_code == 3
    assert "program" in done.stderr
    assert files() == before
    assert run("export", "--check").exit_code != 0
    for flags in (["--image"], ["--only", "homelab-workers"]):
        run("export", *flags)
        assert files() == before


@pytest.mark.thorough
def test_cli_export_keeps_a_programs_use_of_a_hook_that_the_file_has_for_another_pool(run: Run) -> None:
    site = Site.load(written(Path.cwd(), pool={BEFORE: [NOTIFY]}))
    export(site.with_hooks(before_machine=[Hook(**NOTIFY)], cluster="homelab", pool="control-plane"), ".")
    before = files()
    assert run("export").exit_code == 3
    assert files() == before


@pytest.mark.deep
@pytest.mark.parametrize("by", ["the program", "the file"])
def test_cli_export_works_again_once_the_hook_is_removed_or_moved(by: str, run: Run) -> None:
    export(SITE.with_hooks(before_machine=[Hook(**NOTIFY)]), ".")
    if by == "the program":
        export(SITE, ".")
    else:
        written(Path.cwd(), {BEFORE: [NOTIFY]})
        assert run("export").exit_code == 0
        written(Path.cwd())
    assert run("export").exit_code == 0
    assert not any(b"hook-before-machine-notify" in content for content in files().values())


def in_steps(*arguments: Any, **options: Any) -> object:
    with Workflow(name="own", namespace="argo", entrypoint="all"), Steps(name="all"):
        return workflows.rollout(*arguments, **options)


CALLS: dict[str, Callable[[Any], object]] = {
    "Site.load": Site.load,
    "with_hooks hook": lambda wrong: SITE.with_hooks(before_machine=[wrong]),
    "with_hooks list": lambda wrong: SITE.with_hooks(before_machine=wrong),
    "with_hooks cluster": lambda wrong: SITE.with_hooks(before_machine=[announce], cluster=wrong),
    "with_hooks pool": lambda wrong: SITE.with_hooks(before_machine=[announce], cluster="homelab", pool=wrong),
    "Hook name": lambda wrong: Hook(name=wrong, python=announce),
    "Hook python": lambda wrong: run_hook(SITE, BEFORE, Hook(name="a", python=wrong)),
    "export site": lambda wrong: export(wrong, ".", check=True),
    "export root": lambda wrong: export(SITE, wrong, check=True),
    "export only": lambda wrong: export(SITE, ".", check=True, only=wrong),
    "workflow_template": workflows.workflow_template,
    "hera_workflow_template": workflows.hera_workflow_template,
    "hera_backstop": workflows.hera_backstop,
    "trigger": workflows.trigger,
    "hera_workflow site": hera_workflow,
    "hera_workflow cluster": lambda wrong: hera_workflow(SITE, wrong),
    "hera_workflow parameters": lambda wrong: hera_workflow(SITE, "homelab", wrong),
    "hera_workflow value": lambda wrong: hera_workflow(SITE, "homelab", {"scope": wrong}),
    "hera_workflow namespace": lambda wrong: hera_workflow(SITE, namespace=wrong),
    "rollout site": lambda wrong: in_steps(wrong, "homelab"),
    "rollout cluster": lambda wrong: in_steps(OWN, wrong),
    "rollout value": lambda wrong: in_steps(OWN, "homelab", {"scope": wrong}),
    "rollout name": lambda wrong: in_steps(OWN, "homelab", name=wrong),
    "mutex": lambda wrong: workflows.mutex(SITE, wrong),
    "step template": lambda wrong: workflows.step(wrong, "wrokers"),
    "step name": lambda wrong: workflows.step(workflows.hera_workflow_template(SITE), wrong),
    "run_hook phase": lambda wrong: run_hook(SITE, wrong, announce),
    "run_hook name": lambda wrong: run_hook(SITE, BEFORE, wrong),
    "run_hook values": lambda wrong: run_hook(SITE, BEFORE, announce, wrong),
    "submit site": lambda wrong: workflows.submit(wrong, kubeconfig="config"),
    "submit cluster": lambda wrong: workflows.submit(SITE, wrong, kubeconfig="config"),
    "wait run": lambda wrong: workflows.wait(wrong, 1, kubeconfig="config"),
    "wait timeout": lambda wrong: workflows.wait("capi-homelab-x7k2p", wrong, kubeconfig="config"),
    "drill": lambda wrong: workflows.drill(SITE, wrong, timeout=1, kubeconfig="config"),
    "Cluster.connect": lambda wrong: guards.Cluster.connect(wrong, kubeconfig="config"),
    "from_objects": guards.Cluster.from_objects,
    "from_objects cluster": lambda wrong: guards.Cluster.from_objects(RECORDED.objects, wrong),
    "preflight cluster": guards.preflight,
    "preflight value": lambda wrong: guards.preflight(RECORDED.cluster(), {"scope": wrong}),
    "within_budget scope": lambda wrong: guards.within_budget(RECORDED.cluster(), scope=wrong),
    "wait_until_settled timeout": lambda wrong: guards.wait_until_settled(RECORDED.cluster(), timeout=wrong),
}


@pytest.fixture(scope="module")
def large_objects() -> dict[str, Any]:
    template = workflows.hera_workflow_template(SITE)
    return {"Hera object": template, "dict": template.to_dict(), "list": [SITE] * 20}


@pytest.fixture
def own_server(folder: Path) -> Iterator[None]:
    with closing(FakeApi()) as api:
        kubeconfig(folder / "config", api.url)
        yield
        assert api.posts() == []


@pytest.mark.deep
@pytest.mark.usefixtures("own_server")
@pytest.mark.parametrize("call", CALLS)
def test_error_is_short_whatever_wrong_object_is_passed(call: str, large_objects: dict[str, Any]) -> None:
    too_long = {}
    for kind, wrong in large_objects.items():
        try:
            CALLS[call](wrong)
        except Exception as error:
            if len(str(error)) >= 1000:
                too_long[kind] = (type(error).__name__, len(str(error)))
    assert too_long == {}


def test_text_of_a_config_file_is_not_taken_for_its_path() -> None:
    with pytest.raises(SiteError, match=r"^seen text with line breaks, expected the path of a config file$"):
        Site.load(EXAMPLE.read_text())


def test_hera_workflow_is_the_same_for_every_user(monkeypatch: pytest.MonkeyPatch) -> None:
    built = []
    for user in ("alice", "bob"):
        for variable in ("USER", "LOGNAME", "USERNAME"):
            monkeypatch.setenv(variable, user)
        monkeypatch.setattr("socket.gethostname", lambda user=user: f"laptop-of-{user}")
        built.append(hera_workflow(SITE, "homelab", {"scope": "workers"}).to_yaml())
    assert built[0] == built[1]


@pytest.mark.deep
@pytest.mark.parametrize("hook", [announce, Hook(name="other", python=announce)], ids=["function", "Hook"])
@pytest.mark.parametrize(
    "site",
    [EXAMPLE, SITE.with_hooks(before_machine=[announce])],
    ids=["absent", "configured"],
)
def test_run_hook_takes_the_function_itself(site: Any, hook: Any) -> None:
    assert run_hook(site, BEFORE, hook, {"node": "w1"}).result == "ticket for w1"


def test_run_hook_refuses_a_function_that_export_would_reject() -> None:
    @script()
    def uses_a_global() -> None:
        print(BEFORE)

    for function, named in ((uses_a_global, "BEFORE"), (files, "@script")):
        with pytest.raises(SiteError, match=named):
            run_hook(SITE, BEFORE, function)


def with_runner(folder: Path, signature: str, body: str = "return node") -> Path:
    head = "from typing import Annotated\nclass Values(Input):\n    node: str\nclass Out(Output):\n    node: str\n"
    return written(folder, {BEFORE: [MINE]}, f"{head}@script(constructor='runner')\ndef hook{signature}:\n    {body}\n")


@pytest.mark.thorough
@pytest.mark.parametrize(
    "signature",
    [
        "(node: str) -> str",
        pytest.param("(node: Annotated[str, Parameter(description='The Node')])", marks=pytest.mark.deep),
        pytest.param("(node: str, pool: str = '')", marks=pytest.mark.deep),
        "(node: str) -> Annotated[str, Parameter(name='ticket')]",
    ],
)
def test_hook_with_the_runner_constructor_works_without_hera(signature: str, tmp_path: Path) -> None:
    done = run_hook(with_runner(tmp_path, signature), BEFORE, "mine", {"node": "w1"})
    assert (done.exit_code, done.result) == (0, "w1"), done.log


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("signature", "body", "reason"),
    [
        ("(machine: Annotated[str, Parameter(name='node')])", "return machine", "runner"),
        ("(node: Annotated[str, Artifact(name='node')])", "return node", "runner"),
        ("(node: Annotated[str, Parameter(loads=str.upper)])", "return node", "runner"),
        ("(values: Values)", "return values.node", "runner"),
        ("(node: str) -> Out", "return Out(node=node)", "runner|Out"),
        ("(node: str)", "return Values(node=node).node", "Values"),
    ],
)
def test_hook_that_needs_heras_runner_is_refused_with_the_reason(
    signature: str, body: str, reason: str, tmp_path: Path
) -> None:
    with pytest.raises(SiteError, match=reason):
        export(with_runner(tmp_path, signature, body), tmp_path)
    assert not (tmp_path / "overlay").exists()
