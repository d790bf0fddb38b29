"""The results of one draw. They are saved after each test, so a run that was interrupted goes on."""
import collections
import dataclasses
import json
import pathlib

from .mutants import Mutant


@dataclasses.dataclass
class Fate:
    mutant: Mutant
    is_built: bool = True
    noticed_by: str = ""
    survived: int = 0  # the tests that have reached its line, and passed

    @property
    def verdict(self) -> str:
        if self.noticed_by:
            return "noticed"
        return "not built" if not self.is_built else "missed" if self.survived else "not reached"


@dataclasses.dataclass
class Results:
    fates: list[Fate]  # a mutant's number is its place here
    tests: dict[str, bool] = dataclasses.field(default_factory=dict)  # False: it fails without any mutant
    tests_due: list[str] = dataclasses.field(default_factory=list)  # all that the tree has

    def alive(self) -> set[int]:
        return {number for number, fate in enumerate(self.fates) if fate.is_built and not fate.noticed_by}

    def save(self, path: pathlib.Path) -> None:
        draft = path.with_suffix(".part")
        draft.write_text(json.dumps(dataclasses.asdict(self)))
        draft.replace(path)

    @staticmethod
    def load(path: pathlib.Path) -> "Results":
        saved = json.loads(path.read_text())
        fates = [Fate(**each | {"mutant": Mutant(**each["mutant"])}) for each in saved["fates"]]
        return Results(**saved | {"fates": fates})

    def report(self) -> str:
        verdicts = ("noticed", "missed", "not reached", "not built")
        counts: dict[str, collections.Counter[str]] = collections.defaultdict(collections.Counter)
        lines = []
        for number, fate in sorted(enumerate(self.fates), key=lambda each: verdicts.index(each[1].verdict)):
            mutant = fate.mutant
            counts[mutant.library][fate.verdict] += 1
            by = {"noticed": f" by {fate.noticed_by}", "missed": f" by {fate.survived} tests"}.get(fate.verdict, "")
            lines.append(f"{number} {mutant.path}:{mutant.line}: {mutant.kind}, {fate.verdict}{by}")
            if not fate.noticed_by:
                lines.append(f"    {mutant.new.strip()}")
        lines += [f"{name} fails without a mutant, and does not count" for name, ok in self.tests.items() if not ok]
        lines += ["", f"{'library':12}" + "".join(f"{each:>13}" for each in (*verdicts, "share"))]
        for library, count in [*sorted(counts.items()), ("all", sum(counts.values(), collections.Counter()))]:
            built = count.total() - count["not built"]
            share = f"{100 * count['noticed'] // built} %" if built else "-"
            lines.append(f"{library:12}" + "".join(f"{count[each]:13}" for each in verdicts) + f"{share:>13}")
        lines += ["", f"{len(self.tests.keys() & self.tests_due)} of {len(self.tests_due)} tests have run."]
        return "\n".join(lines)
