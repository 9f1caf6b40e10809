"""Store on a Workflow what `submit --replace` has shown, and read it back."""

from contextlib import suppress

from pydantic import ValidationError

from guards.core.observations import Shown
from guards.kube.errors import Malformed
from guards.kube.fields import get_str
from guards.kube.ports import Object
from guards.shared.naming import SHOWN
from guards.shared.stored import type_adapter


def format_shown(shown: Shown) -> str:
    return type_adapter(Shown).dump_json(shown).decode()


def read_shown(workflow: Object) -> Shown | None:
    """Return the record, or None if the run has none. Raise `Malformed` if it is unknown what was agreed to."""
    text = get_str(workflow, "metadata", "annotations", SHOWN)
    if not text:
        return None
    with suppress(ValidationError):
        shown: Shown = type_adapter(Shown).validate_json(text)
        if shown.at.tzinfo:
            return shown
    raise Malformed(f"the annotation {SHOWN} of Workflow {get_str(workflow, 'metadata', 'name')} is unreadable")
