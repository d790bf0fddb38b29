"""Goal: etcd's users, roles and certificates guard a store at every node, and open nothing else."""
import json
import ssl
import subprocess
from concurrent.futures import ThreadPoolExecutor

from cluster import BIN, Cluster, free_ports, http, wait_for
from etcd_api import ALL, Client, EtcdCluster, door_flags, etcdctl, prefix, refusal
from services import Etcd
from test_etcd import insist

DENIED = (7, "permission denied")
# Each command of etcdctl, with its output or its error, must be the same as at etcd.
STEPS = """
auth enable; user add root:r; auth enable; user add root:again; role add root; user grant-role root root
user add ann:a; user add bob --no-password; role add app; role add app; user grant-role ann none
user grant-role eve app
user grant-role ann app; role grant-permission app readwrite app/ --prefix; role grant-permission app read b d
role grant-permission app read c f; role grant-permission app write log; role grant-permission none read a; role get app
--user=root:r get a; auth enable; get app/a; --user=ann:wrong get app/a; --user=bob:b get a; --user=eve:e get a
--user=ann:a put app/a 1; --user=ann:a get app/ --prefix; --user=ann:a get app --prefix; --user=ann:a get b f
--user=ann:a get b g; --user=ann:a get b --from-key; --user=ann:a put c 1; --user=ann:a put log 1; --user=ann:a get log
--user=ann:a put log 2 --prev-kv; --user=ann:a del log --prev-kv; --user=ann:a del log; --user=ann:a user add eve:e
--user=ann:a user get ann; --user=ann:a user get root; --user=ann:a role get app; --user=ann:a role list
--user=root:r user delete root; --user=root:r user revoke-role root root; --user=root:r user revoke-role bob app
--user=root:r role revoke-permission app x; --user=root:r role revoke-permission app b d; --user=ann:a get b
--user=root:r user list; --user=root:r role delete app; --user=root:r user get ann; --user=ann:a get app/a
--user=root:r user delete ann; --user=ann:a get app/a; --user=root:r auth disable; get app/a; role list
"""


def test_users_and_roles_answer_as_at_etcd():
    def outcome(port, words):
        done = subprocess.run(["etcdctl", f"--endpoints=127.0.0.1:{port}", "--command-timeout=30s",
                               "--dial-timeout=30s",
                               *words], capture_output=True, text=True, timeout=60)
        return done.returncode, done.stdout, [line for line in done.stderr.splitlines() if line.startswith("Error")]
    with Etcd() as etcd, EtcdCluster() as cluster:
        for number, step in enumerate(STEPS.strip().replace("\n", "; ").split("; ")):
            theirs, ours = outcome(etcd.port, step.split()), outcome(cluster.ports()[number % 3], step.split())
            assert ours == theirs, (step, theirs, ours)


def with_logins(port):
    for step in ("user add root:r", "user grant-role root root", "user add ann:a", "role add app",
                 "user grant-role ann app", "role grant-permission app readwrite app/ --prefix",
                 "role grant-permission app read one", "auth enable"):
        etcdctl(port, *step.split())


def test_rights_hold_for_transactions_leases_and_watches():
    with EtcdCluster() as cluster:
        ports = cluster.ports()
        stranger = Client(ports[1])
        stranger.put(key=b"secret", lease=stranger.grant(TTL=1000, ID=1).ID)
        with stranger.watch() as watch:
            watch.create(**ALL)
            with_logins(ports[0])
            assert refusal(stranger.put, key=b"k") == (3, "user name is empty")
            assert "user name is empty" in watch.next().cancel_reason
        ann = Client(ports[2], Client(ports[0]).as_user("ann", "a").metadata)
        ann.put(key=b"app/a", lease=ann.grant(TTL=1000, ID=2).ID)
        secret = {"request_range": {"key": b"secret"}}
        for fields in ({"compare": [{"key": b"secret"}]}, {"failure": [secret]},
                       {"success": [{"request_txn": {"failure": [secret]}}]},
                       {"success": [{"request_put": {"key": b"app/b", "lease": 1}}]}):
            assert refusal(ann.txn, **fields) == DENIED, fields
        for foreign in (0, 50, 99):
            puts = [{"request_put": {"key": b"app/%d" % i, "lease": i - foreign + 1}}
                    for i in range(100)]
            assert refusal(ann.txn, failure=puts) == DENIED
        assert refusal(ann.revoke, ID=1) == refusal(ann.time_to_live, ID=1, keys=True) == DENIED
        assert refusal(ann.compact, revision=1) == refusal(ann.hash) == refusal(ann.lock, name=b"l", lease=2) == DENIED
        with ann.keep_alive() as renewals:
            renewals.send(ID=2)
            assert renewals.next().TTL == 1000
            # More than the door judges at once.
            for lease in range(2, 300):
                renewals.send(ID=lease)
            assert [renewals.next().TTL for _ in range(2, 300)] == [1000] + [0] * 297
            renewals.send(ID=1)
            assert refusal(renewals.next) == DENIED
        assert "denied" in etcdctl(ports[0], "--user=ann:a", "snapshot", "save", cluster.dir / "file", ok=False)

        with ann.watch() as watch:
            assert "permission denied" in watch.create(key=b"one", range_end=b"\0").cancel_reason
            assert not watch.create(**prefix(b"app/")).canceled
            etcdctl(ports[0], "--user=root:r", "role", "revoke-permission", "app", "app/", "--prefix")
            etcdctl(ports[0], "--user=root:r", "put", "app/a", "no longer for ann")
            assert "permission denied" in watch.next().cancel_reason and refusal(ann.put, key=b"app/a") == DENIED

        token = ann.metadata[0][1]
        assert http("POST", ports[1], "/v3/kv/range", {"key": "b25l"}, headers={"Authorization": token})[0] == 200
        forged = Client(ports[1], [("token", b"root".hex() + token[token.index("."):])])
        assert refusal(forged.range, key=b"one") == (16, "invalid auth token")
        etcdctl(ports[0], "--user=root:r", "user", "passwd", "ann", "--interactive=false", input="new\n")
        assert refusal(ann.range, key=b"one") == (16, "invalid auth token")
        assert token not in "".join(node.log.read_text() for node in cluster.nodes)


def test_a_user_revokes_a_lease_that_gets_more_keys():
    with EtcdCluster(1) as cluster, ThreadPoolExecutor(1) as pool:
        root = cluster.client()
        root.grant(TTL=1000, ID=1)
        for first in range(0, 30_000, 120):
            root.txn(success=[{"request_put": {"key": b"app/%d" % i, "lease": 1}} for i in range(first, first + 120)])
        with_logins(cluster.ports()[0])
        root.as_user("root", "r")

        def attach():
            for i in range(100_000):
                root.put(key=b"app/new/%d" % i, lease=1)
        writer = pool.submit(refusal, attach)
        ann = cluster.client().as_user("ann", "a")
        wait_for("the writer", lambda: ann.range(key=b"app/new/0").count)
        ann.revoke(ID=1)
        assert writer.result() == (5, "requested lease not found") and ann.range(**prefix(b"app/")).count == 0


def test_a_member_without_a_quorum_answers_what_it_can():
    with EtcdCluster() as cluster:
        with_logins(cluster.ports()[0])
        client = cluster.client().as_user("root", "r")
        client.put(key=b"k")
        stranger = cluster.client(cluster.nodes[1])
        wait_for("the rules", lambda: stranger.begin("status").exception())
        assert refusal(stranger.status) == refusal(stranger.members) == (3, "user name is empty")
        client = cluster.client(cluster.nodes[2], metadata=client.metadata)
        revision = cluster.client(metadata=client.metadata).revision()
        wait_for("the key", lambda: client.status().header.revision == revision)
        for node in cluster.nodes[:2]:
            node.kill()
        assert insist(client.status).version and insist(client.range, key=b"k", serializable=True).count == 1


def test_a_certificate_names_its_user():
    cluster = Cluster(1)
    node, (port,), certs = cluster.nodes[0], free_ports(1), cluster.dir / "certs"
    subprocess.run([BIN / "fluxctl", "cert", "create", "--dir", certs, "n1", "--client", "ann", "--client", "root"],
                   check=True, capture_output=True)
    node.extra = [*door_flags(port), "--etcd-door-cert", f"{certs}/n1/tls.crt",
                  "--etcd-door-key", f"{certs}/n1/tls.key", "--etcd-door-ca", f"{certs}/ann/ca.crt"]

    def run(user, *words, ok=True):
        return etcdctl(port, f"--cacert={certs}/ann/ca.crt", f"--cert={certs}/{user}/client.crt",
                       f"--key={certs}/{user}/client.key", *words, scheme="https", ok=ok)
    with cluster:
        run("ann", "put", "any", "1")
        for step in ("user add root --no-password", "user grant-role root root", "auth enable"):
            run("ann", *step.split())
        assert "permission denied" in run("ann", "get", "any", ok=False) and run("root", "get", "any") == "any\n1\n"
        wait_for("the address", lambda: f"https://127.0.0.1:{port}" in run("root", "member", "list"))
        assert http("GET", port, "/health", tls=ssl.create_default_context(cafile=certs / "ann/ca.crt"))[0] == 0
        done = subprocess.run(["curl", "-sS", "--noproxy", "*", "--cacert", certs / "ann/ca.crt", "--cert",
                               certs / "root/client.crt", "--key", certs / "root/client.key", "-d", '{"key":"YW55"}',
                               f"https://127.0.0.1:{port}/v3/kv/range"], capture_output=True, timeout=30)
        assert json.loads(done.stdout)["kvs"][0]["value"] == "MQ=="
        node.terminate()
        node.extra += ["--etcd-door-cert-users", "no"]
        node.start()
        cluster.wait_ready()
        assert "user name is empty" in run("root", "get", "any", ok=False)
