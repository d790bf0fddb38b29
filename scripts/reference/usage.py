"""Reads the commands and flags of a program from its --help, which has the layout of CLI11."""
import dataclasses
import pathlib
import re
import subprocess
from collections.abc import Iterator

COLUMN = 30  # a description begins here; on the next line if the syntax reaches this far
TYPE_NAMES = {"UINT": "N", "INT": "N", "FLOAT": "NUMBER"}
SYNTAX = re.compile(r"""
    (?P<names>\S+)
    (?:\ (?!Excludes:|Needs:)
      (?P<type>[\w:]+\[=\S+|\S*=H:P\S*?\.\.\.|[^\s=]+?)  # some placeholders contain an equals sign
      (?::\{(?P<choices>.*?)\} | :\w+\ in\ \[(?P<low>\S+)\ -\ (?P<high>\S+)\] | :(?P<size>SIZE)\ \[.*?\])?
      (?:=(?P<default>\S+) | \ (?P<new_default>\[\S+\]))?  # the second form is that of newer versions
    )?
    (?P<repeats>\ \.\.\.)?
    (?:\ REQUIRED)?
    (?:\ \(Env:(?P<variable>\w+)\))?
    (?P<relations>(?:\ (?:Needs|Excludes):(?:\ [\w-]+)+)*)
""", re.VERBOSE)


@dataclasses.dataclass
class Parameter:
    """A flag, or a positional argument."""
    names: list[str]
    value: str  # the placeholder; empty for a flag without a value
    choices: list[str]
    default: str
    repeats: bool
    summary: str
    notes: list[str]  # sentences on the range, the variable and other flags

    @property
    def is_path(self) -> bool:
        return (self.value in ("FILE", "DIR") or self.names[-1].lower().endswith("dir")
                or self.value == "TEXT" and " file" in self.summary)

    @property
    def description(self) -> str:
        return " ".join(([f"{self.summary}."] if self.summary else []) + self.notes)


@dataclasses.dataclass
class Command:
    words: tuple[str, ...]
    summary: str
    operands: str  # the usage line after [OPTIONS]
    footer: str
    arguments: list[Parameter]
    flags: list[Parameter]  # without --help
    subcommands: list["Command"]

    @property
    def name(self) -> str:
        return " ".join(self.words)

    def walk(self) -> Iterator["Command"]:
        """Yields this command and all below it."""
        yield self
        for each in self.subcommands:
            yield from each.walk()

    def leaves(self) -> list["Command"]:
        """Returns the commands that can be run."""
        return [each for each in self.walk() if not each.subcommands]


def parse_parameter(syntax: str, summary: str) -> Parameter:
    found = SYNTAX.fullmatch(" ".join(syntax.split()))
    if found is None:
        raise ValueError(f"--help has a row that cannot be parsed: {syntax}")
    value = found["size"] or TYPE_NAMES.get(found["type"], found["type"] or "")
    if found["choices"]:
        value = found["choices"].replace(",", "|")
    notes = []
    if found["low"] and found["high"] != str(2**63 - 1):
        notes.append(f"From {found['low']} to {found['high']}.")
    if found["variable"]:
        notes.append(f"Variable: {found['variable']}.")
    notes += [f"{each.strip()}." for each in re.split(r"(?= (?:Needs|Excludes):)", found["relations"]) if each]
    return Parameter(names=found["names"].split(","), value=value, choices=value.split("|") if "|" in value else [],
                     default=(found["default"] or found["new_default"] or "").strip("[]"),
                     repeats=bool(found["repeats"]), summary=summary, notes=notes)


def rows(text: str, title: str) -> Iterator[tuple[str, str]]:
    """Yields the syntax and the description of each row of a section."""
    section = re.search(rf"^{title}:\n((?:  .*\n)+)", text, re.M)
    for first, second in re.findall(rf"^(  \S.*)\n(?: {{{COLUMN}}}(.*)\n)?", section[1] if section else "", re.M):
        yield (first.strip(), second) if second else (first[:COLUMN].strip(), first[COLUMN:])


def as_placeholders(names: str) -> str:
    """Writes the names of arguments in capitals. A name like on|off lists words to type, and stays."""
    return " ".join(name if "|" in name else name.upper() for name in names.split())


def read_command(folder: pathlib.Path, words: tuple[str, ...]) -> Command:
    text = subprocess.check_output([str(folder / words[0]), *words[1:], "--help"], text=True, timeout=30)
    head, *paragraphs = text.strip().split("\n\n")
    summary, usage = head.split("\n")
    arguments = [parse_parameter(*row) for row in rows(text, "Positionals")]
    return Command(
        words=words, summary=summary, operands=as_placeholders(usage.partition("[OPTIONS]")[2].strip()),
        footer=" ".join(each.strip() for each in paragraphs if not re.match(r"\s*\w+:\n", each)),
        arguments=[dataclasses.replace(each, names=[as_placeholders(each.names[0])]) for each in arguments],
        flags=[parse_parameter(*row) for row in rows(text, "Options") if row[0] != "-h,--help"],
        subcommands=[read_command(folder, (*words, name)) for name, _ in rows(text, "Subcommands")])
