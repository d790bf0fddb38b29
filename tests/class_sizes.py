"""Counts the methods and fields of C++ classes without a compiler, so that the rules of the tree take only seconds."""
import dataclasses
import re
from collections.abc import Iterator

NO_CODE = re.compile(r"""//.*|/\*[\s\S]*?\*/|^\s*\#(?:.*\\\n)*.*|R"(\w*)\([\s\S]*?\)\1"|"(?:\\.|[^"\\])*"|"""
                     r"""(?<!\w)'(?:\\.|[^'\\])+'""", re.M)
HEAD = re.compile(r"(?<!enum )\b(?:class|struct) (?:\[\[\w+\]\] )?([\w:]+)(?: final)?(?:\s+:[^;{}()]*)?\s*\{")
NO_MEMBER = re.compile(r"(?:using|typedef|friend|static_assert)\b|(?:enum|class|struct) [^{]*(?:\{\})?$")


@dataclasses.dataclass
class ClassSize:
    name: str
    line: int
    methods: int = 0  # with constructors; each overload counts
    fields: int = 0   # without the static ones


def declarations(code: str, start: int) -> Iterator[str]:
    """Yields those of the class whose body begins at `start`, with nothing between their brackets."""
    text, depth = "", 0
    for at in range(start, len(code)):
        char = code[at]
        depth -= char in ")]}"
        if depth < 0:
            return
        if depth == 0:
            text += char
        depth += char in "([{"
        if depth > 0 or char not in ";}":
            continue
        ends_initializer = code[at + 1:at + 200].lstrip().startswith((",", "{"))  # of a constructor
        if char == ";" or (is_method(text) and not ends_initializer):
            yield " ".join(re.sub(r"\b(public|protected|private):|;", "", text).split())
            text = ""


def without_templates(text: str) -> str:
    text = re.sub(r"operator\s*[^\w\s(]+", "operator", text)
    while (shorter := re.sub(r"<[^<>]*>", "", text)) != text:
        text = shorter
    return text.strip().removeprefix("template").strip()


def is_method(declaration: str) -> bool:
    return "(" in re.split(r"[={]", without_templates(declaration).replace("alignas()", ""))[0]


def class_sizes(source: str) -> Iterator[ClassSize]:
    code = NO_CODE.sub(lambda found: "\n" * found[0].count("\n"), source)
    for head in HEAD.finditer(code):
        size = ClassSize(head[1], code.count("\n", 0, head.start()) + 1)
        for declaration in declarations(code, head.end()):
            plain = without_templates(declaration)
            if not plain or NO_MEMBER.match(plain):
                continue
            if is_method(declaration):
                size.methods += 1
            elif not plain.startswith("static "):
                size.fields += 1 + plain.count(",")
        yield size
