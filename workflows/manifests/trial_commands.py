"""Replace the commands in a hook's pod, so that a trial can start the pod without running the user's code.

A Python script becomes a check that its imports exist. Any other command becomes a program that exits at once.
"""

from guards.shared.trials import TrialMethod
from workflows.manifests.metadata import Manifest
from workflows.manifests.pod_security import restricted_container_context
from workflows.manifests.script_imports import find_required_modules
from workflows.site import Site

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
MODULES_ENV_VAR = "CAPI_ROLLOUT_TRIAL_MODULES"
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


missing = ", ".join(module for module in os.environ["{MODULES_ENV_VAR}"].split() if not is_found(module))
if missing:
    text = "its image has no Python module " + missing
    print(text, file=sys.stderr)
    with open("/dev/termination-log", "w") as log:
        log.write(text)
    sys.exit(1)
"""


def disable_user_code(site: Site, trial: Manifest) -> TrialMethod:
    """Change the template in place so that no container runs the user's code, and return the trial's method."""
    helpers = [*trial.get("initContainers", []), *trial.get("sidecars", [])]
    python_modules = find_required_modules(trial)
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
    check["env"] = [*script.get("env", []), {"name": MODULES_ENV_VAR, "value": " ".join(modules)}]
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
