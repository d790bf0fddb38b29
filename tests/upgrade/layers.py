"""Table files that RocksDB has ingested. A layer of less than 1 MiB would go through the memtable instead."""
from .values import NO_DEADLINE

FLAGS = ["--rocksdb-cache", "8MiB"]  # the open layers get a quarter of it
KEYS = [f"{{layer}}:{number}" for number in range(56)]


def ingested_files(node):
    """Lists them for a stopped node. Only a table that was written outside the database has this property."""
    return [path for path in node.data.rglob("*.sst") if b"external_sst_file" in path.read_bytes()]


def write(work):
    """Fills a layer with one entry, which replaces the values of the call before and deletes one of its keys."""
    client, keys = work.cluster.client(), work.model.keys["default"]
    deleted = work.random.choice(KEYS)
    values = {key: f"{work.random.getrandbits(32):08x}".ljust(40, ".") * 1000 for key in KEYS if key != deleted}
    client.pipeline().delete(deleted).mset(values).execute()
    keys.pop(deleted, None)
    keys.update({key: [value, NO_DEADLINE] for key, value in values.items()})
