"""Goal: `./x mutate` changes what it says, and gives each mutant the verdict that it has earned by itself."""
import pathlib
import subprocess
import tempfile

from mutate import mutants
from mutate.hunt import Hunt, Test
from mutate.results import Fate, Results
from project_files import ROOT

PROGRAM = """\
int total = 0;
void add(int number) { total += number; }
bool is_small(int number) { return number < 10; }
bool is_large(int number) { return number > 99; }
bool is_never_asked(int number) { return number == 7; }
int main(int count, char**) {
  add(count);
  add(0);
  return 2 * is_small(10) + is_large(5) + total - 1;
}
"""


def changes_of(*lines):
    found = mutants.changes_by_line("src/a/b.cc", "\n  ".join(["void f() {", *lines]))
    return [each.new.strip() for line in found for each in line]


def test_each_kind_of_change_keeps_the_rest_of_its_line():
    assert changes_of("x = a && f(b, c) + 1 <= d[0] ? e : g;") == [
        "x = a && (MUTANT ? f(b, c) + 1 < d[0] : f(b, c) + 1 <= d[0]) ? e : g;"]
    assert changes_of('if (s == ")") return 1;') == [
        'if ((MUTANT ? s != ")" : s == ")")) return 1;', 'if ((s == ")") || MUTANT) return 1;',
        'if ((s == ")") && !MUTANT) return 1;']
    assert changes_of("if (a) b().c->d(1'000, ';');  // why") == ["if (a) { if (!MUTANT) b().c->d(1'000, ';'); }"]


def test_declarations_texts_checks_and_parts_of_statements_stay():
    assert not changes_of("std::map<int, int> a(1);", 's = "a < b";  // c == d', "FLUX_CHECK(a,", "  b < c);",
                          "x =", "  f(1);", "y = a +", "  b < c;", "z = a < b +", "  c;", "return f(1);")


def test_a_seed_decides_the_draw_and_a_line_may_move():
    drawn = [mutants.draw({"src/a/b.cc": PROGRAM}, 2, seed) for seed in (1, 1, 2)]
    assert drawn[0] == drawn[1] != drawn[2]
    first, second = drawn[0]
    text, gone = mutants.plant("\n\n" + PROGRAM.replace(second.old, ""), {0: first, 1: second}, "switch.h")
    assert gone == {1} and "is_on(0)" in text and first.line == drawn[1][0].line + 2


def test_each_mutant_gets_its_own_verdict():
    drawn = mutants.draw({"src/a/b.cc": PROGRAM}, 100, 1)
    results = Results([Fate(each) for each in drawn])
    with tempfile.TemporaryDirectory() as name:
        folder = pathlib.Path(name)
        text, _ = mutants.plant(PROGRAM, dict(enumerate(drawn)), str(ROOT / "tests/mutate/switch.h"))
        subprocess.run(["g++", "-std=c++23", "-xc++", "-"], input=text, text=True, cwd=folder, check=True)
        hunt = Hunt(results, folder)
        assert not hunt.try_test(Test("broken", ["./a.out", "a", "b", "c"], 20)) and len(results.alive()) == 5
        assert hunt.try_test(Test("sum", ["./a.out"], 20))
        results.save(folder / "saved.json")
        assert Results.load(folder / "saved.json") == results
    assert [fate.verdict for fate in results.fates] == ["noticed", "missed", "not reached", "noticed", "missed"]
    assert "src/a/b.cc:3: bound, noticed by sum" in results.report() and " 40 %\n" in results.report()
