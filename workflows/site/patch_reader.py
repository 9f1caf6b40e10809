"""Read the Talos patches of the config file, and collect their mistakes."""

from pathlib import Path

from guards.judge.talos.patches import find_patch_faults
from workflows.site.patch_source import PatchSource, read_patch
from workflows.yamls.input_files import InputLimitExceeded, ReadFile
from workflows.yamls.located import SourceLocation, YamlNode
from workflows.yamls.mistakes import Mistake
from workflows.yamls.reading import InvalidYaml


class PatchReader:
    """A reader that parses and validates each patch once, however many pools share it."""

    def __init__(self, folder: Path, mistakes: list[Mistake], read_file: ReadFile) -> None:
        self._folder = folder
        self._read_file = read_file
        self._mistakes = mistakes
        # The key is the identity of the patch's node, and the Talos version for which the patch was validated.
        self._cache: dict[tuple[int, str], PatchSource] = {}

    def read(self, entry: YamlNode, talos_version: str) -> PatchSource:
        """Return the patch for one entry of `strategicPatches`, validated for this Talos version."""
        key = id(entry), talos_version  # a patch from `defaults` is the same node in every pool
        if key not in self._cache:
            self._cache[key] = self._read_and_validate(entry, talos_version)
        return self._cache[key]

    def _read_and_validate(self, entry: YamlNode, talos_version: str) -> PatchSource:
        """Read a patch and report its mistakes. An unreadable patch is returned as an empty one."""
        source = PatchSource("", entry.place, ())
        try:
            source = read_patch(entry, self._folder, self._read_file)
        except InvalidYaml as error:
            self._report(error.place, f"the patch is not YAML: {error}")
        except InputLimitExceeded as error:
            self._report(error.place, f"the patch is {error}")
        except (OSError, UnicodeDecodeError) as error:
            reason = error.strerror if isinstance(error, OSError) else "not UTF-8 text"
            self._report(entry.place, f"{self._folder / entry.text('file')} cannot be read ({reason})")
        else:
            if not source.documents or source.documents[0].value == []:
                self._report(entry.place, "the patch is empty")

        for document in source.documents:
            for node, fault in find_patch_faults(document, talos_version):
                self._report(node.place, fault)
        return source

    def _report(self, place: SourceLocation, text: str) -> None:
        mistake = Mistake(place, text)
        if mistake not in self._mistakes:
            self._mistakes.append(mistake)
