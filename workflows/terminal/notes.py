"""Notes for the operator, of which each is printed once, however many clusters it applies to."""

from collections.abc import Iterable
from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class ClusterNote:
    cluster_name: str
    text: str


Note = str | ClusterNote


def merge_notes(notes: Iterable[Note]) -> list[str]:
    """Return each distinct text once, in order. A text about clusters starts with their names: `a, b: TEXT`."""
    clusters_by_text: dict[str, list[str]] = {}
    for note in dict.fromkeys(notes):
        if isinstance(note, ClusterNote):
            clusters_by_text.setdefault(note.text, []).append(note.cluster_name)
        else:
            clusters_by_text.setdefault(note, [])

    lines = []
    for text, clusters in clusters_by_text.items():
        prefix = f"{', '.join(clusters)}: " if clusters else ""
        lines.append(prefix + text)
    return lines
