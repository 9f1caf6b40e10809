"""Turn a hook's Argo template into that of its trial: the same pod, in which none of the user's commands runs.

A trial shows that the image can be pulled and that the Secrets and volumes exist, before a machine depends on the hook.
Its `TrialMethod` depends on the hook:

- IMPORTS: a Python script is replaced by a program that only looks for the modules that the script imports. An import
  is left out if the script can do without it, as under `if TYPE_CHECKING:` or in a `try` that catches ImportError.
- STARTED: any other command is replaced by a program that exits at once.
- CALLED: as the one exception, a drill does run a hook that has `drill: true`.
- OPAQUE: the template cannot be rewritten safely, so it gets no trial.

`build_trial_template` copies the template without its retries, locks and outputs. For IMPORTS and STARTED, it then
replaces the command of every container, including sidecars, and removes the inputs that nothing reads any more. Drills
are described in docs/hooks.md#drills.
"""

import ast
import json
import re
from collections.abc import Iterator
from copy import deepcopy

from guards.kube.access import SECRET
from guards.shared.argo.trials import TrialMethod
from workflows.manifests.hooks.pods import find_pod_dependencies
from workflows.manifests.metadata import Manifest
from workflows.manifests.pod_security import restricted_container_context
from workflows.site import Site

_DROPPED_KEYS = ("name", "retryStrategy", "memoize", "synchronization", "metrics", "outputs")
"""The fields that a trial omits, so that it is not retried, takes no lock and leaves no cached result."""
_PATCHES_CODE = re.compile(r"command|args|lifecycle|Probe|\bimage\b|\{\{")
"""Matches a `podSpecPatch` that could put a command of the user's back into the pod."""
_RUN_ONLY_VARIABLES = re.compile(r"\{\{[^}]*\b(retries|lastRetry|workflow\.(status|failures|outputs))\b")
"""Argo variables that a trial lacks. Argo would reject the whole WorkflowTemplate."""
_INPUT_TAG = re.compile(r"\{\{ *inputs\.parameters\.([-\w]+) *\}\}|\{\{ *(?:=|inputs)")
"""Matches a tag that may read inputs. The group is NAME for `{{inputs.parameters.NAME}}`, and otherwise empty."""

_CODE_KEYS = ("command", "args", "source", "lifecycle", "livenessProbe", "readinessProbe", "startupProbe")

_VOLUME = "capi-rollout-trial"
_NO_OP_PATH = "/var/run/capi-rollout-trial/nothing"
_INSTALL_NO_OP = f"""\
import shutil
loader = next(line.split()[-1] for line in open("/proc/self/maps") if "/ld-" in line)
shutil.copy(loader, "{_NO_OP_PATH}")
"""
"""The script of the init container that provides the no-op program.

The program must run in any image, even without a shell. It is a copy of glibc's loader, which needs no library.
"""
_MODULES_ENV_VAR = "CAPI_ROLLOUT_TRIAL_MODULES"
"""The variable with the modules to find. They are not in the program, so that the export has only one copy of it."""
_FIND_MODULES = f"""\
import importlib.machinery, importlib.util, os, sys


def is_found(module):
    # Only a namespace package is entered: a submodule of any other may be made by its code, which must not run.
    first, *rest = module.split(".")
    spec = importlib.util.find_spec(first)
    for name in rest:
        if spec is None or spec.origin or not spec.submodule_search_locations:
            break
        places = list(importlib.import_module(spec.name).__path__)
        spec = importlib.machinery.PathFinder.find_spec(spec.name + "." + name, places)
    return spec is not None


missing = ", ".join(module for module in os.environ["{_MODULES_ENV_VAR}"].split() if not is_found(module))
if missing:
    text = "its image has no Python module " + missing
    print(text, file=sys.stderr)
    with open("/dev/termination-log", "w") as log:
        log.write(text)
    sys.exit(1)
"""

_PYTHON_COMMAND = re.compile(r"([^ ]*/)?python[\d.]*( -[BIOsSuE]+)*")
"""Matches an interpreter whose flags take no argument, such as `/usr/bin/python3.11 -u`."""
_INSTALLS_MODULES = re.compile(r"sys\.path|addsitedir|\bpip\b")
_IMPORT_GUARD = re.compile(r"TYPE_CHECKING|version_info|platform|suppress|find_spec")
"""Matches an `if` or `with` clause that makes the imports below it optional."""


def build_trial_template(site: Site, hook: Manifest, *, calls_hook: bool) -> tuple[TrialMethod, Manifest]:
    """Return how a hook is tried, and the trial's template without a name. It is empty if there is no trial.

    With `calls_hook`, the trial keeps the hook's own command.
    """
    method, trial = _build_trial(site, hook, calls_hook)
    if _RUN_ONLY_VARIABLES.search(json.dumps(trial)):
        return TrialMethod.OPAQUE, {}
    return method, trial


def _build_trial(site: Site, hook: Manifest, calls_hook: bool) -> tuple[TrialMethod, Manifest]:
    # Going through JSON copies the template, and lets `{{retries}}` be replaced everywhere. A trial is never retried.
    text = json.dumps({key: value for key, value in hook.items() if key not in _DROPPED_KEYS})
    text = re.sub(r"\{\{ *retries *\}\}", "0", text)
    trial: Manifest = json.loads(text)

    if calls_hook:
        results = [output for output in hook.get("outputs", {}).get("parameters", []) if output["name"] == "result"]
        if results:
            trial["outputs"] = {"parameters": deepcopy(results)}
        return TrialMethod.CALLED, trial

    has_container = trial.keys() & {"script", "container", "containerSet"}
    if not has_container or _PATCHES_CODE.search(hook.get("podSpecPatch", "")):
        return TrialMethod.OPAQUE, {}

    method = _disable_user_code(site, trial)
    _drop_unused_variables(trial)
    _drop_unused_inputs(trial)
    return method, trial


def _disable_user_code(site: Site, trial: Manifest) -> TrialMethod:
    """Change the template in place so that no container runs the user's code, and return the trial's method."""
    helpers = [*trial.get("initContainers", []), *trial.get("sidecars", [])]
    python_modules = _find_required_modules(trial)
    if python_modules is not None:
        trial["script"] = _build_import_check(trial["script"], python_modules)
        _replace_commands(site, trial, helpers)
        return TrialMethod.IMPORTS

    if "containerSet" in trial:
        trial["containerSet"].pop("retryStrategy", None)
        main_containers = trial["containerSet"]["containers"]
    else:
        main_containers = [trial.get("script") or trial["container"]]
    _replace_commands(site, trial, [*helpers, *main_containers])
    if "script" in trial:
        trial["script"].setdefault("source", "# not run")
    return TrialMethod.STARTED


def _build_import_check(script: Manifest, modules: list[str]) -> Manifest:
    """Return a copy of the script's container in which the same interpreter only looks for these modules."""
    check = {key: value for key, value in script.items() if key not in _CODE_KEYS}
    check["command"] = script["command"]
    check["env"] = [*script.get("env", []), {"name": _MODULES_ENV_VAR, "value": " ".join(modules)}]
    check["source"] = _FIND_MODULES
    return check


def _replace_commands(site: Site, trial: Manifest, containers: list[Manifest]) -> None:
    """Make these containers run the no-op program, and add the init container that puts it on a shared volume."""
    if not containers:
        return

    mount = {"name": _VOLUME, "mountPath": _NO_OP_PATH.rpartition("/")[0]}
    for container in containers:
        for key in (*_CODE_KEYS, "restartPolicy", "mirrorVolumeMounts"):  # a mirror would repeat the new mount
            container.pop(key, None)
        container["command"] = [_NO_OP_PATH, "--version"]
        container["volumeMounts"] = [*container.get("volumeMounts", []), dict(mount)]

    installer = {
        "name": _VOLUME,
        "image": site.image.reference,
        "imagePullPolicy": "IfNotPresent",
        "command": ["python", "-c", _INSTALL_NO_OP],
        "resources": site.pod_template.resources.model_dump(mode="json", exclude_none=True),
        "securityContext": restricted_container_context(),
        "volumeMounts": [mount],
    }
    trial["initContainers"] = [installer, *trial.get("initContainers", [])]
    trial["volumes"] = [*trial.get("volumes", []), {"name": _VOLUME, "emptyDir": {}}]


def _find_required_modules(template: Manifest) -> list[str] | None:
    """Return the modules that a Python script needs. None if it is no plain script, or the pod may install more."""
    script = template.get("script", {})
    command = " ".join(script.get("command", []))
    if not _PYTHON_COMMAND.fullmatch(command) or script.get("args"):
        return None

    source = script.get("source", "")
    if "initContainers" in template or _INSTALLS_MODULES.search(source):
        return None
    try:
        return sorted(set(_unguarded_imports(ast.parse(source))))
    except SyntaxError, ValueError:
        return None


def _unguarded_imports(node: ast.AST) -> Iterator[str]:
    """Yield the imported modules, except those whose absence the code expects."""
    match node:
        case ast.Import():
            for alias in node.names:
                yield alias.name
        case ast.ImportFrom(level=0, module=str(module)):
            for alias in node.names:
                yield module if alias.name == "*" else f"{module}.{alias.name}"
        case ast.Try() if any(map(_catches_import_errors, node.handlers)):
            pass  # neither its body nor its fallback is required
        case ast.If() if _IMPORT_GUARD.search(ast.unparse(node.test)):
            pass
        case ast.With() if any(_IMPORT_GUARD.search(ast.unparse(item)) for item in node.items):
            pass
        case _:
            for child in ast.iter_child_nodes(node):
                yield from _unguarded_imports(child)


def _catches_import_errors(handler: ast.ExceptHandler) -> bool:
    return handler.type is None or bool(re.search("Import|NotFound|Exception", ast.unparse(handler.type)))


def _drop_unused_variables(trial: Manifest) -> None:
    """Remove the variables that only the hook's code would read.

    A variable stays if the pod can refer to it, as in a `subPathExpr`.
    """
    main = trial.get("container") or trial.get("script", {})
    refers_to_variables = "$(" in json.dumps(trial)
    if "env" in main and not refers_to_variables:
        main["env"] = [variable for variable in main["env"] if not _carries_hook_value(variable)]
    _drop_if_empty(main, "env")


def _drop_unused_inputs(trial: Manifest) -> None:
    """Remove each input that has only a name, and that no Argo tag in the template reads."""
    used_inputs = _INPUT_TAG.findall(json.dumps(trial))
    may_read_any_input = "" in used_inputs  # an expression tag yields no name
    declared = trial.get("inputs", {}).get("parameters")
    if declared and not may_read_any_input:
        remaining_inputs = []
        for parameter in declared:
            has_only_a_name = parameter.keys() == {"name"}
            if parameter["name"] in used_inputs or not has_only_a_name:
                remaining_inputs.append(parameter)
        trial["inputs"]["parameters"] = remaining_inputs

    _drop_if_empty(trial.get("inputs", {}), "parameters")
    _drop_if_empty(trial, "inputs")


def _drop_if_empty(section: Manifest, key: str) -> None:
    if not section.get(key):
        section.pop(key, None)


def _carries_hook_value(variable: Manifest) -> bool:
    return str(variable["name"]).startswith("ROLLOUT_") and str(variable.get("value")).startswith("{{inputs.")


def required_secret_keys(template: Manifest) -> tuple[tuple[str, str], ...]:
    """Return the (Secret, key) pairs that a template's pod requires, if they are safe to print in a command."""
    pairs = []
    for need in find_pod_dependencies(template):
        is_printable = all(re.fullmatch(r"[-.\w]+", word) for word in (need.name, need.key))
        if need.kind == SECRET and is_printable:
            pairs.append((need.name, need.key))
    return tuple(pairs)
