"""Names of the Argo templates, steps and parameters that run one machine's hooks and display its progress in the UI.

The steps for one machine are called a round. Both the code in the pods and the WorkflowTemplate use these names.
"""

import re
from enum import StrEnum

ROUNDS = "rounds"
"""The name of the Argo Steps template that loops over the machines, running each one's hooks and displaying its
progress.

It runs in parallel with the step `control-plane` or `workers`.
"""
ROUND = "round"
"""The name of the Argo Steps template that runs one machine's hooks and displays its replacement in the Argo UI.

It is also the name of the subcommand that the template's pods run, and of a global Workflow output. Setting that output
makes the Workflow's loop continue with one more machine.
"""
MACHINE = "machine"
"""The name of the Argo Steps template that runs one machine's hooks and displays the progress of its replacement.

It has one step for each stage, such as the hooks or the soak time. The Argo UI shows it under the Machine's name.
"""
NEXT, STAGE = "next", "stage"
"""The names of two Argo Script templates whose pods display a machine's replacement in the Argo UI.

A `next` pod runs until the next machine's replacement begins. A `stage` pod runs until one part of that replacement,
such as the soak time, is over.
"""
NUMBER, POOL, STAGES = "number", "pool", "stages"
"""The names of three Argo parameters that describe one machine's replacement.

They hold its sequence number, its pool, and the stages to display in the Argo UI, such as `replace` and `soak`. The
Argo template `next` outputs them, and the template `machine` takes them as inputs.
"""
CONCLUDE = "conclude"
"""The name of the Workflow step that revokes all permits and computes the input of the `afterRollout` hooks."""
REFERENCED = "referenced"
"""The name of the Argo step that runs a hook defined by `templateRef`."""


class Stage(StrEnum):
    """The stages of one machine's replacement, in order. Each value is the name of the stage's Argo node."""

    CHECK_BEFORE = "check-before"
    PREPARE = "prepare"
    """The stage before a machine's removal. It runs each `beforeRollout` and `beforeMachine` hook as an Argo node."""
    REPLACE = "replace"
    FINISH = "finish"
    """The stage in which the `afterMachine` hooks run."""
    AVAILABLE = "become-available"
    SOAK = "soak"
    CHECK = "check"
    DONE = "done"

    @property
    def rank(self) -> int:
        return list(Stage).index(self)

    @property
    def runs_hooks(self) -> bool:
        return self in (Stage.PREPARE, Stage.FINISH)


def display_name(text: str) -> str:
    """Return a valid Argo node name. A long name is cut at the front, because its end distinguishes Machines."""
    return re.sub(r"[^A-Za-z0-9.-]+", "-", text)[-63:].strip(".-").rjust(2, "0")
