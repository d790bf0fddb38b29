"""A case of commands: one or two of them, on drawn data, in a drawn form."""
import contextlib
import dataclasses
import random
import time
from collections.abc import Iterator

from .data import Data, draw_data, key
from .forms import BARE, REPEATED, VISITOR, Form, draw_form
from .grammar import Command, Drawer, Key, Syntax
from .meter import MEASURES, Figures, measure
from .resp import Refused, Word, encode
from .results import Result
from .servers import Server, Setup, draw_setup

CASES_OF_A_BLOCK = 40  # they share their servers
REQUESTS = 40
SECONDS_MAX = 0.3  # of requests that are sent one after another
STORED_BYTES_MAX = 6_000_000
STORED_ELEMENTS_MAX = 60_000
VISITS_MAX = 1000


def shown(word: Word | Key) -> str:
    if isinstance(word, Key):
        return "new" if word.is_new else f"k{word.number + 1}"
    text = word.decode(errors="replace") if isinstance(word, bytes) else str(word)
    return text if len(text) <= 20 else f"<{len(text)} bytes>"


@dataclasses.dataclass
class Case:
    data: Data
    form: Form
    commands: list[Command]

    def __str__(self) -> str:
        texts = [" ".join(map(shown, command[:10])) + (" ..." if command[10:] else "") for command in self.commands]
        return f"{' + '.join(texts)} on a {self.data}"

    def copies(self) -> int:
        """Each request gets a key of its own while the data is small, so that one that removes finds something."""
        elements = 1 if self.data.kind in ("string", "bitmap", "json") else self.data.count
        elements *= 10 if self.data.kind == "stream" else 1
        fitting = min(STORED_BYTES_MAX // max(self.data.size(), 1), STORED_ELEMENTS_MAX // elements)
        return max(2, min(fitting * 3, VISITS_MAX) if self.form.wrapper == VISITOR else min(fitting, REQUESTS))

    @contextlib.contextmanager
    def stored(self, server: Server, copies: int) -> Iterator[None]:
        """Another database is selected only if the case names it, since that would create it for later cases."""
        def erase() -> None:
            names = [key(number, prefix) for number in range(copies) for prefix in ("item", "made", "uses")]
            databases = (2, 0) if any(command[0] in ("MOVE", "COPY") for command in self.commands) else (0,)
            server.client.pipeline([encode("SELECT", database) + encode("DEL", *names) for database in databases])
            server.client.errors.clear()
        try:
            server.store(self.data, [key(number) for number in range(copies)])
            yield
        except Refused:
            erase()
            raise
        erase()

    def is_served_by(self, server: Server) -> bool:
        with self.stored(server, 2):
            server.client.pipeline(self.form.request(self.commands, 0, 2))
            return not server.client.errors

    def cost(self, server: Server, copies: int) -> Figures:
        """Of a request that is slow, only the first few are sent, and their cost is scaled up."""
        requests = [self.form.request(self.commands, number, copies)
                    for number in range(1 if self.form.wrapper == VISITOR else REQUESTS)]
        sent = 0

        def send() -> None:
            nonlocal sent
            if self.form.is_pipelined:
                sent = len(requests)
                return server.client.pipeline([command for request in requests for command in request])
            until = time.monotonic() + SECONDS_MAX
            while sent < len(requests) and time.monotonic() < until:
                server.client.ask(requests[sent])
                sent += 1
        with self.stored(server, copies):
            figures = measure(server, send)
        return {name: figure * (len(requests) / sent if MEASURES[name].adds_up else 1)
                for name, figure in figures.items()}


def is_plain(block: int) -> bool:
    """Every other block has only single commands on large data, in one group in memory."""
    return block % 2 == 0


def setup_of(block: int) -> Setup:
    if is_plain(block):  # a peer stays for some walks through its table
        return Setup("redis" if block // 48 % 4 == 3 else "valkey")
    return draw_setup(random.Random(f"setup {block}"))


def draw_case(number: int, table: list[Syntax], peer: Server) -> Case | None:
    """The plain blocks walk the whole table, and so do the others. Returns None if the peer refuses all draws."""
    block, in_block = divmod(number, CASES_OF_A_BLOCK)
    lap, place = divmod(block // 2 * CASES_OF_A_BLOCK + in_block, len(table))
    syntax = random.Random(lap).sample(table, len(table))[place]
    rng = random.Random(f"commands {number}")
    is_large = is_plain(block) or rng.random() < 0.6
    for _ in range(30):
        kind, form = rng.choice(syntax.kinds), REPEATED if is_plain(block) else draw_form(rng)
        data = draw_data(rng, kind, is_large or kind == "json")
        others = [each for each in table if kind in each.kinds]
        drawn = [syntax] + ([rng.choice(others)] if form.wrapper != BARE and rng.random() < 0.4 else [])
        case = Case(data, form, [Drawer(rng, each, data).command() for each in drawn])
        if kind == "json" or case.is_served_by(peer):
            return case
    return None


def judge(number: int, case: Case, setup: Setup, flux: Server, peer: Server) -> Result | None:
    """Returns None if the peer refuses one of the later requests. JSON has no peer, so its judge is FluxKV with a
    hundredth of the data, whose cost may grow as much as the replies do."""
    is_json, copies, before = case.data.kind == "json", case.copies(), flux.client.received
    result = Result(f"--case {number}", str(case.commands[0][0]), f"{case}", f"{case.form}; {setup}",
                    "1/100" if is_json else setup.peer, family=case.data.kind if case.form == REPEATED else "")
    smaller = dataclasses.replace(case, data=case.data.smaller())
    try:
        result.theirs = smaller.cost(flux, copies) if is_json else case.cost(peer, copies)
    except Refused as refusal:
        return dataclasses.replace(result, refusal=f"with less data: {refusal}") if is_json else None
    between = flux.client.received
    try:
        result.ours = case.cost(flux, copies)
    except Refused as refusal:
        result.refusal = str(refusal)
    if is_json:
        growth = max((flux.client.received - between) / (between - before), 1)
        result.theirs = {name: figure * growth for name, figure in result.theirs.items()}
    return result
