"""A change to one exported file. It can be written, or shown as a diff for `git apply` and `patch -p1`."""

import difflib
import io
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from workflows.yamls.input_files import BOM


def normalize_text(text: str) -> str:
    """Return a file's text without what a Windows checkout or editor adds: CRLF line endings, a byte order mark."""
    return text.removeprefix(BOM).replace("\r\n", "\n")


@dataclass(frozen=True, slots=True)
class Change:
    """A change to one file. `old` is None if the file is created, and `new` is None if it is deleted."""

    path: PurePosixPath
    old: str | None
    new: str | None

    @property
    def verb(self) -> str:
        if self.old is None:
            return "create"
        return "delete" if self.new is None else "update"

    def against(self, saved: str | None) -> Change:
        """Return this change with `saved`, the file's unnormalized text, as its old text.

        The new text gets the same line endings and byte order mark, so that a Windows checkout keeps its format.
        """
        if saved is None or self.new is None:
            return Change(self.path, saved, self.new)

        new = self.new
        first_line = saved.partition("\n")[0]
        if first_line.endswith("\r"):
            new = new.replace("\n", "\r\n")
        if saved.startswith(BOM):
            new = BOM + new
        return Change(self.path, saved, new)

    def diff(self) -> str:
        """Return the change as a unified diff, with /dev/null as the other side of a created or deleted file."""
        before = "/dev/null" if self.old is None else f"a/{self.path}"
        after = "/dev/null" if self.new is None else f"b/{self.path}"
        lines = []
        for line in difflib.unified_diff(_split_lines(self.old), _split_lines(self.new), before, after):
            lines.append(line)
            if not line.endswith("\n"):
                lines.append("\n\\ No newline at end of file\n")
        return "".join(lines)

    def apply(self, root: Path) -> None:
        target = root / self.path
        if self.new is None:
            target.unlink()
            return
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_bytes(self.new.encode())


def _split_lines(text: str | None) -> list[str]:
    """Split text at line feeds only, as diff and patch do. YAML text may contain other line separators."""
    return io.StringIO(text or "").readlines()
