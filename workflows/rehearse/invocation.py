"""The arguments of `rehearse` that repeat a simulated run. They become text only to be printed."""

from collections.abc import Mapping
from dataclasses import dataclass, replace

from guards.parameters import KNOBS
from workflows.terminal import program


@dataclass(frozen=True, slots=True)
class Invocation:
    """What `rehearse` was asked for, apart from the seed. `str` gives its arguments."""

    selection: tuple[str, ...]
    """The scenario, or the flags that choose the cluster, its changed pools and the faults."""
    parameter_overrides: Mapping[str, str]

    def __str__(self) -> str:
        return " ".join((*self.selection, *format_flags(self.parameter_overrides)))

    def command(self, seed: int) -> str:
        """Return the whole command line, which leaves out the default seed."""
        return f"{program.invoked_name()} rehearse {self}" + (f" --seed {seed}" if seed else "")

    def with_gate(self) -> Invocation:
        return replace(self, parameter_overrides={**self.parameter_overrides, "enforce": "true"})


def format_flags(values: Mapping[str, str]) -> list[str]:
    """Return the run parameters as command-line flags."""
    arguments = []
    for parameter in KNOBS:
        if parameter.name not in values:
            continue
        value = values[parameter.name]
        flag_by_boolean = {"true": parameter.flag, "false": f"--no-{parameter.flag.removeprefix('--')}"}
        is_boolean = parameter.default in flag_by_boolean
        if is_boolean:
            arguments.append(flag_by_boolean[value])
        else:
            arguments.append(f"{parameter.flag} {value}")
    return arguments
