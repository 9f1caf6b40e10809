"""Generation of the kustomize overlay from rollout.yaml, and its comparison with the files on disk.

Start with `export_to` in `files`. `overlay` and `pool_files` say which manifest goes into which file, and `disk`
compares and writes them. `hand_written` checks the kustomizations that the user maintains, and `edited_pools` finds
hand edits of generated pools, by their `checksums` and their `history`.

Bad Talos patches stop an export (`patch_checks`, whose rules get their input from `successors`). The modules `*_notes`
only warn.
"""

from importlib import import_module
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from workflows.exporter.files import Exported, HandWritten, OtherImage, Todo, Unreadable, Unwritable, export

__all__ = ["Exported", "HandWritten", "OtherImage", "Todo", "Unreadable", "Unwritable", "export"]


def __getattr__(name: str) -> Any:
    """Import a public name of this package on first use.

    Hera takes a second to load, and most commands do not need it.
    """
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    return getattr(import_module("workflows.exporter.files"), name)
