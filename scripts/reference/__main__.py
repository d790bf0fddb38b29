"""The command line. FLUX_BIN names the folder of the binaries, if it is not build/release/bin."""
import argparse
import difflib
import sys

from . import ROOT, completion, console, man, pages, servers, usage


def generate() -> dict[str, str]:
    """Returns the text of each generated file by its path."""
    fluxkv, fluxctl = (usage.read_command(servers.BIN, (name,)) for name in ("fluxkv", "fluxctl"))
    answers = servers.ask()
    files = {"docs/reference/commands.md": pages.commands(answers.commands),
             "docs/reference/metrics.md": pages.metrics(answers.node_metrics, answers.gateway_metrics),
             "docs/reference/settings.md": pages.settings(fluxkv),
             "docs/reference/fluxctl.md": pages.fluxctl(fluxctl),
             "console/src/answers.ts": console.answers(answers.openapi)}
    for program in (fluxkv, fluxctl):
        files[f"packaging/man/{program.name}.1"] = man.page(program)
        files[f"packaging/completion/{program.name}.bash"] = completion.bash(program)
        files[f"packaging/completion/_{program.name}"] = completion.zsh(program)
    return files


def main() -> int:
    parser = argparse.ArgumentParser(prog="./x reference", description="Writes the generated files of the manual.")
    parser.add_argument("--check", action="store_true", help="write nothing; fail if a file is stale")
    check = parser.parse_args().check
    files = generate()
    stale = 0
    for name, text in files.items():
        path = ROOT / name
        old = path.read_text(encoding="utf-8") if path.exists() else ""
        if old == text:
            continue
        if check:
            stale += 1
            sys.stdout.writelines(difflib.unified_diff(old.splitlines(True), text.splitlines(True), name, name, n=0))
            print(f"{name} is stale: run ./x reference")
        else:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text, encoding="utf-8")
            print(f"wrote {name}")
    if stale == 0:
        print(f"ok: {len(files)} generated files are current")
    return 1 if stale else 0


if __name__ == "__main__":
    sys.exit(main())
