"""List the scenarios and faults that `rehearse` can simulate, for the terminal and for shell completion.

The simulator is imported inside the functions, so that other commands start without loading it.
"""

from typing import TYPE_CHECKING, NamedTuple

from workflows.terminal.console import OutputFormat, print_output

if TYPE_CHECKING:
    from guards.simulator.rehearsals.fault import Fault
    from guards.simulator.rehearsals.scenarios import Scenario

_FAULTS_NOTE = "You can also name a fault or its rule. `capi-rollout rehearse --help` lists the faults."


class _Choice(NamedTuple):
    """A scenario or a fault in the list. The fields are the keys of `-o json`."""

    name: str
    summary: str
    exit: int


def scenario_names() -> list[str]:
    from guards.simulator.rehearsals.catalogue import FAULTS
    from guards.simulator.rehearsals.scenarios import SCENARIOS

    return list(dict.fromkeys((*SCENARIOS, *FAULTS)))


def fault_names() -> list[str]:
    from guards.simulator.rehearsals.catalogue import FAULTS

    return list(FAULTS)


def print_scenarios(output: OutputFormat) -> None:
    """Print the scenarios of the example cluster. The formats for programs have the faults too."""
    from guards.simulator.rehearsals.catalogue import FAULTS
    from guards.simulator.rehearsals.scenarios import SCENARIOS

    scenarios = [_to_choice(scenario, scenario.summary) for scenario in SCENARIOS.values()]
    faults = [_to_choice(fault, fault.label) for fault in FAULTS.values() if fault.name not in SCENARIOS]

    table = f"scenarios, with their exit codes:\n{_format_choices(scenarios)}\n\n{_FAULTS_NOTE}"
    choices = scenarios + faults
    names = "\n".join(choice.name for choice in choices)
    print_output([choice._asdict() for choice in choices], output, table=table, name=names)


def _to_choice(example: Scenario | Fault, summary: str) -> _Choice:
    """Describe the scenario or fault as it runs without flags."""
    if example.needs_watch_mode:
        return _Choice(example.name, f"{summary} (enforce: false)", int(example.expected_exit_code))
    exit_code = example.expected_exit_code if example.gated_exit_code is None else example.gated_exit_code
    return _Choice(example.name, summary, int(exit_code))


def _format_choices(choices: list[_Choice]) -> str:
    return "\n".join(f"{choice.name:<20} {choice.exit:>3}  {choice.summary}" for choice in choices)
