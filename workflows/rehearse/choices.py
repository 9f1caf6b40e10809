"""List the scenarios and faults that `rehearse` can simulate, for the terminal and for shell completion.

The simulator is imported inside the functions, so that other commands start without loading it.
"""

from typing import NamedTuple

from workflows.terminal.console import OutputFormat, print_output

REMEDIATION_HEADING = "remediation faults (a machine is stuck; the run may reboot it, then delete it)"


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
    """Print the scenarios and faults that can be simulated on the example cluster."""
    from guards.simulator.rehearsals.catalogue import FAULTS
    from guards.simulator.rehearsals.scenarios import SCENARIOS

    scenarios = []
    for name, scenario in SCENARIOS.items():
        scenarios.append(_Choice(name, scenario.summary, int(scenario.expected_exit_code)))
    faults = []
    for name, fault in FAULTS.items():
        if name not in SCENARIOS:
            faults.append(_Choice(name, fault.label, int(fault.expected_exit_code)))

    scenario_section = f"scenarios, with their exit codes in watch mode:\n{_format_choices(scenarios)}"
    fault_section = f"{REMEDIATION_HEADING}:\n{_format_choices(faults)}"
    table = f"{scenario_section}\n\n{fault_section}"
    choices = scenarios + faults
    names = "\n".join(choice.name for choice in choices)
    print_output([choice._asdict() for choice in choices], output, table=table, name=names)


def _format_choices(choices: list[_Choice]) -> str:
    return "\n".join(f"{choice.name:<20} {choice.exit:>2}  {choice.summary}" for choice in choices)
