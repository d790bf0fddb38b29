"""Goal: FluxKV has all options that Valkey 9.1 and Redis 8.8 have for its commands on keys, and answers as they do.

Where the two differ, either answer is right. FLUX_CASES sets the number of cases in each test.
"""
import contextlib
import itertools
import os
import random
import re
import sys

from cluster import ROOT, Cluster
from conda_forge import install

sys.path.insert(0, str(ROOT / "tests/differential"))
import resp_differential as differential  # noqa: E402  (its folder comes first)
from documented_calls import KEYS, LEFT_OUT, DocumentedMaker, read_docs, tokens_of  # noqa: E402
from since_7_0 import shortest  # noqa: E402
from type_replies import Reply, encode, parse, with_leaves, without_facts  # noqa: E402

CASES = int(os.environ.get("FLUX_CASES", 600))
PEERS = (("valkey-server", "9.1"), ("redis-server", "8.8"))
# FluxKV shows these only for a stream that has had a producer or a setting.
OF_PRODUCERS = (b"idmp-duration", b"idmp-maxsize", b"pids-tracked", b"iids-tracked", b"iids-added", b"iids-duplicates")
TIMES_OF_FIELDS = {"HTTL": 5, "HEXPIRETIME": 5, "HPTTL": 5_000, "HPEXPIRETIME": 5_000}


@contextlib.contextmanager
def servers():
    """Yields the doors of both peers, and that of FluxKV."""
    with contextlib.ExitStack() as stack:
        peers = [stack.enter_context(differential.RedisServer(install(*each) / "bin" / each[0])) for each in PEERS]
        cluster = stack.enter_context(Cluster(1, flags=["--fsync", "no"]))
        yield [differential.Door(each.port) for each in peers], differential.Door(cluster.nodes[0].resp)


def shared_docs(peer, ours):
    known = read_docs(ours)
    return {name: facts for name, facts in read_docs(peer).items() if name in known and facts[0] in KEYS}


def with_fewest_digits(text):
    """The peers print about one number in a thousand with more digits than it needs, or with another last one."""
    is_long = re.fullmatch(rb"-?\d+(\.\d+)?(e[-+]\d+)?", text) and len(text) > 16
    return shortest(float(text)).encode() if is_long else text


def without_no_releases(reply):
    """FluxKV shows this fact of a group only if it is not 0."""
    if not isinstance(reply.value, list):
        return reply
    if (b"nacked-count", b"0") in itertools.pairwise(each.value for each in reply.value):
        return without_facts(reply, (b"nacked-count",))
    return Reply(reply.kind, [without_no_releases(each) for each in reply.value])


def are_alike(item, theirs, ours):
    if item is None or not theirs or not ours or theirs == ours:
        return differential.are_alike(item, theirs, ours)
    name = differential.words_of(item)[0]
    theirs = theirs.replace(b"args calling command from", b"args calling Redis command from")
    if name.startswith("GEO") and re.fullmatch(rb"-ERR member \S+ does not exist\r\n", theirs):
        theirs = b"-ERR could not decode requested zset member\r\n"  # FluxKV has the text of Redis
    both = [parse(each)[0] for each in (theirs, ours)]
    if name in TIMES_OF_FIELDS and all(each.kind == b"*" for each in both):
        return all(a == b or (int(a.value) > 0 and abs(int(a.value) - int(b.value)) <= TIMES_OF_FIELDS[name])
                   for a, b in zip(both[0].value, both[1].value, strict=True))
    if name == "XINFO":
        lacking = () if OF_PRODUCERS[0] in ours else OF_PRODUCERS
        return differential.are_alike(item, encode(without_facts(without_no_releases(both[0]), lacking)), ours)
    if name.startswith(("Z", "BZ")) and not differential.are_alike(item, theirs, ours):
        theirs, ours = (encode(with_leaves(each, with_fewest_digits)) for each in both)
    return differential.are_alike(item, theirs, ours)


def without_waits(items):
    """Puts each command that may wait into a transaction. After a wait, Valkey 9.1 may stall in a long pipeline."""
    in_multi = False
    for item in items:
        name, *words = item.get("command", [""])
        in_multi = name == "MULTI" or (in_multi and name != "EXEC")
        may_wait = name.startswith(("BL", "BR", "BZ")) or (name.startswith("XREAD") and "BLOCK" in words)
        yield from [{"command": ["MULTI"]}, item, {"command": ["EXEC"]}] if may_wait and not in_multi else [item]


def is_comparable(item):
    """False for a test of the protocol, and for two calls in which FluxKV keeps the answers of Redis 7.0."""
    if "command" not in item:
        return "resp3" in item
    name, *words = differential.words_of(item)
    if name == "LSET" and words[1:] and re.fullmatch(r"-?\d{10,}", words[1]):
        return False  # the peers cut the index to 32 bits
    return not (name.startswith("SORT") and words[0] == "l2")  # it may have empty strings, which count as 0


def first_difference(items, peers, ours, reads, leader=None):
    """Returns None, or a description of the first reply that no peer has given.

    A peer counts no longer once it has answered a write differently. What `leader` carries out, FluxKV must not refuse.
    """
    commands = [item for item in items if "resp3" not in item]
    own = differential.split_replies(ours.answers(items, 30))
    columns = {}
    for peer in peers:
        replies = itertools.zip_longest(commands, differential.split_replies(peer.answers(items, 30)), own,
                                        fillvalue=b"")
        columns[peer] = list(differential.with_transactions_opened((item or None, *both) for item, *both in replies))
    longest = max(map(len, columns.values()))  # a peer that lacks a command aborts the transaction
    columns = {peer: column for peer, column in columns.items() if len(column) == longest}
    for place in range(longest):
        rows = {peer: column[place] for peer, column in columns.items()}
        agreeing = [peer for peer, row in rows.items() if are_alike(*row)]
        item, _, got = next(iter(rows.values()))
        is_refused = got.startswith(b"-") and leader in rows and not rows[leader][1].startswith(b"-")
        if not agreeing or (is_refused and leader not in agreeing):
            return "\n".join(differential.tell(items if row is rows[next(iter(rows))] else [], row)
                             for row in rows.values())
        if item is None or differential.words_of(item)[0].lower() not in reads:
            columns = {peer: column for peer, column in columns.items()
                       if peer in agreeing or (got.startswith(b"-") and rows[peer][1].startswith(b"-"))}
    return None


def compare(peers, ours, make_case):
    """`make_case` gets a seed, and returns items and the peer that leads."""
    names = parse(peers[0].answers([{"command": ["ACL", "CAT", "read"]}], 30))[0].value
    reads = {name.value.decode().split("|")[0] for name in names}
    differences = []
    for seed in range(CASES):
        items, leader = make_case(seed)
        difference = first_difference(list(without_waits(items)), peers, ours, reads, leader)
        differences += [f"seed {seed}\n{difference}"] if difference else []
    assert not differences, f"{len(differences)} cases differ\n" + "\n".join(differences)


def test_the_syntax_of_each_command_names_all_options_of_the_peers():
    with servers() as (peers, ours):
        known, missing = read_docs(ours), {}
        for peer in peers:
            for name, (_, arguments) in shared_docs(peer, ours).items():
                words = set(re.findall(r"[A-Z][A-Z0-9-]*|[~=*$]", repr(known[name][1])))
                missing.update({name: tokens for tokens in [tokens_of(arguments) - words] if tokens})
        assert not missing, missing


def test_calls_that_are_drawn_from_command_docs():
    with servers() as (peers, ours):
        docs = [{name: facts for name, facts in shared_docs(peer, ours).items()
                 if name.split("|")[0] not in LEFT_OUT and not name.endswith("|help")} for peer in peers]
        groups = [*KEYS, "stream", "stream", "stream"]

        def make_case(seed):
            maker = DocumentedMaker(random.Random(seed), docs[seed % 2])
            return maker.case(groups[seed % len(groups)]), peers[seed % 2]
        compare(peers, ours, make_case)


def test_the_cases_of_the_comparison_with_redis_7_0():
    with servers() as (peers, ours):
        kinds = (*differential.TYPES, *differential.BUILT_ON_TYPES, "stream", "stream", "other")

        def make_case(seed):
            items = differential.make_case(seed, kinds[seed % len(kinds)], is_for_7_0=False)
            return list(filter(is_comparable, items)), None
        compare(peers, ours, make_case)
