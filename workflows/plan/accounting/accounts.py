"""Follow each changed file to the objects that it changes, collect the doubts, and give each file its status."""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from functools import cache, partial

from guards.core.wording import few
from workflows.plan.accounting import appliers, topology
from workflows.plan.accounting.charts import ChartJudge
from workflows.plan.accounting.config_file import config_files
from workflows.plan.accounting.consumers import Consumers
from workflows.plan.accounting.differences import differences
from workflows.plan.accounting.kinds import Role, names_machines, role_of
from workflows.plan.accounting.loose import loose
from workflows.plan.accounting.machines import Machines, of_controllers
from workflows.plan.accounting.model import Account, Blind, Difference, Doubt, Range, Status, doubt_about
from workflows.plan.accounting.programs import deploying
from workflows.plan.accounting.readers import Reader, readers
from workflows.plan.accounting.steering import IMAGE_AUTOMATION
from workflows.verify.appliers.argo_cds import SETTINGS
from workflows.verify.findings import Finding
from workflows.verify.objects import Object, grouped

Entry = Account | Difference | Doubt | Finding


class Accounting:
    """What is known about the changes of a range."""

    def __init__(self, commits: Range, machines: Machines) -> None:
        self.commits, self.machines = commits, machines
        self.differences: list[Difference] = []
        self.doubts: list[Doubt] = []
        self.findings: list[Finding] = []
        """The warnings that are no doubts."""
        self.touched: set[str] = set()
        """The labels of the appliers whose files or manifests have changed."""
        self.assumed: dict[str, set[str]] = {}
        """The unrendered charts that are assumed to be applications, each with the changed files that reach it."""
        self._silenced: list[Doubt] = []
        self._read: dict[str, Account] = {}
        """The account of each file that has been followed, unless a difference or a doubt says more."""
        self._seen: set[tuple[int, int, Blind | None]] = set()
        trees = commits.after, commits.before
        self._consumers = [Consumers(tree) for tree in trees]
        self._charts = {id(tree): ChartJudge(tree) for tree in trees}
        self._made = grouped((each.by.root.place, (tree, each)) for tree in trees for each in tree.appliers if each.by)

    def follow(self) -> None:
        """Follow every changed file."""
        self._take(self._entries())
        trees = self.machines.after, self.machines.before
        for doubt, about in (*of_controllers(*trees), *topology.of_classes(*trees)):
            self.add(doubt, about)

    def add(self, doubt: Doubt, about: Iterable[Object]) -> None:
        """Record a rule's doubt for the files that have changed these objects."""
        ids = set(map(id, about))
        causes = (each.files for each in self.differences if not ids.isdisjoint(map(id, each.versions)))
        self._take([replace(doubt, files=doubt.files.union(*causes))])

    def _entries(self) -> Iterator[Entry]:
        """Each entry is taken before the next is made, so that the last loop knows which files are left."""
        commits, whole = self.commits, dict[Reader, Blind]()
        every = readers(commits)
        for reader in (each for each in every if each.files or each.is_edited):
            self.touched.add(reader.applier.label)
            why = f"changes no object of {reader.applier.label}"
            yield from (Account(path, Status.UNDERSTOOD, why) for path in reader.files)
            found = appliers.of_applier(commits, reader)
            if isinstance(found, Blind):
                whole[reader] = found
            elif found:
                yield found
        yield from differences(commits, every, whole)
        yield from config_files(commits)
        programs = cache(partial(deploying, commits))
        for path in commits.changed:
            problems = commits.after.sources.problems.get(path) or commits.before.sources.problems.get(path)
            if problems and path in self._read:
                yield Doubt(path, problems[0].place, "cannot be parsed", frozenset([path]))
            elif path not in self._read:
                yield from loose(commits, path, programs)

    def _take(self, entries: Iterable[Entry]) -> None:
        for first in entries:
            ahead = [first]
            for entry in ahead:
                if isinstance(entry, Account):
                    self._read.setdefault(entry.path, entry)
                elif isinstance(entry, Finding):
                    self.findings.append(entry)
                elif isinstance(entry, Doubt):
                    self._weigh(entry)
                elif (key := (id(entry.applier), id(entry.item), entry.blind)) not in self._seen:
                    self._seen.add(key)
                    self.differences.append(entry)
                    ahead += self._followed(entry)

    def _followed(self, difference: Difference) -> Iterator[Doubt | Difference]:
        item, role = difference.item, role_of(difference.item)
        charts = self._charts[id(self.commits.after)]
        if all(map(charts.is_harmless_add_on, difference.versions)):
            self.assumed.setdefault(str(item), set()).update(difference.files)
        elif role is Role.MACHINE:
            yield from self.machines.doubts(difference)
        elif role is Role.APPLIER:
            made = [each for version in difference.versions for each in self._made.get(version.root.place, ())]
            yield from appliers.of_manifest(self.commits, difference, made)
        elif role is Role.UNKNOWN:
            yield doubt_about(difference, f"{difference.verb}, and plan does not know this kind")
        elif role is not Role.ORCHESTRATOR:
            if role is not Role.SOURCE and item.name != SETTINGS and any(map(names_machines, difference.versions)):
                yield doubt_about(difference, f"{difference.verb}, and names Cluster API, a provider or a host")
            if role is not Role.SOURCE:
                for consumers, applied in zip(self._consumers, (difference.now, difference.was), strict=True):
                    yield from consumers.of_workloads(difference, applied) if applied else ()
            is_removed = difference.now is None or bool(difference.blind and difference.blind.may_delete)
            if (
                role is not Role.APPLICATION
                or item.group == IMAGE_AUTOMATION
                or (item.kind == "Namespace" and is_removed)
            ):
                for consumers, applied in zip(self._consumers, (difference.now, difference.was), strict=True):
                    yield from consumers.of(difference, applied) if applied else ()

    def _weigh(self, doubt: Doubt) -> None:
        """Keep the doubt, unless all that may differ is listed as unrelated or is the chart of an application."""
        are_applications = (
            self._charts[id(tree)].is_application(applier, doubt.files) for tree, applier in doubt.sides
        )
        if doubt.is_firm:
            self.doubts.append(doubt)
        elif all(map(self.commits.is_listed, self._affected_paths(doubt))):
            self._silenced.append(doubt)
        elif doubt.sides and all(are_applications):
            for _, applier in doubt.sides:
                self.assumed.setdefault(str(applier.by or applier.label), set()).update(doubt.files)
        else:
            self.doubts.append(doubt)

    def _affected_paths(self, doubt: Doubt) -> set[str]:
        """Return the files that define what may differ. Which file causes the difference does not matter."""
        paths: set[str] = set()
        sides = list(doubt.sides)
        visited = set()
        for tree, applier in sides:  # grows by the appliers that these apply, which can form a cycle
            if applier not in visited:
                visited.add(applier)
                paths.update(appliers.unrendered_paths(tree, applier, doubt.files))
                for item in applier.objects:
                    paths.add(item.path)
                    sides += self._made.get(item.root.place, ())
        return paths or {doubt.affects.path if doubt.affects else doubt.at.path}

    def accounts(self) -> list[Account]:
        """Return the status of each changed file. The worst entry decides."""
        found = dict(self._read)
        for path, several in grouped((path, each.item) for each in self.differences for path in each.files).items():
            harmless = all(role_of(each) in (Role.APPLICATION, Role.DATA) for each in several)
            kinds = few(sorted({each.kind for each in several}))
            found[path] = Account(path, Status.UNRELATED if harmless else Status.UNDERSTOOD, f"changes {kinds}")
        of_machines = {
            path
            for each in self.differences
            if role_of(each.item) is Role.MACHINE and each.applier.reached and str(each.item) not in self.assumed
            for path in each.files
        }
        for path in {path for doubt in self._silenced for path in doubt.files} - of_machines:
            found[path] = Account(path, Status.UNRELATED, "all that it may change is listed as unrelated")
        for name, paths in self.assumed.items():
            why = f"{name} is not rendered, and is assumed to be an application"
            found |= {path: Account(path, Status.UNRELATED, why) for path in paths - of_machines}
        for doubt in reversed(self.doubts):
            is_named = doubt.files == {doubt.name} or doubt.text.startswith(doubt.name)
            why = doubt.text if is_named else f"{doubt.name}: {doubt.text}"
            causes = doubt.files or self.commits.changed  # such as a folder from which an Application is generated
            found |= {path: Account(path, Status.UNREAD, why) for path in causes}
        return [found[path]._replace(path=name) for path, name in sorted(self.commits.changed.items())]
