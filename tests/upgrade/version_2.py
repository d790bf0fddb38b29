"""The part of a Workload that needs cluster version 2."""
from . import functions, indexes, type_changes
from .values import NO_DEADLINE, raw

TYPED_KEYSPACES = ("default", "orders")  # one of each kind, because the keys of their parts differ
ACCOUNTS = [f"account:{number}" for number in range(8)]


def send(client, commands, transaction=False):
    pipeline = client.pipeline(transaction)
    for name, *words in commands:
        pipeline.execute_command(raw(name), *(raw(str(word)) for word in words))
    pipeline.execute()


def define_early(work):
    """Makes the definitions that the snapshots will have."""
    create_database(work, "1", "allkeys-lru")
    functions.load(work)
    indexes.create(work, "members", "default", "hash", is_unique=True)
    indexes.create(work, "buyers", "orders", "json", is_unique=False)
    indexes.create(work, "dropped", "default", "hash", is_unique=False)


def define_late(work):
    """Makes the definitions that only the logs will have."""
    create_database(work, "15", "volatile-ttl")
    functions.load(work)
    indexes.drop(work, "dropped")
    indexes.create(work, "sellers", "orders", "json", is_unique=True)


def create_database(work, number, policy):
    """SELECT creates a numbered database. Only the memory engine can evict."""
    client = work.cluster.client(number)
    client.ping()
    work.model.keys[number] = {}
    if work.cluster.engine == "memory":
        client.config_set("maxmemory-policy", policy)
    work.note_layout()
    assert (work.model.layout.get(f"eviction {number}") == policy) == (work.cluster.engine == "memory")


def write(work, rounds):
    for keyspace in TYPED_KEYSPACES:
        if keyspace in work.model.keys:
            client = work.cluster.client(keyspace, work.random.choice(work.cluster.running()))
            for _ in range(rounds):
                send(client, type_changes.change_all(work.random, work.model.keys[keyspace]))
    for index in work.model.indexes.values():
        indexes.write(work, index, 2)
    send(work.cluster.client(), transfer(work.random, work.model.keys["default"]), transaction=True)


def transfer(rng, keys):
    """Yields the commands of a transaction whose keys are in all groups."""
    for key in ACCOUNTS:
        amount = rng.randrange(-99, 100)
        keys[key] = [str(int(keys.get(key, [0])[0]) + amount), NO_DEADLINE]
        yield "INCRBY", key, amount
    small, large = (f"{type_changes.PREFIX}list:{count}" for count in type_changes.KINDS["list"][-1])
    for source, destination in ((small, large), (large, small)):
        keys[destination][0][1].append(keys[source][0][1].pop(0))
        yield "LMOVE", source, destination, "LEFT", "RIGHT"


def expire_fields(work, deadline):
    for keyspace in TYPED_KEYSPACES:
        if f"{type_changes.PREFIX}fields:200" in work.model.keys.get(keyspace, ()):
            send(work.cluster.client(keyspace), [type_changes.expire_field(deadline)])
