"""Goal: every flag, route, field, metric, command and method of a release is still there."""
import re

from upgrade import interface
from upgrade.release import CURRENT, RECORDED


def setting_of(line):
    """Returns a line without the value of its default, if it has one."""
    return re.sub(r"( flag \S+ default) \S+$", r"\1", line)


def test_nothing_that_a_release_offered_has_vanished():
    released = {line: path.parent.name for path in RECORDED.glob("*/interface.txt")
                for line in path.read_text().splitlines()}
    assert released
    # If two releases differ in the default of a flag, a binary can keep only one of the two.
    kept = {setting_of(line) for line in interface.gather(CURRENT) if line in released}
    vanished = sorted(f"{release}: {line}" for line, release in released.items() if setting_of(line) not in kept)
    assert not vanished, "\n".join([f"{len(vanished)} lines have vanished:", *vanished])
