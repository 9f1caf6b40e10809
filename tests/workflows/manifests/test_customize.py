"""What a `customize` function may change."""

import json
import re
import shutil
from contextlib import closing
from pathlib import Path

import pytest
import yaml

from tests.support.cli.fakeapi import kubeconfig
from tests.support.cli.fixtures import ROOT, Run
from tests.support.cli.fixtures import folder as folder
from tests.support.cli.fixtures import run as run
from tests.support.cli.installation import Installation
from tests.support.verify.trees import committed
from workflows import Site, SiteError, export, hera_workflow_template, workflow_template

pytestmark = [pytest.mark.thorough, pytest.mark.usefixtures("folder")]

SITE = Path("rollout.yaml")
EXPORTED = Path("overlay/management/argo-workflows/capi-rollout-workflowtemplate.yaml")
EXAMPLE, RICH = ROOT / "tests/support/defaults/rollout.yaml", ROOT / "tests/compat/enforced.yaml"
PROGRAM = """
from hera.workflows import Container, Parameter, models as m
from workflows import step

def customize(t):
    w, steps = step(t, "workers"), step(t, "rollout").steps
    calls = {each.name: each for group in steps for each in group.root}

    def insert(at, name="mine", template="mine", **more):
        t.templates.append(Container(name="mine", image="mine:1", command=["mine"], service_account_name="mine"))
        steps.insert(at, m.ParallelSteps([m.WorkflowStep(name=name, template=template, **more)]))

    def named(items, name):
        return next(each for each in items if each.name == name)

    {change}
"""


def configure(change: str, base: Path = EXAMPLE, reference: str = "mine.py:customize") -> None:
    Path("mine.py").write_text(PROGRAM.replace("{change}", change))
    SITE.write_text(f"{base.read_text()}customize: {reference}\n")


def files() -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in Path("overlay").rglob("*.yaml")}


def refusal() -> str:
    with pytest.raises(SiteError) as raised:
        export(SITE, ".")
    assert not Path("overlay").exists()
    assert len(str(raised.value)) < 1000
    return str(raised.value)


@pytest.mark.parametrize("base", [EXAMPLE, RICH], ids=["example", "rich"])
def test_function_that_changes_nothing_exports_the_same_bytes(base: Path) -> None:
    shutil.copy(base, SITE)
    export(SITE, ".")
    plain = files()
    configure("pass", base)
    export(SITE, ".")
    assert files() == plain


ALLOWED = [
    "t.synchronization.mutexes.append(m.Mutex(name='mine'))",
    "w.node_selector = {'role': 'mine'}",
    "w.script.resources.limits['example.org/mine'] = m.Quantity('1')",
    "w.script.env.append(m.EnvVar(name='TEAM', value='mine'))",
    "insert(-1, when='{{steps.workers.status}} == Succeeded')",
]
ALSO_ALLOWED = [
    "t.pod_priority_class_name = 'mine'",
    "t.node_selector = {'role': 'mine'}",
    "t.tolerations.append(m.Toleration(key='mine', operator='Exists'))",
    "t.labels['team'] = 'mine'",
    "t.pod_metadata = m.Metadata(annotations={'team': 'mine'})",
    "t.metrics = m.Metrics(prometheus=[m.Prometheus(name='mine', help='Runs', counter=m.Counter(value='1'))])",
    "t.volumes = [m.Volume(name='mine', empty_dir=m.EmptyDirVolumeSource())]",
    "t.arguments.parameters.append(m.Parameter(name='ticket', value='mine'))",
    "w.metadata.labels = {'team': 'mine'}",
    "w.security_context = m.PodSecurityContext(se_linux_options=m.SELinuxOptions(type='mine'))",
    "w.script.security_context.se_linux_options = m.SELinuxOptions(type='mine')",
    "w.volumes += [m.Volume(name='mine')]; w.script.volume_mounts += [m.VolumeMount(name='mine', mount_path='/m')]",
    "w.sidecars = [m.UserContainer(name='mine', image='proxy:1')]",
    "insert(0)",
]


@pytest.mark.parametrize(
    "change", [*ALLOWED, *(pytest.param(change, marks=pytest.mark.deep) for change in ALSO_ALLOWED)]
)
def test_allowed_change_is_in_the_export_and_the_python_api_and_in_no_other_file(change: str) -> None:
    configure(change)
    export(SITE, ".")
    assert [path for path, content in files().items() if re.search(rb"\bmine\b", content)] == [EXPORTED]
    assert yaml.safe_load(EXPORTED.read_text()) == workflow_template(SITE) == hera_workflow_template(SITE).to_dict()


def test_step_finds_each_stable_name_and_a_hook() -> None:
    names = ["preflight", "control-plane", "workers", "report", "hook-after-machine-purge"]
    configure(f"for name in {names}: step(t, name).node_selector = dict(role='mine')", RICH)
    assert {each["name"] for each in workflow_template(SITE)["spec"]["templates"] if "nodeSelector" in each} == {*names}


PATCH = """'{"containers": [{"name": "main", "command": ["true"]}]}'"""
UNSAFE = {
    "mutex": [
        "t.synchronization = None",
        "t.synchronization.mutexes = [m.Mutex(name='mine')]",
        "t.synchronization.mutexes[0].namespace = 'argo'",
        "t.synchronization.mutexes[0].database = True",
    ],
    "exit handler": [
        "t.on_exit = None",
        "t.hooks = None",
        "insert(0); t.on_exit = 'mine'",
        "insert(0); t.hooks['exit'].template = 'mine'",
        "t.hooks['exit'].expression = 'workflow.status == \"Failed\"'",
        "t.templates.remove(step(t, 'report'))",
        "t.shutdown = 'Terminate'",
    ],
    "template": [
        "t.name = 'mine'",
        "t.namespace = 'mine'",
        "t.entrypoint = 'workers'",
        "t.workflow_template_ref = m.WorkflowTemplateRef(name='mine')",
        "t.active_deadline_seconds = 60",
        "t.pod_spec_patch = 'terminationGracePeriodSeconds: 0'",
        "insert(0, template=None, template_ref=m.TemplateRef(name='smoke-test', template='all'))",
        "insert(0); t.templates[-1].service_account_name = None",
        "t.workflow_metadata.labels_from = {'capi-rollout/cluster': m.LabelValueFrom(expression='1')}",
        "t.parallelism = 1",
        "t.retry_strategy = m.RetryStrategy(limit=m.IntOrString(3))",
        "t.template_defaults = m.Template(timeout='1m')",
        "t.arguments.parameters.pop()",
        "named(t.arguments.parameters, 'maxConcurrentUnavailable').value = '3'",
        "t.arguments.parameters.append(m.Parameter(name='acknowledge', value='true'))",
        "t.workflow_metadata.labels = {'team': 'mine'}",
    ],
    "command": [
        "w.script.command = ['true']",
        "w.script.args = ['--max-concurrent-unavailable=3']",
        "w.script.source = '[]'",
        "w.script.image = 'mine:1'",
        "w.script.working_dir = '/mine'",
        "w.container = m.Container(image='mine:1')",
        f"w.pod_spec_patch = {PATCH}",
        f"t.pod_spec_patch = {PATCH}",
        "t.template_defaults = m.Template(script=m.ScriptTemplate(image='', source='', args=['--help']))",
        "w.pod_spec_patch = 'containers: [{name: main, image: mine}]'",
        "w.pod_spec_patch = 'containers: [{name: main, $patch: replace}]'",
        "t.pod_spec_patch = '{{workflow.parameters.patch}}'",
        f"t.template_defaults = m.Template(pod_spec_patch={PATCH})",
        "t.templates.insert(0, Container(name='workers', image='mine:1'))",
        "t.templates.append(Container(name='workers', image='mine:1'))",
        "step(t, 'stage').script.command = ['true']",
    ],
    "environment": [
        "w.script.env = [m.EnvVar(name='TEAM', value='mine')]",
        "w.script.env.append(m.EnvVar(name='CAPI_ROLLOUT_ENFORCE', value='false'))",
        "w.script.env_from = [m.EnvFromSource(prefix='CAPI_ROLLOUT_', config_map_ref=m.ConfigMapEnvSource(name='a'))]",
        "w.pod_spec_patch = 'containers: [{name: main, env: [{name: CAPI_ROLLOUT_ENFORCE, value: x}]}]'",
        "w.volumes = [m.Volume(name='mine')]",
        "w.volumes.append(m.Volume(name='tmp'))",
        "w.script.volume_mounts.pop()",
    ],
    "account": [
        "t.service_account_name = 'mine'",
        "w.service_account_name = 'mine'",
        "w.service_account_name = None",
        "w.automount_service_account_token = False",
        "w.executor = m.ExecutorConfig(service_account_name='mine')",
        "w.pod_spec_patch = 'serviceAccountName: mine'",
        "t.pod_spec_patch = 'serviceAccountName: mine'",
        "t.pod_spec_patch = 'automountServiceAccountToken: false'",
        "t.template_defaults = m.Template(executor=m.ExecutorConfig(service_account_name='mine'))",
    ],
    "step": [
        "w.inputs.parameters.pop()",
        "named(w.inputs.parameters, 'siteValues').value = ''",
        "w.inputs.parameters.append(m.Parameter(name='enforce', value='false'))",
        "step(t, 'preflight').outputs = None",
        "w.retry_strategy = None",
        "w.timeout = '1m'",
        "w.active_deadline_seconds = m.IntOrString(60)",
        "w.pod_spec_patch = 'activeDeadlineSeconds: 60'",
        "w.daemon = True",
        "w.memoize = m.Memoize(key='a', max_age='1h', cache=m.Cache(config_map=m.LocalObjectReference(name='a')))",
    ],
    "conditions": [
        "calls['workers'].when = None",
        "calls['preflight'].when = 'false'",
        "calls['preflight'].continue_on = None",
        "calls['workers'].arguments.parameters[0].value = '0'",
        "calls['workers'].with_items = [m.Item('a'), m.Item('b')]",
        "calls['workers'].template_ref = m.TemplateRef(name='mine', template='mine')",
        "insert(0); calls['workers'].template = 'mine'",
        "step(t, 'supervise-workers').steps[0].root[1].when = 'false'",
        "step(t, 'rollout').fail_fast = True",
    ],
    "order": [
        "del steps[0]",
        "steps.pop()",
        "steps[1], steps[2] = steps[2], steps[1]",
        "steps[1].root.extend(steps.pop(2).root)",
        "insert(len(steps))",
        "insert(0); steps[-1].root.extend(steps.pop(0).root)",
        "insert(0, name='preflight')",
        "insert(0, template='workers')",
        "insert(0, template=None, template_ref=m.TemplateRef(name=t.name, template='workers'))",
        "insert(0, hooks={'exit': m.LifecycleHook(template='workers')})",
        "insert(0, on_exit='workers')",
        "insert(0, template=None, inline=m.Template(steps=[[m.WorkflowStep(name='a', template='workers')]]))",
        "insert(0); t.templates[-1] = m.Template(name='mine', steps=[[m.WorkflowStep(name='a', template='workers')]])",
        "insert(0); t.templates[-1] = m.Template(name='mine', dag={'tasks': [{'name': 'a', 'template': 'workers'}]})",
        "t.hooks['running'] = m.LifecycleHook(template='workers', expression='true')",
    ],
}


@pytest.mark.parametrize("change", [change for group in UNSAFE.values() for change in group])
def test_unsafe_change_is_refused_and_nothing_is_written(change: str) -> None:
    configure(change)
    assert "Error" not in refusal(), "the function itself must not fail"


@pytest.mark.parametrize(
    "change",
    [
        "step(t, 'queue-workers').synchronization = None",
        "step(t, 'finish').steps.pop()",
        "step(t, 'before-machine').steps[0].root[0].continue_on = m.ContinueOn(failed=True)",
        "step(t, 'hook-after-machine-purge').service_account_name = 'capi-rollout-runner'",
        "step(t, 'hook-after-machine-storage-rook').container.command = ['true']",
        "step(t, 'preflight').sidecars = [m.UserContainer(name='mine', image='proxy:1')]",
    ],
)
def test_hooks_storage_steps_and_the_fleet_limit_are_protected_too(change: str) -> None:
    configure(change, RICH)
    assert "Error" not in refusal(), "the function itself must not fail"


@pytest.mark.parametrize(
    ("days", "keys", "is_refused"), [(1, {}, True), (30, {}, False), (1, {"backstop": False}, False)]
)
def test_runs_must_be_kept_for_a_backstop_that_starts_runs(days: int, keys: dict[str, bool], is_refused: bool) -> None:
    seconds = days * 86_400
    fields = ", ".join(f"seconds_after_{phase}={seconds}" for phase in ("completion", "success", "failure"))
    configure(f"t.ttl_strategy = m.TTLStrategy({fields})")
    config = {key: value for key, value in yaml.safe_load(SITE.read_text()).items() if key != "backstop"}
    SITE.write_text(yaml.safe_dump(config | keys))

    if is_refused:
        assert "backstop: false" in refusal()
    else:
        assert set(workflow_template(SITE)["spec"]["ttlStrategy"].values()) == {seconds}


def test_refusal_names_the_step_and_leaves_an_earlier_export_as_it_is(run: Run) -> None:
    export(SITE, ".")
    before = files()
    configure("w.script.command = ['true']")
    done = run("export")
    assert done.exit_code == 2
    assert "workers" in done.stderr
    assert "command" in done.stderr
    assert files() == before
    for build in (workflow_template, hera_workflow_template):
        with pytest.raises(SiteError, match="workers"):
            build(SITE)


@pytest.mark.deep
@pytest.mark.parametrize(
    ("change", "named"),
    [
        ("step(t, 'wrokers')", "wrokers"),
        ("t.node_selecter = {'a': 'b'}", "node_selecter"),
        ("w.node_selecter = {'a': 'b'}", "node_selecter"),
        ("w.nodeSelector = {'a': 'b'}", "nodeSelector"),
        ("t.node_selector = 'management'", "(?i)node_?selector"),
        ("w.node_selector = ['management']", "(?i)node_?selector"),
        ("w.script.env.append('A=b')", "env"),
        ("t.templates.append('mine')", "(?i)template"),
        ("insert(0, template='mien')", "mien"),
        ("raise KeyError('no team')", r"(?s)mine\.py.*no team"),
        ("assert t.node_selector, t", "AssertionError"),
        ("raise SystemExit(0)", r"mine\.py"),
        ("import no_such_module", "no_such_module"),
        ("if", r"mine\.py"),
        ("import copy; t = copy.deepcopy(t); t.priority = 7; return t", "return"),
    ],
)
def test_mistake_in_the_function_gets_a_short_error_that_names_it(change: str, named: str) -> None:
    configure(change)
    assert re.search(named, refusal())


@pytest.mark.parametrize(
    "reference", ["none.py:customize", "mine.py:customise", "mine.py:m", "mine.py", "mine.py:step"]
)
def test_reference_to_no_suitable_function_is_refused(reference: str) -> None:
    configure("pass", reference=reference)
    assert "customize" in refusal()


@pytest.mark.deep
def test_file_is_relative_to_the_config_file(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    configure("t.pod_priority_class_name = 'mine'")
    site = Site.load(SITE)
    monkeypatch.chdir(folder.parent)
    assert workflow_template(site)["spec"]["podPriorityClassName"] == "mine"


@pytest.mark.deep
@pytest.mark.parametrize("customized", [True, False])
def test_doctor_expects_the_customized_template(customized: bool, run: Run) -> None:
    configure("t.pod_priority_class_name = 'mine'")
    with closing(Installation(Site.load(SITE if customized else EXAMPLE))) as cluster:
        done = run("doctor", "--kubeconfig", str(kubeconfig(Path("config"), cluster.url)), "-o", "json")
    rows = [row for row in json.loads(done.stdout)["checks"] if row["check"] == "template"]
    assert all(row["result"] == "good" for row in rows) == customized, rows
    assert ("podPriorityClassName" in str(rows)) != customized


@pytest.mark.parametrize("command", [("verify", "."), ("plan", "--git", "HEAD")], ids=" ".join)
def test_commands_for_pull_requests_do_not_execute_the_file(command: tuple[str, ...], run: Run) -> None:
    shutil.copytree(ROOT / "overlay/management/homelab", "overlay/management/homelab")
    configure("t.pod_priority_class_name = 'mine'")
    export(SITE, ".")
    committed(Path.cwd())
    SITE.write_text(SITE.read_text().replace("v1.36.1", "v1.36.2"))
    export(SITE, ".")
    Path("mine.py").write_text("open('executed', 'w').close()\n" + Path("mine.py").read_text())
    done = run(*command)
    assert done.exit_code == 0, done.output
    assert not Path("executed").exists(), done.output
