"""Find the mutants that mypy rejects. They could not be committed, and a type check is far cheaper than a test."""

import json
import subprocess
import sys
import tempfile
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path

from tests.meta.mutation.cache import Cache
from tests.meta.mutation.functions import Function, Mutant


def well_typed(mutants: Sequence[Mutant], cache: Cache) -> list[Mutant]:
    unchecked = [mutant for mutant in mutants if cache.get("typed", mutant.key) is None]
    errors = _type_errors(unchecked) if unchecked else {}
    for mutant in unchecked:
        # Even an exact copy can have errors, such as a second declaration of an attribute.
        cache.put("typed", mutant.key, errors[mutant.key] <= errors[mutant.function.key])
    return [mutant for mutant in mutants if cache.get("typed", mutant.key)]


def _type_errors(mutants: Sequence[Mutant]) -> dict[str, set[str]]:
    """Return mypy's messages by the key of the mutant or function."""
    by_path = defaultdict(list)
    for mutant in mutants:
        by_path[mutant.function.path].append(mutant)

    command = [sys.executable, "-m", "mypy", "--no-warn-unused-ignores", "--output=json"]
    command += ["--cache-dir=build/mutation/mypy", *by_path]
    keys_by_line = {}
    with tempfile.TemporaryDirectory(prefix="mutants-") as folder:
        for path, module_mutants in by_path.items():
            lines, keys_by_line[path] = _with_copies(Path(path).read_text(), module_mutants)
            shadow = Path(folder, path.replace("/", "_"))
            shadow.write_text("\n".join(lines) + "\n")
            command += ["--shadow-file", path, str(shadow)]
        process = subprocess.run(command, capture_output=True, text=True, check=False)
    if process.returncode not in (0, 1) or process.stderr:
        sys.exit(f"mypy ended with {process.returncode}:\n{process.stdout[-3000:]}{process.stderr}")

    errors = defaultdict(set)
    for line in filter(str.strip, process.stdout.splitlines()):
        report = json.loads(line)
        if report["severity"] == "error" and report["file"] in keys_by_line:
            key = keys_by_line[report["file"]].get(report["line"])
            errors[key].add(report["message"])
    return errors


def _with_copies(source: str, mutants: Sequence[Mutant]) -> tuple[list[str], dict[int, str]]:
    """Return a module's lines with a copy and the mutants after each function, and the key of each added line."""
    additions: dict[int, dict[str, list[str]]] = defaultdict(dict)
    for mutant in mutants:
        function = mutant.function
        for variant in (function, mutant):
            additions[function.last_line][variant.key] = _renamed_lines(function, variant)

    lines = []
    keys = {}
    for number, line in enumerate(source.splitlines(), 1):
        lines.append(line)
        for key, added_lines in additions[number].items():
            for added_line in added_lines:
                lines.append(added_line)
                keys[len(lines)] = key
    return lines, keys


def _renamed_lines(function: Function, variant: Function | Mutant) -> list[str]:
    lines = variant.source.replace(f"def {function.name}(", f"def copy_{variant.key}(", 1).splitlines()
    return lines[1:] if function.owner else lines
