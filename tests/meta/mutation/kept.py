"""A cache of mutation-test results, so that an interrupted session resumes at the next module if no
file has changed.
"""

import hashlib
import json
from collections.abc import Iterable
from dataclasses import asdict, dataclass
from pathlib import Path


@dataclass(frozen=True, slots=True)
class Judgement:
    """The mutation-test result of one module: its line in the printed report and the problems found."""

    line: str
    wrong: tuple[str, ...]


class Kept:
    """A result cache with one file per module, in a folder named after the hash of all `files`."""

    def __init__(self, folder: Path, files: Iterable[Path]) -> None:
        content = hashlib.sha256()
        for path in sorted(files):
            content.update(f"{path}\0".encode() + hashlib.sha256(path.read_bytes()).digest())
        self._folder = folder / content.hexdigest()[:16]

    def read(self, module: str) -> Judgement | None:
        path = self._path(module)
        if not path.exists():
            return None
        found = json.loads(path.read_text())
        return Judgement(found["line"], tuple(found["wrong"]))

    def write(self, module: str, judgement: Judgement) -> None:
        self._folder.mkdir(parents=True, exist_ok=True)
        self._path(module).write_text(json.dumps(asdict(judgement)))

    def _path(self, module: str) -> Path:
        return self._folder / f"{module.replace('/', '_')}.json"
