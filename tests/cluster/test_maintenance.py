"""Goal: routine work takes one command, needs only its rights, and its messages are true."""
import concurrent.futures
import os
import re
import subprocess
import threading

from backups import Repository, endpoints
from cluster import BIN, ROOT, Cluster, Node, http, wait_for
from gateway import Gateway
from test_admin import get
from test_grpc import Stub, cluster_pb
from test_programs import connect
from test_tls import TlsCluster


def join_as(cluster, name, role):
    node = Node(cluster, name)
    node.founds = False
    node.extra = ["--join", f"127.0.0.1:{cluster.nodes[0].peer}", "--join-as", role]
    cluster.nodes.append(node.start())
    cluster.wait_ready()
    return node


def test_a_rolling_restart_by_can_stop_fails_no_request():
    with Cluster(3, flags=["--groups", "2", "--election-timeout", "1s"]) as cluster:
        door = join_as(cluster, "door", "reader")
        join_as(cluster, "s1", "standby")
        cluster.ctl("replication", "status", "--wait")
        cluster.ctl("replication", "mode", "semi")
        assert "the only standby" in cluster.ctl("node", "can-stop", "s1", "--wait", ok=False)
        assert "requests will fail" in cluster.ctl("node", "can-stop", "s1", "--allow-pause", "--wait")
        join_as(cluster, "s2", "standby")
        cluster.ctl("replication", "status", "--wait")
        done = threading.Event()

        def count(server, key):
            client, expected = connect(server), 0
            while not done.is_set():
                expected += 1
                assert client.incr(key) == int(client.get(key)) == expected
            return expected

        with Gateway(cluster) as gateway, concurrent.futures.ThreadPoolExecutor(6) as pool:
            counts = [pool.submit(count, server, f"{{{tag}}}{server.resp}") for server in (door, gateway)
                      for tag in "abc"]
            try:
                for node in [each for each in cluster.nodes if each is not door] * 2:
                    cluster.ctl("node", "can-stop", node.name, "--wait", through=[door])
                    assert node.terminate() == 0
                    node.start()
            finally:
                done.set()
            assert all(each.result() > 0 for each in counts)


def test_a_node_can_stop_only_while_the_others_are_ready():
    with Cluster(3, flags=["--groups", "2"]) as cluster:
        first, _, last = cluster.nodes
        assert "n1 can stop" in cluster.ctl("node", "can-stop", "--wait", through=[first])
        assert "name the node" in cluster.ctl("node", "can-stop", ok=False)
        assert "there is no node" in cluster.ctl("node", "can-stop", "n9", "--wait", ok=False)
        last.kill()
        # Each answer is a refusal. While a group of n3 elects a leader, n2 is not ready either.
        wait_for("n3 as the only reason",
                 lambda: re.search("0, 1.* 2 wait for n3", cluster.ctl("node", "can-stop", "n1", ok=False)))
        assert not get(first, "/cluster/can-stop?node=n1")["can_stop"]
        assert "n3" in Stub(first).cluster("CanStop", cluster_pb.CanStopRequest(node="n1"),
                                           cluster_pb.CanStopResponse).waits_for[0]
        cluster.ctl("node", "can-stop", "n3", "--wait")
        last.start()
        cluster.ctl("node", "can-stop", "n1", "--wait")
        assert last.ready()
        wait_for("the same answer over HTTP", lambda: get(first, "/cluster/can-stop?node=n1")["can_stop"])


def test_no_node_answers_for_another_one_with_its_address():
    cluster = Cluster(3)
    first = cluster.nodes[0]
    for node in cluster.nodes[1:]:
        node.extra = ["--advertise-http", f"127.0.0.1:{first.http}"]
    with cluster:
        assert "n1 can stop" in cluster.ctl("node", "can-stop", "--wait", through=[first])
        cluster.nodes[2].kill()
        wait_for("a quorum", first.ready)
        assert "n3" in cluster.ctl("node", "can-stop", through=[first], ok=False)
        assert cluster.ctl("health", through=[first]).count("n1 answers at its address") == 2


def login(cluster, name, *rules):
    """Creates a user, and returns the flags that log it in."""
    file = cluster.dir / f"{name}.token"
    file.write_text(cluster.ctl("user", "create", name, "--token", "--", *rules).split()[-1])
    file.chmod(0o600)
    return "--user", name, "--password-file", str(file)


def test_users_get_the_least_rights():
    with Cluster(1) as cluster, Repository() as repository:
        login(cluster, "shop", "~shop:*", "+@write")
        assert "Allowed" in cluster.ctl("user", "test", "shop", "set", "shop:1", "v")
        assert "other" in cluster.ctl("user", "test", "shop", "set", "other", "v", ok=False)
        remedy = re.search(r"fluxctl (user change shop .*)", cluster.ctl("doctor"))[1]
        cluster.ctl(*remedy.split())
        assert "may replace functions" not in cluster.ctl("doctor")
        for words, why in [("create shop", "exists"), ("change nobody on", "no such user"),
                           ("remove nobody", "no such user"),
                           ("change shop >secret", "could see"), ("change shop +nothing", "nothing"),
                           ("create a\x1bb", "control")]:
            assert why in (error := cluster.ctl("user", *words.split(), ok=False)), error
        assert re.findall(r"^\w+", cluster.ctl("user", "list"), re.M) == ["NAME", "default", "shop"]

        cluster.ctl("put", "city", "Oslo")
        flags = login(cluster, "exporter", "+flux.backup", "+info", "+function|list")
        reader = login(cluster, "reader", "+@read")
        assert "+flux.backup" in cluster.ctl(*reader, "export", str(cluster.dir / "all.rdb"), ok=False)
        cluster.ctl("user", "change", "default", "off")
        cluster.ctl(*flags, "export", str(cluster.dir / "all.rdb"))
        assert b"Oslo" in (cluster.dir / "all.rdb").read_bytes()
        variables = {**os.environ, "FLUXCTL_ENDPOINTS": endpoints(cluster), "FLUXCTL_USER": flags[1],
                     "FLUXCTL_PASSWORD_FILE": flags[3]}
        repository.backup("create", env=variables)
        repository.backup("create", "--endpoints", endpoints(cluster), *flags)
        error = cluster.ctl(*flags, "import", str(cluster.dir / "all.rdb"), "--db", "0=new", ok=False)
        assert "no permission" in error, error


def test_a_bundle_has_all_nodes_and_no_secret():
    with Cluster(3, flags=["--log-level", "debug", "--slowlog-log-slower-than", "0"]) as cluster:
        client = connect(cluster.nodes[0])
        client.set("key", "the-value")
        client.execute_command("ACL", "SETUSER", "ann", "on", ">the-password")
        folder = cluster.dir / "bundle"
        cluster.ctl("debug", "bundle", str(folder))
        files = {path.name: path.read_text() for path in folder.iterdir()}
        assert "max-memory" in files["settings.json"] and "no_backup" in files["findings.json"]
        assert all(f"n{n} " in files[f"node-{n}-log.txt"] and "fluxkv_" in files[f"node-{n}-metrics.txt"]
                   for n in (1, 2, 3))
        assert not re.search("the-value|the-password|scrypt", "".join(files.values()))
        assert "not empty" in cluster.ctl("debug", "bundle", str(folder), ok=False)
        for node in cluster.nodes[1:]:
            node.kill()
        assert "node-3-status" in cluster.ctl("--timeout", "3", "debug", "bundle", str(cluster.dir / "outage"),
                                              ok=False)
        assert "no_quorum" in (cluster.dir / "outage/findings.json").read_text()


def test_one_founder_says_that_it_waits_for_the_others():
    cluster = Cluster(3)
    file = cluster.dir / "password"
    file.write_text("a long password")
    file.chmod(0o600)
    cluster.flags = ["--password-file", str(file)]
    del cluster.nodes[1:]
    cluster.wait_ready = lambda: wait_for("the door", lambda: http("GET", cluster.nodes[0].http, "/livez")[0] == 200)
    with cluster:
        _, status = outcome(cluster, *cluster.flags, "status")
        assert "n1" in status and "no endpoint" not in status, status
        code, findings = outcome(cluster, *cluster.flags, "doctor")
        assert code == 1 and "waits for its founders" in findings and "recover" not in findings, findings


def outcome(cluster, *words):
    done = subprocess.run([BIN / "fluxctl", "--endpoints", f"127.0.0.1:{cluster.nodes[0].http}", *words],
                          cwd=cluster.dir,
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=90)
    return done.returncode, done.stdout


def subcommands():
    """Those of the reference that talk to a cluster, with arguments."""
    examples = {"node add": "n9=127.0.0.1:1", "node role": "1 reader", "balance": "off", "replication mode": "async",
                "scrub every": "1h", "scrub repair": "--group 1 --trust 1", "plan limits": "--moves 1", "promote": "1",
                "quota set": "default --keys 1", "user change": "default on", "index create": "i f:tag",
                "node can-stop": "1", "shard split": "1 slot:5", "setting set": "move-rate 1MiB",
                "setting reset": "move-rate", "export": "all.rdb", "transfer-leader": "--group 1",
                "keyspace feed": "default on", "group auto": "on", "recover": "--keep n1",
                "placement prefer-leaders": "--none", "etcd bump": "--yes"}
    for title in re.findall(r"^## fluxctl (.*)", (ROOT / "docs/reference/fluxctl.md").read_text(), re.M):
        name = " ".join(word for word in title.split() if re.fullmatch("[a-z-]+", word))
        if name.split()[0] not in ("wal", "cert", "snapshot", "chaos", "import"):
            yield name, examples.get(name, "1 " * sum(word[0].isupper() for word in title.split())).split()


def walk(cluster, *flags, leave_out=()):
    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        runs = {name: pool.submit(outcome, cluster, *flags, *name.split(), *words)
                for name, words in subcommands() if name not in leave_out}
    assert len(runs) > 70
    return {name: run.result() for name, run in runs.items()}


def expect_failures(outcomes, reason):
    wrong = [f"{name}: {code} {text[:300]!r}"
             for name, (code, text) in outcomes.items() if code <= 0 or not re.search(reason, text)]
    assert not wrong, "\n".join(wrong)


def test_each_subcommand_says_that_the_right_is_missing():
    with Cluster(1) as cluster:
        expect_failures(walk(cluster, *login(cluster, "nobody")), "no permission|may not")
        assert "slowlog" in cluster.ctl(*login(cluster, "monitor", "+info"), "slow", ok=False)


def test_each_subcommand_says_that_tls_is_missing():
    with TlsCluster(1) as cluster:
        expect_failures(walk(cluster), "TLS|--tls-ca")


def test_without_a_quorum_only_views_succeed():
    with Cluster(3, flags=["--request-timeout", "1s"]) as cluster:
        for node in cluster.nodes[1:]:
            node.kill()
        wait_for("the loss of the quorum", lambda: not cluster.nodes[0].ready())
        # The first three keep trying, and the last one has nothing to do.
        outcomes = walk(cluster, leave_out=("watch", "bench", "verify", "upgrade finalize"))
        views = {name for name in outcomes if name.split()[-1] in ("status", "list", "show", "history", "hot", "slow")}
        expect_failures({name: outcomes[name] for name in outcomes.keys() - views}, "fluxctl: ")
        expect_failures({name: outcomes[name] for name in ("put", "quota set", "setting set", "user create")},
                        "quorum|leader")


def test_each_mistyped_subcommand_gets_its_name():
    with Cluster(1) as cluster:
        for name, words in subcommands():
            code, text = outcome(cluster, *(name + name[-1]).split(), *words)
            assert code == 2 and f"did you mean '{name.split()[-1]}'" in text, (name, text)
        code, text = outcome(cluster, "get", "key", "surplus")
        assert code == 2 and "surplus" in text and "no command" not in text, text
