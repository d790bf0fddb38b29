#!/usr/bin/env python3
"""Checks the rules for the source tree: declared dependencies, pure cores, sizes, words. Runs in seconds and prints
every violation."""
import hashlib
import re
import sys

from class_sizes import class_sizes
from project_files import NAMES, ROOT

FILES = [ROOT / name for name in NAMES]
breaches = []


def breach(path, line, text):
    breaches.append(f"{path.relative_to(ROOT)}:{line}: {text}")


def libraries():
    """Returns (folder, declared dependencies) by library name."""
    found = {}
    for path in FILES:
        if path.name != "CMakeLists.txt" or "src" not in path.parts:
            continue
        for name, body in re.findall(r"flux_library\((\w+)(.*?)\)", path.read_text(), re.S):
            deps = re.search(r"DEPS((?:\s+\w+)*?)\s*(?:USES|$)", body, re.S)
            found[name] = (path.parent.relative_to(ROOT / "src").as_posix(), set(deps.group(1).split()) if deps else set())
    return found


def closure(name, libs):
    seen, todo = set(), [name]
    while todo:
        each = todo.pop()
        if each not in seen and each in libs:
            seen.add(each)
            todo.extend(libs[each][1])
    return seen


def owner(relative, libs):
    """Returns the library whose folder contains a path below src; the innermost one if there are several."""
    best = None
    for name, (folder, _) in libs.items():
        if relative.startswith(folder + "/") and (best is None or len(folder) > len(libs[best][0])):
            best = name
    return best


def check_edges(libs):
    for path in FILES:
        if path.suffix not in (".h", ".cc") or "src" not in path.relative_to(ROOT).parts[:1]:
            continue
        if re.search(r"_(test|fuzz|bench)\.cc$", path.name) or "testing" in path.parts:
            continue
        relative = path.relative_to(ROOT / "src").as_posix()
        mine = owner(relative, libs)
        if mine is None:
            breach(path, 1, "belongs to no library")
            continue
        allowed = closure(mine, libs)
        for number, line in enumerate(path.read_text().split("\n"), 1):
            match = re.match(r'#include "([^"]+)"', line)
            if not match:
                continue
            if not (ROOT / "src" / match.group(1)).exists():
                breach(path, number, f"includes {match.group(1)}, which is not below src/")
                continue
            theirs = owner(match.group(1), libs)
            if theirs not in allowed:
                breach(path, number, f"{mine} includes {match.group(1)} of {theirs}, a dependency that is not declared")


# With these, the result of a core would depend on more than its input.
IMPURE = re.compile(
    r"std::(thread|mutex|atomic|condition_variable|random_device|mt19937|async|this_thread)\b|_clock::now|\brand\(\)|"
    r"\bgetenv\(|\bfopen\(|(?<!\w)::open\(|std::hash<|#include <(thread|mutex|atomic|random|condition_variable|future)>")
PURE_FOLDERS = ("src/raft/", "src/kv/", "src/ctrl/", "src/types/", "src/index/", "src/search/")


def check_purity():
    for path in FILES:
        relative = path.relative_to(ROOT).as_posix()
        if not relative.startswith(PURE_FOLDERS) or path.suffix not in (".h", ".cc"):
            continue
        if re.search(r"_(test|fuzz|bench)\.cc$", path.name) or "testing" in path.parts:
            continue
        for number, line in enumerate(path.read_text().split("\n"), 1):
            if IMPURE.search(line.split("//")[0]):
                breach(path, number, f"a core must not use this: {line.strip()}")


def check_sizes():
    for path in FILES:
        if path.suffix not in (".h", ".cc", ".py"):
            continue
        lines = path.read_text().split("\n")
        if len(lines) > 800:
            breach(path, 1, f"{len(lines)} lines; split the file by message, command family or stage (800 at most)")
        if path.suffix == ".py":
            continue
        for number, line in enumerate(lines, 1):
            if len(line) > 120:
                breach(path, number, f"{len(line)} characters; 120 at most")
    for folder in sorted({path.parent for path in FILES if path.suffix in (".cc", ".h")}):
        readme = folder / "README.md"
        top = folder.relative_to(ROOT).parts
        if len(top) == 2 and top[0] == "src" and not readme.exists():
            breach(folder / "CMakeLists.txt", 1, "the folder has no README.md")
        if readme.exists() and len(readme.read_text().split("\n")) > 41:
            breach(readme, 41, "a folder's README has at most 40 lines")


METHODS_MAX, FIELDS_MAX = 80, 40
# The methods and fields of the classes that are too large. These numbers may only fall. raft::Core is one algorithm.
LARGE_CLASSES = {
    ("src/raft/core.h", "Core"): (154, 60),
}


def check_classes():
    unseen = dict(LARGE_CLASSES)
    for name in NAMES:
        if not name.endswith((".h", ".cc")) or name.endswith("_test.cc"):
            continue
        for size in class_sizes((ROOT / name).read_text()):
            has = f"{size.name} has {size.methods} methods and {size.fields} fields"
            listed = unseen.pop((name, size.name), None)
            methods_max, fields_max = listed or (METHODS_MAX, FIELDS_MAX)
            if size.methods > methods_max or size.fields > fields_max:
                breach(ROOT / name, size.line,
                       f"{has}, but {methods_max} and {fields_max} at most; give the feature a class of its own")
            elif listed and size.methods <= METHODS_MAX and size.fields <= FIELDS_MAX:
                breach(ROOT / name, size.line, f"{has}; take it off LARGE_CLASSES in tests/house_test.py")
            elif listed and listed != (size.methods, size.fields):
                breach(ROOT / name, size.line, f"{has}; lower its numbers in LARGE_CLASSES of tests/house_test.py")
    for name, title in unseen:
        breach(ROOT / name, 1, f"has no class {title}; correct LARGE_CLASSES in tests/house_test.py")


def check_installed_headers():
    """Checks that the client package has the headers of the releases and those that they include, and no others."""
    path = ROOT / "cmake/installed-headers.txt"
    listed = {line for line in path.read_text().splitlines() if not line.startswith("#")}
    todo = {line.split()[0] for each in ROOT.glob("tests/upgrade/releases/*/headers.txt")
            for line in each.read_text().splitlines()}
    needed = set()
    while todo:
        needed.add(header := todo.pop())
        if (ROOT / "src" / header).exists():
            todo |= set(re.findall(r'^#include "([^"]+)"', (ROOT / "src" / header).read_text(), re.M)) - needed
    for header in sorted(needed - listed):
        breach(path, 1, f"lacks {header}, which a release has installed or an installed header includes")
    for header in sorted(listed - needed):
        breach(path, 1, f"has {header}, which no installed header needs")


WORDS = re.compile(r"\b(TODO|FIXME|XXX|HACK)\b")


def check_words():
    for path in FILES:
        if path.suffix not in (".h", ".cc", ".py", ".md", ".txt", "") or path.name in ("house_test.py", "LICENSE"):
            continue
        try:
            text = path.read_text()
        except UnicodeDecodeError:
            continue
        for number, line in enumerate(text.split("\n"), 1):
            if WORDS.search(line):
                breach(path, number, f"marked as unfinished: {line.strip()}")
        if path.suffix in (".h",) and "#pragma once" not in text:
            breach(path, 1, "no #pragma once")


# One word for one thing (docs/internals/architecture.md, "Words"). Each of these had another name before.
OLD_WORDS = {
    r"(?<!Helm )[Cc]harts?(?!\.yaml)": "cluster state",
    r"[Ss]tewards?": "reconciler", r"[Gg]ivers?": "source", r"[Pp]arked": "pending",
    r"[Aa]nswerers?": "leader cache", r"frugal|crowded": "low-traffic mode", r"[Rr]iders?": "system state machine",
}
OLD_WORD = re.compile(r"(?<![A-Za-z])(" + "|".join(OLD_WORDS) + r")(?![A-Za-z]|/)")


def check_old_words():
    for path in FILES:
        relative = path.relative_to(ROOT).as_posix()
        if path.suffix not in (".h", ".cc", ".md", ".py", ".patch") or path.name == "house_test.py":
            continue
        if relative.startswith("tests/fuzz/") or path.name.endswith(".zh-CN.md"):
            continue
        for number, line in enumerate(path.read_text().split("\n"), 1):
            for word in OLD_WORD.findall(line):
                better = next(new for old, new in OLD_WORDS.items() if re.fullmatch(old, word))
                breach(path, number, f"says '{word}'; the word is {better}")


COMMENT = re.compile(r"//.*")
FILE = re.compile(r"(?<![\w/.*<{-])([\w-]+(?:/[\w.-]+)*\.(?:h|cc|md|py))(?![\w/])")
CALL = re.compile(r"(?<![\w.>])(~?[A-Za-z_]\w*(?:::~?[A-Za-z_]\w*)*)\(\)")


def check_names_in_comments():
    """Checks that comments and READMEs name files and functions that exist."""
    relative = {path.relative_to(ROOT).as_posix() for path in FILES}
    known = relative | {name.removeprefix("src/") for name in relative} | {path.name for path in FILES}
    code = "\n".join(COMMENT.sub("", path.read_text()) for path in FILES if path.suffix in (".h", ".cc"))
    functions = set(re.findall(r"\w+", code))
    for path in FILES:
        is_readme = path.name == "README.md" and "src" in path.parts
        if path.suffix not in (".h", ".cc") and not is_readme:
            continue
        for number, line in enumerate(path.read_text().split("\n"), 1):
            comment = line if is_readme else "".join(COMMENT.findall(line)[:1])
            if not is_readme and line.lstrip().startswith("#include"):
                continue
            for name in FILE.findall(comment):
                if name not in known and path.parent.relative_to(ROOT).as_posix() + "/" + name not in relative:
                    breach(path, number, f"names the file {name}, which does not exist")
            for name in CALL.findall(comment):
                if name.split("::")[-1].lstrip("~") not in functions:
                    breach(path, number, f"names the function {name}(), which does not exist")


# Headers of these libraries include each other in a circle; no others may, and these may not get more.
CIRCLES = {"ctrl": 4, "raft": 2, "wal": 2, "main": 2}


def check_circles(libs):
    """Checks that the units of a library (x.h with x.cc) do not include each other in a circle."""
    includes = {}
    for path in FILES:
        relative = path.relative_to(ROOT).as_posix()
        if path.suffix not in (".h", ".cc") or not relative.startswith("src/") or "testing" in path.parts:
            continue
        if re.search(r"_(test|fuzz|bench)\.cc$", path.name):
            continue
        unit = relative.removeprefix("src/").rsplit(".", 1)[0]
        found = re.findall(r'#include "([^"]+)\.h"', path.read_text())
        includes.setdefault(unit, set()).update(each for each in found if each != unit)
    in_circles = {}
    for unit in includes:
        seen, todo = set(), list(includes[unit])
        while todo:
            each = todo.pop()
            if each not in seen:
                seen.add(each)
                todo.extend(includes.get(each, ()))
        if unit in seen:
            in_circles.setdefault(owner(unit + ".h", libs), []).append(unit)
    for library, units in sorted(in_circles.items()):
        if len(units) > CIRCLES.get(library, 0):
            breach(ROOT / "src" / (units[0] + ".h"), 1, f"includes itself by way of {', '.join(sorted(units[1:]))}")


SYMBOL = re.compile(r"`([A-Za-z_]\w*(?:::~?\w+)+)`")
# | ... | `Class::function` | `folder/file.cc` |
STOP = re.compile(r"\| `([\w:]+)` \| `([\w/]+\.(?:cc|h))` \|$")


def has_function(path, name):
    """Returns whether a source file defines the function; a header may define it inside of its class."""
    scopes = name.split("::")
    text = path.read_text()
    if path.suffix == ".cc":
        return re.search(rf"^\w.*(?<![\w.>:]){name}\(", text, re.M) is not None
    return all(re.search(rf"\bclass {scope}\b", text) for scope in scopes[:-1]) and f" {scopes[-1]}(" in text


def check_stops():
    """Checks the tables of docs/internals/architecture.md: each row names a function and the file that defines it."""
    document = ROOT / "docs/internals/architecture.md"
    for number, line in enumerate(document.read_text().split("\n"), 1):
        stop = STOP.search(line)
        if stop is None:
            if re.search(r"\.(cc|h)` \|$", line):
                breach(document, number, "not a row that ends with | `Class::function` | `folder/file.cc` |")
            continue
        path = ROOT / "src" / stop.group(2)
        if not path.is_file():
            breach(document, number, f"names the file {stop.group(2)}, which does not exist")
        elif not has_function(path, stop.group(1)):
            breach(document, number, f"names {stop.group(1)}, which {stop.group(2)} does not define")


def check_symbols():
    """Checks that every `a::b` in the documents exists in the sources."""
    code = "\n".join(path.read_text() for path in FILES if path.suffix in (".h", ".cc"))
    words = set(re.findall(r"\w+", code))
    for path in FILES:
        if path.suffix != ".md" or "docs" not in path.parts:
            continue
        for number, line in enumerate(path.read_text().split("\n"), 1):
            for symbol in SYMBOL.findall(line):
                last = symbol.split("::")[-1]
                if last not in words and not symbol.startswith("std::"):
                    breach(path, number, f"names {symbol}, which does not exist")


UNNAMED = re.compile(r"^namespace ([\w:]+) \{\n+namespace \{\n(.*?)^\}  // namespace$", re.M | re.S)
DECLARED = re.compile(r"^(?:(?:enum )?(?:struct|class) (\w+)[^;\n]*\{|(?:const|constexpr|using) (?:[^=({\n]* )?(\w+) ?(?:[={\[]|\(\d))", re.M)


def check_unnamed_namespaces():
    """Checks that the sources of a folder can be compiled together: they do not declare the same name twice."""
    first = {}
    for path in FILES:
        if path.suffix != ".cc" or path.name.endswith("_fuzz.cc"):
            continue
        folder = path.parent
        while not (folder / "CMakeLists.txt").exists():
            folder = folder.parent
        for space, body in UNNAMED.findall(path.read_text()):
            for names in DECLARED.findall(body):
                name = "".join(names)
                other = first.setdefault((folder, path.name.endswith("_test.cc"), space, name), (path, names[1]))
                if other[0] != path:
                    breach(path, 1, f"declares {name}, as {other[0].name} does; presets with unity builds compile both together")


def check_released():
    """What a release has produced is evidence, and must not be adapted to later code."""
    for line in (ROOT / "tests/released.sha256").read_text().splitlines():
        digest, name = line.split()
        if not (ROOT / name).is_file() or hashlib.sha256((ROOT / name).read_bytes()).hexdigest() != digest:
            breach(ROOT / name, 1, "was recorded from a release, and must not change or vanish")


LIBS = libraries()
check_edges(LIBS)
check_purity()
check_sizes()
check_classes()
check_installed_headers()
check_words()
check_old_words()
check_names_in_comments()
check_circles(LIBS)
check_unnamed_namespaces()
check_symbols()
check_stops()
check_released()
for line in breaches:
    print(line)
print(f"{len(LIBS)} libraries, {len(FILES)} files, {len(breaches)} violations")
if not breaches:
    print("ok: the source tree follows its rules")
sys.exit(1 if breaches else 0)
