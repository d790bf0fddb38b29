"""Goal: no change is lost on its way through RabbitMQ 4, and no stream stops in silence, whatever the broker does."""
import contextlib
import json
import os
import pathlib
import signal
import tempfile

import redis

from cluster import Cluster, free_ports, wait_for
from servers import RabbitMq4
from services import MariaDb
from test_cdc import Consumer, InMariaDb, Sqlite, as_bytes, current, has_all_keys, queued, wait_for_state
from test_mysql import certificate, refusal


@contextlib.contextmanager
def channel_of(broker):
    with contextlib.closing(broker.connect()) as connection:
        yield connection.channel()


def set_consumer_timeout(broker, milliseconds):
    """Channels that are opened later wait so long for an acknowledgement."""
    settings = f"{{consumer_timeout, {milliseconds}}}, {{channel_tick_interval, 500}}"
    broker.control("eval", f"application:set_env([{{rabbit, [{settings}]}}]).")


def declare_strict_queue(broker):
    """The queue drops each message that comes back."""
    with channel_of(broker) as channel:
        channel.queue_declare("fluxkv", durable=True, arguments={"x-queue-type": "quorum", "x-delivery-limit": 0})


def reader(cluster, broker, *to, flags=()):
    return Consumer(cluster, *to, flags=["--from", broker.address("?queue=fluxkv"), *flags])


def changes_in(path):
    lines = path.read_text().split("\n")[:-1] if path.exists() else []
    return [change for change in map(json.loads, lines) if "key" in change]


def test_a_sink_that_is_down_costs_no_delivery_and_holds_up_no_other():
    with Cluster(1) as cluster, RabbitMq4() as broker, MariaDb() as server:
        client = redis.Redis(port=cluster.nodes[0].resp)
        archive, lines = InMariaDb(server), cluster.dir / "changes.json"
        declare_strict_queue(broker)
        with Consumer(cluster, broker.address()), reader(cluster, broker, archive.address(), f"file:{lines}") as second:
            wait_for("all keys", lambda: has_all_keys(archive), 30)
            server.end()
            for number in range(100):
                client.set(f"k{number}", number)
            wait_for("the file", lambda: len(changes_in(lines)) == 100)
            second.end(signal.SIGKILL)
            second.start()
            server.start().wait_ready()
            wait_for_state(cluster, archive)
            client.set("last", "1")
            wait_for("the last change", lambda: changes_in(lines)[-1]["key"] == "last")
            assert len(changes_in(lines)) == 101


def test_a_full_journal_leaves_the_messages_in_the_queue():
    with Cluster(1) as cluster, RabbitMq4() as broker:
        client, archive = redis.Redis(port=cluster.nodes[0].resp), Sqlite(cluster, "later/archive.db")
        declare_strict_queue(broker)
        client.mset({f"k{number}": "x" * 500 for number in range(3_000)})
        with Consumer(cluster, broker.address()), channel_of(broker) as channel:
            wait_for("the keys", lambda: channel.queue_declare("fluxkv", passive=True).method.message_count > 3_001, 60)
        set_consumer_timeout(broker, 5_000)
        with reader(cluster, broker, archive.address(), flags=["--journal-max", "100KiB"]) as second:
            wait_for("the report", lambda: "its limit" in second.text(), 30)
            wait_for("the consumer timeout", lambda: "acknowledgement on channel 1 timed out" in second.text(), 30)
            set_consumer_timeout(broker, 600_000)
            archive.path.parent.mkdir()
            wait_for_state(cluster, archive, 60)


def test_a_deleted_queue_foreign_messages_and_an_alarm():
    with Cluster(1) as cluster, RabbitMq4() as broker:
        client, archive = redis.Redis(port=cluster.nodes[0].resp), Sqlite(cluster)
        with Consumer(cluster, broker.address()) as publisher, reader(cluster, broker, archive.address()) as second:
            wait_for("all keys", lambda: has_all_keys(archive), 30)
            with channel_of(broker) as channel:
                channel.queue_declare("other", durable=True)  # so the broker returns no message
                channel.queue_bind("other", "fluxkv", "#")
                channel.basic_publish("", "fluxkv", b"foreign\n\x1b[2J")
                wait_for("the report", lambda: r"foreign \x1b[2J" in second.text())
                channel.queue_delete("fluxkv")
            client.set("meanwhile", "1")
            wait_for_state(cluster, archive)
            assert "has ended the subscription" in second.text()
            broker.control("set_vm_memory_high_watermark", "0")
            client.set("blocked", "1")
            wait_for("the report", lambda: "takes no messages (low on memory)" in publisher.text(), 30)
            broker.control("set_vm_memory_high_watermark", "0.6")
            wait_for_state(cluster, archive)


def test_large_changes_fit_the_limit_of_the_broker():
    for settings, size in (("", 7 << 20), ("max_message_size = 1048576\n", 500_000)):
        with Cluster(1) as cluster, RabbitMq4(settings) as broker:
            client, archive = redis.Redis(port=cluster.nodes[0].resp), Sqlite(cluster)
            cluster.ctl("keyspace", "feed", "default", "on", "--old-values")
            with Consumer(cluster, broker.address()), reader(cluster, broker, archive.address()):
                wait_for("all keys", lambda: has_all_keys(archive), 30)
                value = os.urandom(size)
                client.set("twice", os.urandom(size))
                client.set("twice", value)
                client.set("large", "1")
                client.set("large", os.urandom(size * 9 // 7 + 200_000))
                wait_for("the keys", lambda: current(archive) == {b"twice": value, b"large": None}, 30)
                marks = archive.run("SELECT missing FROM kv_current WHERE kv_key='large'")
                assert as_bytes(marks[0][0]) == b"too large"


def test_long_names_and_certificates_for_addresses():
    (port,) = free_ports(1)
    with tempfile.TemporaryDirectory() as name:
        folder = pathlib.Path(name)
        own = certificate(folder, "broker", "-addext", "subjectAltName=IP:127.0.0.1")
        settings = (f"listeners.ssl.default = 127.0.0.1:{port}\nssl_options.certfile = {own}\n"
                    f"ssl_options.keyfile = {own.with_suffix('.key')}\nssl_options.verify = verify_none\n")
        with Cluster(1) as cluster, RabbitMq4(settings) as broker:
            assert "SSL" in refusal(folder, f"amqps://127.0.0.1:{port}/?ca={certificate(folder, 'other')}")
            assert "hostname" in refusal(folder, f"amqps://localhost:{port}/?ca={own}")
            keyspace = "k" * 247
            cluster.ctl("keyspace", "create", keyspace)
            with Consumer(cluster, f"amqps://127.0.0.1:{port}/?ca={own}", flags=["--keyspace", keyspace]):
                wait_for("the queue", lambda: "fluxkv" in broker.control("list_queues"), 30)
                wait_for("all keys", lambda: any(
                    (change["op"], change["keyspace"]) == ("complete", keyspace) for _, change in queued(broker)), 30)
