"""The hooks of a simulated run. The arguments of `simulate` decide what happens when a hook is due:

- If the test has passed a function for it in `hooks`, that *stand-in* is called in this process.
- If it is listed in `execute`, its exported program runs in a local process.
- Otherwise no code runs, and the hook is *assumed* to succeed.

`simulate` creates one `SimulatedHooks`, which validates both arguments before the run starts. `call` then takes the
place of the hook's pod at each attempt. After the run, `describe_unexecuted_hooks` and `warnings` tell the test's
author what the simulation has not proved.

A hook's *values* are its inputs: those that the run supplies, such as `machine`, and the constants under `with` in the
config file.
"""

import ast
import inspect
import json
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import redirect_stdout
from datetime import datetime
from io import StringIO
from subprocess import TimeoutExpired
from types import MappingProxyType
from typing import NamedTuple

from guards.shared.argo.hooks import HooksByPool, Phase, select_hook_names
from guards.shared.messages.text import short_repr
from workflows.library.errors import RunError
from workflows.library.simulation.arguments import require_known
from workflows.library.simulation.results import HookCall
from workflows.manifests.hooks.program import accepts_keyword, signature_of
from workflows.manifests.hooks.values import is_always_empty
from workflows.rehearse.surroundings import HookAttempt
from workflows.site import Hook, Site

_SIGTERM_EXIT_CODE = 143  # of a hook's pod that is terminated at its timeout
_PYTHON_ERROR_EXIT_CODE = 1  # after an uncaught exception, or `sys.exit` with a message


class HookKey(NamedTuple):
    """Identifies a hook. Hooks of different phases can share a name."""

    phase: Phase
    name: str


class HookOutcome(NamedTuple):
    exit_code: int = 0
    result: str = ""
    error: str = ""


class SimulatedHooks:
    """Calls the hooks of a simulated run, and records each attempt in `calls`."""

    def __init__(
        self, site: Site, by_pool: HooksByPool, stand_ins: Mapping[str, Callable[..., object]], execute: Collection[str]
    ) -> None:
        self._site = site
        self.calls: list[HookCall] = []
        self.hooks_by_key = _select_run_hooks(site, by_pool)  # in the order in which they run
        self._stand_ins: dict[HookKey, Callable[..., object]] = {}
        self._keys_to_execute: set[HookKey] = set()
        self._register_stand_ins(stand_ins)
        self._register_programs(execute)

    def _register_stand_ins(self, stand_ins: Mapping[str, Callable[..., object]]) -> None:
        for selector in sorted(stand_ins, key=_includes_phase):  # PHASE/NAME comes last, and so overrides NAME
            for key in self._select_keys(selector):
                _require_callable(stand_ins[selector], self.hooks_by_key[key])
                self._stand_ins[key] = stand_ins[selector]

    def _register_programs(self, execute: Collection[str]) -> None:
        """Note the hooks whose exported program is to run. Raise RunError if one has a stand-in, or needs a pod."""
        for selector in execute:
            for key in self._select_keys(selector):
                if key in self._stand_ins:
                    raise RunError(f"hook {selector} is in both hooks and execute. Next: remove it from one")
                if self.hooks_by_key[key].python is None:
                    raise RunError(f"only a pod can run hook {selector}. Next: pass a function for it in hooks")
                self._keys_to_execute.add(key)

    def call(self, phase: Phase, name: str, run_values: Mapping[str, str], now: datetime) -> HookAttempt:
        """Make one attempt of a hook, record it in `calls`, and return its outcome as Argo would report it."""
        key = HookKey(phase, name)
        hook = self.hooks_by_key[key]
        values = {input_name: run_values.get(input_name, "") for input_name in hook.values}
        values.update(hook.with_)
        if key in self._stand_ins:
            outcome = _call_stand_in(self._stand_ins[key], values)
        elif key in self._keys_to_execute:
            outcome = self._run_program(phase, hook, values)
        else:
            outcome = HookOutcome(exit_code=0)  # assumed to succeed

        call = HookCall(
            name=name,
            phase=phase.value,
            machine=values["machine"],
            values=MappingProxyType(values),
            at=now,
            executed=self._has_code(key),
            result=outcome.result,
            error=outcome.error,
        )
        self.calls.append(call)

        if outcome.exit_code == 0:
            return HookAttempt(outcome.result)
        failure = f"main: Error (exit code {outcome.exit_code})"  # Argo's message for a failed container
        if hook.log_in_message:
            failure += f": {outcome.error}"
        return HookAttempt(failure_message=failure)

    def describe_unexecuted_hooks(self) -> list[str]:
        """Return the hooks of which no code has run, because they have none or were never due."""
        executed = {(call.phase, call.name) for call in self.calls if call.executed}
        return [f"{phase} hook {name}" for phase, name in self.hooks_by_key if (phase.value, name) not in executed]

    def warnings(self, *, succeeded: bool) -> Iterator[str]:
        """Warn about code that the test supplied, if it has not run, or has run with other inputs than in a pod."""
        executed_names = {call.name for call in self.calls if call.executed}
        for key, hook in self.hooks_by_key.items():
            if not self._has_code(key):
                continue
            # A test of a failed run may expect that the hook is not called.
            if succeeded and hook.name not in executed_names:
                yield f"hook {hook.name} was never called. Next: add its pool to `changed`, or do not pass the hook"
            for difference in self._differences_from_real_run(key.phase, hook):
                yield f"{key.phase} hook {hook.name} {difference}"

    def _differences_from_real_run(self, phase: Phase, hook: Hook) -> Iterator[str]:
        """Yield the ways in which this hook's simulated calls may mislead the test's author about a real run."""
        calls = [call for call in self.calls if (call.phase, call.name) == (phase.value, hook.name)]
        if not calls:
            return

        key = HookKey(phase, hook.name)
        if key in self._stand_ins:
            arguments = set(signature_of(self._stand_ins[key]).parameters)
        else:
            from workflows.manifests.hooks.templates import load_hook_template  # loads Hera, which is slow

            script = load_hook_template(self._site, phase, hook)["script"]
            arguments = _find_argument_names(script["source"])
            has_value_from = any("valueFrom" in variable for variable in script["env"])
            if has_value_from or script.get("envFrom") or hook.workload_rules:
                yield "ran without its Secrets. Next: pass a function in hooks that calls run_hook with env"

        if any(call.result == "false" for call in calls):  # a returned value is encoded as JSON
            yield "returned False, which counts as success. Next: raise an exception to fail"
        if phase is Phase.AFTER_MACHINE:
            yield from self._after_machine_differences(calls, arguments)

    def _after_machine_differences(self, calls: list[HookCall], arguments: set[str]) -> Iterator[str]:
        """Warn if an `afterMachine` hook takes the argument `node` or `prepared`, and gets an unrealistic value.

        A real successor usually reuses the Node name of the removed machine, but a simulated one never does. `prepared`
        is the result of the `beforeMachine` hook, so it is empty if that hook was only assumed to succeed.
        """
        if "node" in arguments and "successor_node" not in arguments:
            yield (
                "takes node, which in a real run is usually the successor's name too, but never here. "
                "Next: compare it with successor_node, and test equal names with run_hook"
            )

        got_empty_prepared = any(not call.values["prepared"] for call in calls)
        before_phase = Phase.BEFORE_MACHINE.value
        before_hook_was_assumed = any(call.phase == before_phase and not call.executed for call in self.calls)
        if "prepared" in arguments and got_empty_prepared and before_hook_was_assumed:
            yield "got an empty prepared. Next: also pass its beforeMachine hook in hooks or execute"

    def _has_code(self, key: HookKey) -> bool:
        return key in self._stand_ins or key in self._keys_to_execute

    def _select_keys(self, selector: str) -> list[HookKey]:
        """Return the hooks that NAME or PHASE/NAME selects. Raise RunError if there is none."""
        keys = [key for key in self.hooks_by_key if selector in (key.name, f"{key.phase}/{key.name}")]
        if not keys:
            if _includes_phase(selector):
                choices = [f"{key.phase}/{key.name}" for key in self.hooks_by_key]
            else:
                choices = [key.name for key in self.hooks_by_key]
            require_known("hook", selector, dict.fromkeys(choices))  # raises, and lists the choices
        return keys

    def _run_program(self, phase: Phase, hook: Hook, values: Mapping[str, str]) -> HookOutcome:
        """Run the hook's exported program in a local process."""
        from workflows.library.hook_runs import run_hook  # loads Hera, which is slow

        settable = {name: value for name, value in values.items() if not is_always_empty(name, phase)}
        try:
            hook_result = run_hook(self._site, phase.value, hook.name, settable)
        except TimeoutExpired:
            return HookOutcome(_SIGTERM_EXIT_CODE, error=f"it exceeded its timeout of {hook.timeout}")
        if hook_result.exit_code == 0:
            return HookOutcome(result=hook_result.result)
        error = hook_result.log.strip() or f"exit code {hook_result.exit_code}"
        return HookOutcome(hook_result.exit_code, error=error)


def _select_run_hooks(site: Site, by_pool: HooksByPool) -> dict[HookKey, Hook]:
    """Return the hooks of the config that the run parameter `hooks` lists."""
    hooks = {}
    for phase in Phase:
        names = select_hook_names(by_pool, phase, by_pool.keys())
        for hook in site.hooks_in(phase):
            if hook.name in names:
                hooks[HookKey(phase, hook.name)] = hook
    return hooks


def _includes_phase(selector: object) -> bool:
    """Return whether the selector has the form PHASE/NAME. It comes from the test, and may not be a string."""
    return "/" in str(selector)


def _find_argument_names(source: str) -> set[str]:
    """Return the argument names of all the functions in a Python program."""
    return {node.arg for node in ast.walk(ast.parse(source)) if isinstance(node, ast.arg)}


def _require_callable(function: Callable[..., object], hook: Hook) -> None:
    """Raise RunError unless the function can be called with the hook's values.

    Without this check, a wrong signature would raise TypeError during the run, and look like a failure of the hook.
    """
    if not callable(function) or inspect.iscoroutinefunction(function) or inspect.isgeneratorfunction(function):
        raise RunError(f"hook {hook.name} is {short_repr(function)}, expected an ordinary function")
    names = [*hook.values, *hook.with_]
    try:
        signature = signature_of(function)
        placeholders = {name: "" for name in names if accepts_keyword(function, name)}
        signature.bind(**placeholders)
    except (TypeError, ValueError) as error:
        raise RunError(f"the function for hook {hook.name}: {error}. It can take {', '.join(names)}") from error


def _call_stand_in(function: Callable[..., object], values: Mapping[str, str]) -> HookOutcome:
    """Call the test's function with the values that it accepts.

    As in a pod, an exception is a failure, and the result is what the function returns, or else what it prints.
    """
    printed = StringIO()
    returned = None
    try:
        with redirect_stdout(printed):
            arguments = {name: value for name, value in values.items() if accepts_keyword(function, name)}
            returned = function(**arguments)
    except SystemExit as error:
        if error.code not in (None, 0):
            exit_code = error.code if isinstance(error.code, int) else _PYTHON_ERROR_EXIT_CODE
            return HookOutcome(exit_code, error=f"SystemExit: {error}")
    except Exception as error:
        return HookOutcome(_PYTHON_ERROR_EXIT_CODE, error=f"{type(error).__name__}: {error}")

    if returned is None:
        return HookOutcome(result=printed.getvalue().removesuffix("\n"))
    if isinstance(returned, str):
        return HookOutcome(result=returned)
    # What JSON cannot encode becomes null. A Mock, for example, returns a Mock whose repr differs from run to run.
    return HookOutcome(result=json.dumps(returned, default=lambda _: None))
