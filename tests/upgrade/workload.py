"""Seeded changes, each made both in a cluster and in its Model."""
import random
import time

from cluster import http, wait_for

from . import version_2, version_3
from .model import read_layout
from .values import CENTURY_MS, FAR_MS, NO_DEADLINE, raw

LONG_SPLIT_KEYS = [f"{number:02}" + "x" * 1000 for number in range(20)]


class Workload:
    def __init__(self, cluster, model, seed):
        self.cluster, self.model, self.random = cluster, model, random.Random(seed)

    def set(self, keyspace, key, value, deadline=NO_DEADLINE):
        self.cluster.client(keyspace).set(raw(key), raw(value), pxat=None if deadline == NO_DEADLINE else deadline)
        self.model.keys[keyspace][key] = [value, deadline]

    def create_keyspace(self, name, **options):
        self.cluster.change("keyspace/create", name=name, **options)
        self.model.keys[name] = {}
        self.note_layout()

    def note_layout(self):
        self.cluster.wait_settled()
        self.model.layout = read_layout(self.cluster.view())

    def shard_at(self, start):
        """Returns a shard of the range keyspace `orders`."""
        return next(shard for shard in self.cluster.view()["shards"] if shard["start"] == start)

    def keyspaces(self):
        """Creates, splits, flushes and drops keyspaces, and changes settings of the controller."""
        self.cluster.change("balance", mode="off")
        self.cluster.change("plan/limits", moves=5)
        self.create_keyspace("carts", shards=4)
        self.create_keyspace("orders", kind="range", split_at=["m"])
        self.create_keyspace("dropped", shards=1)
        self.write(10)
        self.cluster.client("carts").flushdb()
        self.model.keys["carts"].clear()
        self.cluster.change("keyspace/drop", name="dropped")
        del self.model.keys["dropped"]
        self.cluster.wait_settled()
        self.cluster.change("shard/split", shard=self.shard_at("m")["id"], at="t")
        self.note_layout()

    def write(self, count):
        """Sends `count` commands to each keyspace. INCRBY and APPEND show an entry that is applied twice."""
        for keyspace, keys in self.model.keys.items():
            if keyspace == "events":
                self.events(5)
                continue
            pipeline = self.cluster.client(keyspace, self.random.choice(self.cluster.running())).pipeline(False)
            for _ in range(count):
                is_hash = not self.cluster.release.is_version_0 and self.random.random() < 0.2
                command = self.hash_command(keys) if is_hash else self.string_command(keys)
                pipeline.execute_command(*(raw(str(word)) for word in command))
                if self.random.random() < 0.1:
                    pipeline.execute()
            pipeline.execute()
        if self.model.cluster_version >= 2:
            version_2.write(self, 1 + count // 40)
        if self.model.cluster_version >= 3:
            version_3.write(self, 1 + count // 40)

    def string_command(self, keys):
        """Applies a random command to `keys` and returns its words."""
        choose, number = self.random.choice, self.random.randrange(1000)
        name = choose(["SET", "SET", "PXAT", "SETNX", "GETSET", "APPEND", "SETRANGE", "INCRBY", "DEL", "PEXPIREAT",
                       "PERSIST"])
        key = f"count:{number % 5}" if name == "INCRBY" else choose(["a", "n", "{tag}", "\xff\0"]) + str(number % 30)
        old, deadline = keys.get(key, ["", NO_DEADLINE])
        value = choose(["", f"v{number}", f"\0\xfe\r\n{number}", str(number) * 60])
        if name == "DEL":
            keys.pop(key, None)
            return name, key
        if name in ("PEXPIREAT", "PERSIST"):
            if key in keys:
                keys[key] = [old, NO_DEADLINE if name == "PERSIST" else FAR_MS + number]
            return (name, key) if name == "PERSIST" else (name, key, FAR_MS + number)
        if name == "PXAT":
            keys[key] = [value, FAR_MS + number]
            return "SET", key, value, name, FAR_MS + number
        if name == "INCRBY":
            keys[key] = [str(int(old or 0) + number), deadline]
            return name, key, number
        if name == "SETRANGE":
            keys[key] = [old[:4].ljust(4, "\0") + "##" + old[6:], deadline]
            return name, key, 4, "##"
        if name == "APPEND":
            keys[key] = [old + value, deadline]
        elif name != "SETNX" or key not in keys:
            keys[key] = [value, NO_DEADLINE]
        return name, key, value

    def hash_command(self, keys):
        """Like string_command(). A hash with many fields or a long value is spread over several records."""
        key = self.random.choice(["hash:small", "nhash:small", "nhash:some", "nhash:many", "zhash:long"])
        number = self.random.randrange(100)
        if key not in keys:
            sizes = {"nhash:some": (150, 1), "nhash:many": (550, 1), "zhash:long": (3, 2_000)}
            count, repeat = sizes.get(key, (3, 1))
            keys[key] = [{"sum": "0", **{f"f{i}": str(i) * repeat for i in range(count)}}, NO_DEADLINE]
            return "HSET", key, *(word for pair in keys[key][0].items() for word in pair)
        fields = keys[key][0]
        if number < 10:
            keys[key][1] = FAR_MS + number
            return "PEXPIREAT", key, FAR_MS + number
        if number < 30:
            fields.pop(f"f{number % 10}", None)
            return "HDEL", key, f"f{number % 10}"
        fields["sum"] = str(int(fields["sum"]) + number)
        return "HINCRBY", key, "sum", number

    def expiring(self, milliseconds):
        if self.model.cluster_version >= 2:
            version_2.expire_fields(self, int(time.time() * 1000) + milliseconds)
        for keyspace in [name for name in self.model.keys if name != "events"]:
            self.set(keyspace, f"near:{milliseconds}", "gone", int(time.time() * 1000) + milliseconds)

    def users_and_scripts(self):
        """Adds a user and a script, deletes a user, and writes with a script and with a transaction."""
        client, name = self.cluster.client(), f"user{len(self.model.users)}"
        for each in (name, "deleted"):
            client.execute_command("ACL", "SETUSER", each, "on", f">password of {each}", f"~{each}:*", "+@read")
        client.execute_command("ACL", "DELUSER", "deleted")
        self.model.users[name] = f"password of {name}"
        self.model.scripts[client.script_load(f"return 'script of {name}'")] = f"script of {name}"
        key = f"program:{name}"
        client.eval("return redis.call('APPEND', KEYS[1], ARGV[1])", 1, key, "script")
        client.pipeline(transaction=True).append(key, ", multi").get(key).append(key, ", exec").execute()
        self.model.keys["default"][key] = ["script, multi, exec", NO_DEADLINE]

    def feed(self):
        """Creates the keyspace `events`. Its feed keeps changes for a century, so that a fixture does not age."""
        self.create_keyspace("events", shards=2)
        self.cluster.change("keyspace/feed", keyspace="events", age_max_ms=CENTURY_MS, old_values=True)
        self.note_layout()

    def events(self, count):
        """Changes keys of the keyspace `events`. The last change sets a value that no other change has."""
        for left in reversed(range(count)):
            key, value = f"e{self.random.randrange(6)}", f"event {len(self.model.events)}."
            if left and key in self.model.keys["events"] and self.random.random() < 0.3:
                self.cluster.client("events").delete(key)
                del self.model.keys["events"][key]
                value = None
            else:
                self.set("events", key, value)
            self.model.events.append([key, value])

    def fold_controller(self):
        """Sends over 32 KiB of accepted commands, so that the controller stores its state instead of its commands."""
        for name in ("filler1", "filler2"):
            self.cluster.change("keyspace/create", name=name, kind="range", split_at=LONG_SPLIT_KEYS)
            self.cluster.wait_settled()
            self.cluster.change("keyspace/drop", name=name)
        self.note_layout()

    def snapshot_controller(self):
        """Fills the controller's log with refused commands up to its next snapshot."""
        body = {"name": "default", "kind": "range", "split_at": LONG_SPLIT_KEYS}
        self.fill_logs(lambda group: group == 0,
                       lambda: http("POST", self.cluster.running()[0].http, "/cluster/keyspace/create", body))

    def snapshot_data(self):
        client = self.cluster.client()

        def fill():
            key = f"filler:{self.random.randrange(1000)}"
            client.pipeline(False).set(key, bytes(300_000)).delete(key).execute()
        self.fill_logs(lambda group: group != 0, fill)

    def fill_logs(self, is_wanted, fill):
        """Calls `fill` until all replicas of the wanted groups have a new snapshot. Needs --snapshot-log-bytes 1MiB."""
        def indexes():
            return {(node.name, group): replica["snapshot_index"] for node in self.cluster.running()
                    for group, replica in self.cluster.replicas(node).items() if is_wanted(group)}

        def filled():
            fill()
            return all(index > before[replica] for replica, index in indexes().items())
        before = indexes()
        wait_for("snapshots", filled, 60)

    def move(self):
        """Begins to move the shard of `orders` from 'm' to 't'. Returns a function that gives the plan's status."""
        shard = self.shard_at("m")
        destination = 1 if shard["group"] != 1 else 2
        plan = self.cluster.change("shard/move", shard=shard["id"], to=destination, pin=True)["plan"]
        self.model.layout[f"shard {shard['id']}"].update(group=destination, pinned=True)
        return lambda: next((each for each in self.cluster.view()["plans"] if each["id"] == plan), {"steps": []})

    def rewrite_large_value(self):
        """Sends one pipeline that writes 600 MB. Since version 1, an entry may only write 256 MiB."""
        pipeline, size = self.cluster.client().pipeline(False), 2_000_000
        pipeline.setrange("L", size - 1, b"\0").execute()
        for number in range(150):
            pipeline.append("L", "a").setrange("L", number, "s")
        pipeline.execute()
        self.model.keys["default"]["L"] = [("s" * 150).ljust(size, "\0") + "a" * 150, NO_DEADLINE]
