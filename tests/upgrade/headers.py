"""The headers that the client package installs, and the names that they declare in namespaces.

A line of the list is the path of a header, perhaps followed by one qualified name. Members of classes are not listed.
"""
import contextlib
import pathlib
import re
import subprocess
import tempfile

LIST = "headers.txt"
# The sources are formatted, so only the declarations of a namespace begin in the first column.
DECLARATION = re.compile(r"""
    (?:template\ <.*>\ )? (?:
        (?:class|struct|enum\ class|enum)\ (?:\[\[\w+\]\]\ )?(\w+)\ (?:final\ )?[:{]
      | (?:using|concept)\ (\w+)\ =
      | (?!using|template|static_assert|class|struct)[\w\[][^=(){}]*[ *&](\w+)(?:\(|\ =|\{|\[\]\ =)
    )""", re.X)


@contextlib.contextmanager
def installed(release):
    """Installs the client package from the build directory of a release, and yields the folder of its headers."""
    with tempfile.TemporaryDirectory() as prefix:
        subprocess.run(["cmake", "--install", release.bin.parent, "--prefix", prefix, "--component", "client"],
                       check=True, stdout=subprocess.DEVNULL)
        yield pathlib.Path(prefix, "include/fluxkv")


def names_in(text):
    """Leaves out the namespaces `detail` and `internal`, and those of other libraries."""
    scopes = []
    for line in text.splitlines():
        if opened := re.match(r"namespace ([\w:]*) ?\{$", line):
            scopes.append(opened.group(1))
        elif line.startswith("}  // namespace"):
            scopes.pop()
        elif (found := DECLARATION.match(line)) and "operator" not in found.group():
            words = "::".join([*scopes, found.group(found.lastindex)]).split("::")
            if words[0] == "flux" and not {"", "detail", "internal"} & set(words):
                yield "::".join(words)


def compile_errors(folder, lines):
    """Compiles a program that includes all headers of the lines and uses their names. Returns the errors."""
    rows = [line.split() for line in sorted(lines)]
    program = [f'#include "{row[0]}"' for row in rows if len(row) == 1]
    program += [f"namespace use_{number} {{ using {row[1]}; }}" for number, row in enumerate(rows) if len(row) == 2]
    done = subprocess.run(["nice", "g++", "-std=c++20", "-fsyntax-only", f"-I{folder}", "-xc++", "-"],
                          input="\n".join(program), capture_output=True, text=True, timeout=600)
    return (done.stderr or f"g++ ended with {done.returncode}") if done.returncode != 0 else ""


def gather(release):
    lines = set()
    with installed(release) as folder:
        for path in folder.rglob("*.h"):
            header = path.relative_to(folder)
            lines.update([str(header), *(f"{header} {name}" for name in names_in(path.read_text()))])
        errors = compile_errors(folder, lines)
    assert not errors, errors[:5000]
    return lines
