"""Mutation testing. Run it with `scripts/test --mutation`, or `python -m tests.meta.mutation [PATH…]`.

A mutant is a function with one small mistake, made by mutmut. The tests that modules.toml names for its module must
fail. A surviving mutant must be listed in survivors.txt with a justification. Mutants that the type checker rejects are
skipped, because they could not be committed, and so are mutations of human-readable text.

An interrupted run resumes from build/mutation, as long as no file has changed.
"""

import difflib
import hashlib
import json
import re
import shutil
import subprocess
import sys
import tempfile
from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from contextlib import chdir
from dataclasses import dataclass, field
from pathlib import Path

from mutmut.configuration import reset_config
from mutmut.mutation.data import SourceSpan
from mutmut.mutation.file_mutation import MutatedFile, mutate_file_contents
from mutmut.utils.format_utils import get_mutant_name

from tests.meta.mutation.kept import Judgement, Kept
from tests.meta.mutation.tables import ROOT, Change, Module, change_of, modules, survivors

TARGET = 95
"""The percentage of a module's mutants that its tests must kill."""
SAMPLE = 50
"""The number of mutants to try for a module that is only sampled."""
CODE = ("guards", "workflows")
COPIED = (
    *(*CODE, "ci", "docs", "overlay", "scripts", "tests"),
    *("README.md", "action.yml", "hatch_build.py", "pyproject.toml", "rollout.yaml", ".pre-commit-hooks.yaml"),
    *("rollout.schema.json", "status.schema.json"),
)
SETTINGS = f"""[mutmut]
source_paths = {" ".join(CODE)}
disable_mutation_types =
    string.lower
    string.upper
do_not_mutate_patterns =
    def lasting
    field\\(metadata=
"""
"""The mutmut configuration. Code that runs at import is excluded, because no mutant is active yet."""
_NUMBERED = re.compile(r"x\w*__mutmut_\d+")


@dataclass
class Mutants:
    """The mutants to try for one module and their verdicts, by mutant name."""

    module: Module
    changes: dict[str, Change] = field(default_factory=dict)
    verdicts: dict[str, str] = field(default_factory=dict)


def files() -> Iterator[Path]:
    """Yield every file that is copied for a mutation run."""
    for name in COPIED:
        below = (ROOT / name).rglob("*") if (ROOT / name).is_dir() else [ROOT / name]
        yield from (path for path in below if path.is_file() and path.suffix != ".pyc")


def copied(folder: Path) -> None:
    """Copy the working tree into `folder`, without `__pycache__`, and write the mutmut configuration."""
    for name in COPIED:
        if (ROOT / name).is_dir():
            shutil.copytree(ROOT / name, folder / name, symlinks=True, ignore=shutil.ignore_patterns("__pycache__"))
        else:
            shutil.copy(ROOT / name, folder / name)
    (folder / "setup.cfg").write_text(SETTINGS)


def mutated(module: Module) -> tuple[Mutants, dict[int, str]]:
    """Rewrite the module in the temporary copy of the repository to contain its mutants.

    Return them, and a map from line number to mutant name.
    """
    source = Path(module.path).read_text()
    made = mutate_file_contents(module.path, source)
    names = [name for name, span in made.source_span_by_mutant_name.items() if not _is_prose(source, span)]
    names.sort(key=lambda name: hashlib.sha256(get_mutant_name(Path(module.path), name).encode()).digest())
    chosen = names if module.whole else names[: 5 * SAMPLE]  # the type checker refuses three of four at most
    lines = made.code.splitlines()
    owners = {
        line: name
        for name, span in made.line_span_by_function_name.items()
        if _NUMBERED.fullmatch(name)
        for line in range(span.start, span.end + 1)
    }
    found = Mutants(module, {name: _change(made, lines, name) for name in chosen})
    for number, line in enumerate(lines, 1):
        name = owners.get(number) or next(iter(_NUMBERED.findall(line)), "")
        if name and name not in found.changes:
            lines[number - 1] = ""
    Path(module.path).write_text("\n".join(lines) + "\n")
    return found, owners


def _is_prose(source: str, span: SourceSpan) -> bool:
    """Return whether the span is a string literal with a space, and therefore human-readable text."""
    text = source.splitlines()[span.start_line - 1][span.start_column : span.end_column]
    return span.start_line == span.end_line and text[:1] in "'\"" and text[-1:] in "'\"" and " " in text


def _change(made: MutatedFile, lines: Sequence[str], name: str) -> Change:
    def body(name: str) -> list[str]:
        span = made.line_span_by_function_name[name]
        plain = name.rpartition("__mutmut_")[0].removeprefix("x_").rpartition("ǁ")[-1]  # of a method: xǁClassǁmethod
        return [line.replace(name, plain) for line in lines[span.start - 1 : span.end]]

    original = f"{name.rpartition('__mutmut_')[0]}__mutmut_orig"
    return change_of("\n".join(difflib.unified_diff(body(original), body(name), n=0, lineterm="")))


def refused(owners: dict[str, dict[int, str]]) -> dict[str, set[str]]:
    """Return the mutants that the type checker rejects, by module path."""
    command = (sys.executable, "-m", "mypy", "--no-warn-unused-ignores", "--output", "json", *owners)
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    found: dict[str, set[str]] = defaultdict(set)
    for line in filter(str.strip, done.stdout.splitlines()):
        said = json.loads(line)
        if said["severity"] == "error":
            found[said["file"]].add(owners[said["file"]].get(said["line"], ""))
    if done.returncode not in (0, 1):
        sys.exit(f"mypy ended with {done.returncode}:\n{done.stdout[-3000:]}{done.stderr}")
    return found


def tried(all_mutants: Sequence[Mutants]) -> Iterator[Mutants]:
    """Run the tests, and yield each module's mutants as soon as their verdicts are complete."""
    plan = {
        each.module.path: {
            "tests": each.module.tests,
            "mutants": [get_mutant_name(Path(each.module.path), name) for name in each.changes],
        }
        for each in all_mutants
    }
    Path("plan.json").write_text(json.dumps(plan))
    command = (sys.executable, "-m", "tests.meta.mutation.trial", "plan.json")
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout
        for each in all_mutants:
            for name, line in zip(each.changes, process.stdout, strict=False):
                each.verdicts[name] = json.loads(line)
            if len(each.verdicts) < len(each.changes):
                sys.exit(f"no verdict for the mutants of {each.module.path}: the tests ended with {process.wait()}")
            yield each


def judge(mutants: Mutants, listed: Iterable[Change]) -> Judgement:
    path, count = mutants.module.path, len(mutants.verdicts)
    alive = {
        mutants.changes[name]: what for name, what in mutants.verdicts.items() if what not in ("killed", "timeout")
    }
    killed = sum(what in ("killed", "timeout") for what in mutants.verdicts.values())
    share = 100 * killed / count if count else 100
    too_few = f"{path}: {share:.1f} % of the mutants were noticed, {TARGET} % are expected"
    unlisted = alive.keys() - set(listed)
    wrong = (
        *([too_few] if share < TARGET else []),
        *(f"{path}: {alive[change]}, and not in survivors.txt:\n{change}" for change in unlisted),
        *(
            f"{path}: listed in survivors.txt, and no survivor (any more):\n{change}"
            for change in set(listed) - alive.keys()
        ),
    )
    return Judgement(f"{path:<45} {count:>7} {killed:>7} {count - killed:>9} {share:>6.1f} %", wrong)


def judged(chosen: Sequence[Module]) -> Iterator[tuple[Module, Judgement]]:
    """Try the mutants of these modules, and yield each module with its result."""
    with tempfile.TemporaryDirectory(prefix="mutants-") as folder, chdir(folder):
        copied(Path(folder))
        reset_config()
        made = {module.path: mutated(module) for module in chosen}
        no_mutants = refused({path: owners for path, (_, owners) in made.items()})
        all_mutants = [mutants for mutants, _ in made.values()]
        for each in all_mutants:
            real = [name for name in each.changes if name not in no_mutants[each.module.path]]
            each.changes = {name: each.changes[name] for name in (real if each.module.whole else real[:SAMPLE])}
        for each in tried(all_mutants):
            yield each.module, judge(each, set(survivors(each.module.path)))


def main(paths: Sequence[str]) -> None:
    chosen = [module for module in modules() if not paths or module.path.startswith(tuple(paths))]
    if not chosen:
        sys.exit(f"mutation: no module of tests/meta/mutation/modules.toml begins with {' or '.join(paths)}")
    kept = Kept(ROOT / "build/mutation", files())
    known = {module: kept.read(module.path) for module in chosen}
    before = [judgement for judgement in known.values() if judgement]
    left = [module for module, judgement in known.items() if not judgement]
    print(f"{'module':<45} {'mutants':>7} {'killed':>7} {'survivors':>9}")
    print(*(each.line for each in before), sep="\n", end="\n" if before else "", flush=True)
    wrong = [text for each in before for text in each.wrong]
    for module, judgement in judged(left) if left else ():
        kept.write(module.path, judgement)
        print(judgement.line, flush=True)
        wrong += judgement.wrong
    if wrong:
        sys.exit("\n" + "\n\n".join(wrong))


if __name__ == "__main__":
    main(sys.argv[1:])
