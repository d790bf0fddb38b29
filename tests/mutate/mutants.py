"""Finds the mechanical changes that a line of C++ allows, and draws some. It relies on the layout of clang-format."""
import dataclasses
import random
import re
from collections.abc import Iterator

SWITCH = "MUTANT"
NO_CODE = re.compile(r'//.*|/\*[\s\S]*?\*/|R"(\w*)\([\s\S]*?\)\1"|"(?:\\.|[^"\\\n])*"|(?<!\w)\'(?:\\.|[^\'\\\n])+\'')
# These statements check, describe or prepare. They decide nothing.
NO_DECISION = re.compile(r"\b(FLUX_D?CHECK|FLUX_PROBE|static_assert|log::\w+|trace|reserve)\([^;]*|^ *#.*|"
                         r"\b(constexpr|template|requires)\b.*", re.M)
OPERATORS = {"==": ("comparison", "!="), "!=": ("comparison", "=="),
             "<": ("bound", "<="), "<=": ("bound", "<"), ">": ("bound", ">="), ">=": ("bound", ">")}
OPERAND_END = re.compile(r"[,;]|\breturn |(?<= )(&&|\|\||[?:&|^]|[-+*/|&^!=]?=)( |$)")
CALL = re.compile(r"[a-z_][\w:]*(\(\)|\[\]|(\.|->)\w+)*\(\);|FLUX_RETURN_IF_ERROR\(\);")


@dataclasses.dataclass
class Mutant:
    path: str
    line: int  # from 1
    kind: str
    old: str  # the whole line
    new: str  # the same, with the change behind SWITCH

    @property
    def library(self) -> str:
        return self.path.split("/")[1]


def depths(code: str) -> list[int]:
    """Returns the number of open brackets at each character. A bracket counts as outside its pair."""
    found, depth = [], 0
    for character in code:
        depth -= character in ")]}"
        found.append(depth)
        depth += character in "([{"
    return found


def comparisons(line: str, code: str, begins_operand: bool) -> Iterator[tuple[str, str]]:
    depth = depths(code)
    for operator in re.finditer(r"(?<= )(==|!=|<=?|>=?)(?= )", code):
        at, level = operator.start(), depth[operator.start()]
        stops = [each.span() for each in OPERAND_END.finditer(code) if depth[each.start()] == level]
        stops += [(place, place + 1) for place in range(len(code)) if depth[place] < level]
        start = max((end for _, end in stops if end <= at), default=0 if begins_operand else None)
        end = min((begin for begin, _ in stops if begin > at), default=None)
        if start is None or end is None or re.search(r"\b(if|else|for|while) ", code[start:at]):
            continue
        left, right = line[start:at].strip(), line[operator.end():end].strip()
        kind, other = OPERATORS[operator[0]]
        choice = f"({SWITCH} ? {left} {other} {right} : {left} {operator[0]} {right})"
        yield kind, line[:start] + line[start:end].replace(line[start:end].strip(), choice) + line[end:]


def statements(line: str, code: str) -> Iterator[tuple[str, str]]:
    """REQUIRES: a statement begins in this line."""
    depth, start = depths(code), len(code) - len(code.lstrip())
    if head := re.match(r" +(if|for) \(", code):
        close = next((place for place in range(head.end(), len(code)) if depth[place] == 0), len(code))
        start = close + 2
        condition = code[head.end():close]
        if re.match(r"(return|continue|break)\b", code[start:]) and not re.search(";| = ", condition):
            before, condition, after = line[:head.end()], line[head.end():close], line[close:]
            yield "early return", f"{before}({condition}) || {SWITCH}{after}"
            yield "dropped return", f"{before}({condition}) && !{SWITCH}{after}"
    outline = "".join(code[place] for place in range(start, len(code)) if depth[place] == 0)
    if start > 0 and CALL.fullmatch(outline):
        yield "dropped call", f"{line[:start]}{{ if (!{SWITCH}) {line[start:len(code)]} }}"


def changes_by_line(path: str, text: str) -> Iterator[list[Mutant]]:
    def hide(found: re.Match[str]) -> str:
        return re.sub(".", " " if found[0].startswith("/") else "@", found[0])

    previous = ""
    codes = NO_DECISION.sub(hide, NO_CODE.sub(hide, text)).split("\n")
    for number, (line, code) in enumerate(zip(text.split("\n"), map(str.rstrip, codes)), 1):
        found = [*comparisons(line, code, previous.endswith(("&&", "||", "(", ",", " =")))]
        if previous.endswith((";", "{", "}", ":")):
            found += statements(line, code)
        if found:
            yield [Mutant(path, number, kind, line, new) for kind, new in found]
        previous = code or previous


def is_product(path: str) -> bool:
    return re.fullmatch(r"src/.*(?<!_test)(?<!_fuzz)(?<!_bench)\.cc", path) is not None and "/testing/" not in path


def draw(sources: dict[str, str], count: int, seed: int) -> list[Mutant]:
    """Each line that allows a change has the same chance."""
    rng = random.Random(seed)
    lines = [changes for path, text in sorted(sources.items()) for changes in changes_by_line(path, text)]
    return [rng.choice(lines[place]) for place in sorted(rng.sample(range(len(lines)), min(count, len(lines))))]


def plant(text: str, mutants: dict[int, Mutant], header: str) -> tuple[str, set[int]]:
    """Returns the source with these mutants, and the numbers of those whose line is gone. Lines may have moved."""
    lines, gone = text.split("\n"), set()
    for number, mutant in mutants.items():
        places = [place for place, line in enumerate(lines, 1) if line == mutant.old]
        if not places:
            gone.add(number)
            continue
        mutant.line = min(places, key=lambda place: abs(place - mutant.line))
        lines[mutant.line - 1] = mutant.new.replace(SWITCH, f"::flux::mutant::is_on({number})")
    return "\n".join([f'#include "{header}"', "#line 1", *lines]), gone
