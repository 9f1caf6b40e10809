"""Seeded bugs in the facts by which a fault holds machines. The rule's own modules have all their mutants tried."""

from tests.meta.seeded.bug import Bug

T = "tests/rollouts/workloads/test_faults.py::"

BUGS = (
    Bug("fault-takes-the-trigger-for-a-person", "guards/kube/argo/backstop.py",
        "return Origin.TRIGGER", "return Origin.PERSON",
        T + "test_automatic_run_replaces_no_healthy_machine_and_makes_way_for_the_printed_command[bot]"),
    Bug("fault-forgets-the-old-machines", "guards/kube/permits.py",
        'get_str_list(entry, "oldMachines") if "oldMachines" in entry else None', 'get_str_list(entry, "oldMachines")',
        T + "test_baseline_of_an_earlier_format_counts_every_machine_as_old"),
)  # fmt: skip
