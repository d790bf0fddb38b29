"""Goal: a node runs where operators put it, reads what they type, and tells them and their scripts what is wrong."""
import json
import shutil
import subprocess

import redis

from cluster import BIN, Cluster, free_ports, http, wait_for
from test_operations import expect_failure
from test_startup import flags_of, preload


def list_founders(cluster, hosts):
    members = ", ".join(f"{node.name}={host}:{node.peer}" for node, host in zip(cluster.nodes, hosts))
    cluster.founders = ["--initial-cluster", members]


def test_slow_look_ups_do_not_keep_a_majority_from_its_leader():
    cluster = Cluster(3)
    list_founders(cluster, ["dead.test", "n2.test", "n3.test"])
    del cluster.nodes[0]
    for node in cluster.nodes:
        node.extra = ["--advertise-peer", f"{node.name}.test:{node.peer}"]
        preload(node, "slow_dns", DNS_MILLISECONDS="2500")
    with cluster:
        assert redis.Redis(port=cluster.nodes[0].resp).set("k", "v")
        log = cluster.nodes[0].log
        assert "ms to look up n3.test" in log.read_text()
        wait_for("the cause in the log", lambda: "dead.test: DNS did not answer in time" in log.read_text())


def test_nodes_that_have_all_moved_find_each_other():
    with Cluster(3) as cluster:
        redis.Redis(port=cluster.nodes[0].resp).set("k", "v")
        for node in cluster.nodes:
            node.kill()
            (node.peer,) = free_ports(1)
        first = cluster.nodes[0].start()
        wait_for("a hint", lambda: "name their addresses in --initial-cluster" in first.log.read_text())
        first.kill()
        list_founders(cluster, ["127.0.0.1"] * 3)
        for node in cluster.nodes:
            node.start()
        cluster.wait_ready()
        assert redis.Redis(port=first.resp).get("k") == b"v"


def test_foreign_variables_and_files_do_not_stop_a_new_node():
    cluster = Cluster(1)
    node = cluster.nodes[0]
    (node.data / "wal/lost+found").mkdir(parents=True)
    for name in (".gitkeep", ".DS_Store", "README.md"):
        (node.data / name).touch()
    node.environment = {"FLUXKV_SERVICE_HOST": "10.0.0.1", "FLUXKV_CDC_PASSWORD": "secret", "FLUXKV_DATA_DRI": "x",
                        "OTEL_TRACES_EXPORTER": "console"}
    with cluster:
        log = node.log.read_text()
        assert "did you mean 'data-dir'" in log and "secret" not in log and "FLUXKV_SERVICE_HOST" not in log, log


def test_a_new_data_directory_is_synced_in_its_parents():
    cluster = Cluster(1)
    node = cluster.nodes[0]
    node.data = cluster.dir / "new/data"
    preload(node, "synced_paths")
    with cluster:
        for parent in (cluster.dir, cluster.dir / "new"):
            assert f"fsync {parent.resolve()}\n" in node.log.read_text()


def test_a_missing_file_ends_the_start_with_code_1():
    with Cluster(1) as cluster:
        node, missing = cluster.nodes[0], str(cluster.dir / "missing")
        node.kill()
        certificate = ["--tls-cert", missing, "--tls-key", missing]
        expect_failure(flags_of(node) + certificate, "--tls-cert", code=1)
        expect_failure(["gateway", "--listen-http", "127.0.0.1:0", "--endpoints", f"127.0.0.1:{node.wire}",
                        *certificate], "--tls-cert", code=1)


def test_values_and_passwords_are_read_as_people_write_them():
    cluster = Cluster(1)
    node = cluster.nodes[0]
    (cluster.dir / "notepad").write_bytes("sécret\r\n".encode("utf-8-sig"))
    (cluster.dir / "powershell").write_bytes("sécret\r\n".encode("utf-16"))
    node.extra = ["--password-file", str(cluster.dir / "notepad")]

    def ctl(*arguments, scheme="http"):
        return subprocess.run([BIN / "fluxctl", "--endpoints", f" {scheme}://127.0.0.1:{node.http}/", "--timeout", "1m",
                               "--password-file", cluster.dir / "powershell", *arguments],
                              capture_output=True, text=True, timeout=30)

    with cluster:
        client = redis.Redis(port=node.resp, password="sécret")
        assert client.config_set("maxmemory", "1.5 Gi") and client.config_set("appendonly", "YES")
        assert client.config_get("maxmemory") == {"maxmemory": str(3 << 29)}
        assert ctl("put", "K", " V ", "--ttl", "1h30m").returncode == 0
        assert 5300 < client.ttl("K") <= 5400 and client.get("K") == b" V "
        assert ctl("put", "K", "V", "--ttl", "1.5s").returncode == 2
        assert ctl("keyspace", "feed", "default", "True", "--bytes", "1.5gb", "--hours", "2d").returncode == 0
        feed = json.loads(ctl("-o", "JSON", "keyspace", "list").stdout)[0]["feed"]
        assert (feed["bytes_max"], feed["age_max_ms"]) == (3 << 29, 48 * 3_600_000), feed
        (cluster.dir / "powershell").write_text("sécret \n")
        assert "ends with a space" in ctl("status").stderr
        assert "needs --tls-ca" in ctl("status", scheme="https").stderr
        assert "--cores" in subprocess.check_output([BIN / "fluxctl", "help", "node", "add"], text=True, timeout=10)


def test_a_grown_cluster_says_how_it_gets_copies_and_whether_it_is_healthy():
    with Cluster(1) as cluster:
        for name in ("n2", "n3"):
            cluster.join(name)
        cluster.wait_ready()
        wait_for("the end of the plans", lambda: all(
            plan["state"] == "done" for plan in json.loads(http("GET", cluster.nodes[0].http, "/cluster")[1])["plans"]))
        command = "keyspace replication default 3 --wait"
        assert f"'fluxctl {command}'" in cluster.ctl("status")
        cluster.ctl(*command.split()[:-1])
        for _ in range(2):
            cluster.ctl(*command.split())
        assert "warning" not in cluster.ctl("status")
        wait_for("three controllers", lambda: len(cluster.nodes[0].status()["groups"][0]["voters"]) == 3)
        cluster.nodes[2].kill()
        wait_for("health with two nodes", lambda: subprocess.run(
            [BIN / "fluxctl", "--endpoints", f"127.0.0.1:{cluster.nodes[0].http}", "health"],
            capture_output=True, timeout=30).returncode == 0)
        cluster.nodes[1].kill()
        assert "no ready node serves" in cluster.ctl("--timeout", "1", "health", ok=False)


def test_a_node_without_its_disk_is_named_once_and_does_not_block_its_replacement():
    with Cluster(3) as cluster:
        wiped = cluster.follower()
        others = [node for node in cluster.nodes if node is not wiped]
        wait_for("all links", lambda: all(node.log.read_text().count(" is up") >= 2 for node in others))
        wiped.kill()
        shutil.rmtree(wiped.data)
        # Paused nodes do not tell it at its start that it had a directory before.
        for node in others:
            node.pause()
        wiped.start()
        wait_for("the start", lambda: wiped.log.read_text().count("ready: RESP") == 2)
        for node in others:
            node.resume()
        wait_for("the refusals", lambda: "refuses this node" in wiped.log.read_text()
                 and all("does not accept node" in node.log.read_text() and node.ready() for node in others))
        # By then the links have tried several times.
        wait_for("silence", lambda: "silent" in cluster.ctl("node", "list", through=others))
        cluster.ctl("node", "add", f"n4=127.0.0.1:{free_ports(1)[0]}", through=[wiped, *others])
        for node in others:
            log = node.log.read_text()
            assert "refuses this node" not in log and log.count("this node does not accept node") == 1, log
            assert log.count("refused node") <= 1, log
        assert "refuses this node" in wiped.log.read_text()


def test_data_does_not_decide_readiness_and_lists_show_no_foreign_names():
    with Cluster(1) as cluster:
        node = cluster.nodes[0]
        client = redis.Redis(port=node.resp)
        client.hset("", "f", "v")
        assert node.ready()
        client.mset({"shop:{a}": 1, "other:{a}": 1})
        client.execute_command("ACL", "SETUSER", "shop", "on", ">p", "~shop:*", "+@all")
        slot = client.execute_command("CLUSTER", "KEYSLOT", "a")
        shop = redis.Redis(port=node.resp, username="shop", password="p")
        assert shop.execute_command("CLUSTER", "GETKEYSINSLOT", slot, 1) == [b"shop:{a}"]
        client.mset({f"other:{{a}}{i}": 1 for i in range(100)})
        assert shop.scan(0, count=1) == (0, [b"shop:{a}"]), "the cursor would have the hash of another key"
