"""Keeps what was measured, and prints the worst ratios first."""
import collections
import dataclasses
import math
import statistics

from .meter import MEASURES, Figures

ROWS = 25  # for each measure
ROWS_ALIKE = 4  # one cause, such as a form or a type, must not fill a table
RATIO_SHOWN = 1.5


@dataclasses.dataclass
class Result:
    option: str  # repeats it
    name: str  # of the command or the work
    what: str
    situation: str
    judge: str  # who gave `theirs`
    ours: Figures = dataclasses.field(default_factory=dict)
    theirs: Figures = dataclasses.field(default_factory=dict)
    refusal: str = ""
    cpu_floor: float = 0  # above that of MEASURES
    family: str = ""  # rows that are alike; by default those of one situation

    def ratio(self, measure: str) -> float:
        floor = max(MEASURES[measure].floor, self.cpu_floor if measure == "cpu" else 0)
        return math.inf if self.refusal else max(self.ours[measure], floor) / max(self.theirs[measure], floor)

    def describe(self) -> str:
        return f"{self.what}; {self.situation}   [./x compare {self.option}]"

    def figures(self, measure: str) -> str:
        return f"{self.ours[measure]:,.1f} / {self.theirs[measure]:,.1f}{MEASURES[measure].unit} ({self.judge})"

    def row(self, measure: str) -> str:
        return f"{self.ratio(measure):7.1f} {self.figures(measure):>32}  {self.describe()}"


def median_of(repeats: tuple[Result, ...]) -> Result:
    served = [each for each in repeats if not each.refusal]
    if len(served) < len(repeats):
        return next(each for each in repeats if each.refusal)
    return dataclasses.replace(
        served[0], ours={name: statistics.median(each.ours[name] for each in served) for name in MEASURES},
        theirs={name: statistics.median(each.theirs[name] for each in served) for name in MEASURES})


def worst(results: list[Result], measure: str, rows: int) -> list[Result]:
    """Returns one row for a command, and few for a family."""
    shown: list[Result] = []
    names, families = set(), collections.Counter[str]()
    for each in sorted(results, key=lambda result: -result.ratio(measure)):
        if len(shown) == rows or each.ratio(measure) < RATIO_SHOWN:
            break
        if each.name not in names and families[each.family or each.situation] < ROWS_ALIKE:
            shown.append(each)
            names.add(each.name)
            families[each.family or each.situation] += 1
    return shown


class Results:
    """Each part has tables of its own, so that a costly form or cluster does not hide a costly command."""

    def __init__(self, rows: int) -> None:
        self.rows = rows
        self.refused: list[Result] = []
        self.served: dict[str, list[Result]] = collections.defaultdict(list)

    def add(self, part: str, result: Result) -> None:
        (self.refused if result.refusal else self.served[part]).append(result)

    def would_show(self, part: str, result: Result) -> bool:
        return not result.refusal and any(
            each is result for measure in MEASURES for each in worst([*self.served[part], result], measure, self.rows))

    def count(self) -> int:
        return len(self.refused) + sum(map(len, self.served.values()))

    def print(self) -> None:
        refusals = {(each.name, each.refusal[:40]): each for each in reversed(self.refused)}
        print("\n== Refused, though the peer serves it" if refusals else "\nFluxKV refused nothing.")
        for each in reversed(refusals.values()):
            print(f"{each.describe()}\n    {each.refusal[:200]}")
        for measure, about in MEASURES.items():
            for part, results in sorted(self.served.items()):
                if rows := worst(results, measure, self.rows):
                    typical = statistics.median(each.ratio(measure) for each in results)
                    print(f"\n== {about.title}: {part} (the median ratio of {len(results)} cases is {typical:.1f})")
                    print("\n".join(each.row(measure) for each in rows))
