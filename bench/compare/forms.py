"""The ways in which an application sends commands."""
import dataclasses
import random

from .data import key
from .grammar import Command, Key
from .resp import Word, encode

WRAPPERS = ("", "MULTI", "a script", "a script of undeclared keys", "a script that visits many keys")
BARE, MULTI, DECLARED, UNDECLARED, VISITOR = WRAPPERS


@dataclasses.dataclass(frozen=True)
class Form:
    wrapper: str
    is_pipelined: bool
    is_mixed: bool  # each request lies between a read and a write

    def __str__(self) -> str:
        parts = [f"in {self.wrapper}" + ("" if self.wrapper == VISITOR else " with an INCR")] * bool(self.wrapper)
        parts += ["between GET and SET"] * self.is_mixed + ["pipelined"] * self.is_pipelined
        return ", ".join(parts) or "alone"

    def request(self, commands: list[Command], number: int, copies: int) -> list[bytes]:
        """Returns the encoded commands of one of several requests. `copies` keys have the data. A transaction or a
        script also counts in a key of its own, which may be in another group."""
        def named(word: Word | Key) -> Word:
            if not isinstance(word, Key):
                return word
            return key((number + word.number) % copies, "made" if word.is_new else "item")

        plain = [list(map(named, command)) for command in commands]
        counter = key(number % copies, "uses")
        if self.wrapper == BARE:
            made = plain
        elif self.wrapper == MULTI:
            made = [["MULTI"], *plain, ["INCR", counter], ["EXEC"]]
        elif self.wrapper == DECLARED:
            keys = {word: named(word) for command in commands for word in command if isinstance(word, Key)}
            calls, arguments = in_lua(commands, {word: f"KEYS[{place}]" for place, word in enumerate(keys, 2)})
            made = [["EVAL", f"return {{{calls}, redis.call('INCR', KEYS[1])}}", len(keys) + 1, counter,
                     *keys.values(), *arguments]]
        else:
            made = [self.with_undeclared_keys(commands, number, copies)]
        if self.is_mixed:
            made = [["GET", "before"], *made, ["SET", "after", number]]
        return [encode(*words) for words in made]

    def with_undeclared_keys(self, commands: list[Command], number: int, copies: int) -> list[Word]:
        calls, arguments = in_lua(commands, {
            word: f"key('{'made' if word.is_new else 'item'}', i + {word.number})"
            for command in commands for word in command if isinstance(word, Key)})
        text = f"local function key(prefix, n) return string.format('%s:%06d', prefix, n % {copies}) end "
        if self.wrapper == UNDECLARED:
            text += f"local i = ARGV[#ARGV] return {{{calls}, redis.call('INCR', key('uses', i))}}"
        else:
            text += (f"for i = 0, {copies - 1} do if redis.call('EXISTS', key('item', i)) == 0 then return i end "
                     f"local replies = {{{calls}}} end")
        return ["EVAL", text, 0, *arguments, number]


def in_lua(commands: list[Command], keys: dict[Key, str]) -> tuple[str, list[Word]]:
    """Returns the calls, and their ARGV. `keys` has an expression for each key."""
    arguments: list[Word] = []

    def expression(word: Word | Key) -> str:
        if isinstance(word, Key):
            return keys[word]
        arguments.append(word)
        return f"ARGV[{len(arguments)}]"
    return ", ".join(f"redis.call({', '.join(map(expression, command))})" for command in commands), arguments


# Here neither system calls nor other commands hide the cost of the command.
REPEATED = Form(BARE, is_pipelined=True, is_mixed=False)


def draw_form(rng: random.Random) -> Form:
    wrapper = rng.choices(WRAPPERS, (5, 4, 3, 2, 1))[0]
    is_pipelined = wrapper != VISITOR and rng.random() < (0.7 if wrapper == BARE else 0.4)
    return Form(wrapper, is_pipelined, is_pipelined and rng.random() < 0.8)
