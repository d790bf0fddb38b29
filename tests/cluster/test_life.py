"""Goal: an installation survives its everyday events: stops, removals, a lost password, a wrong first start."""
import concurrent.futures
import contextlib
import fcntl
import hashlib
import http.client as http_client
import json
import os
import re
import subprocess

import redis

from backups import Repository, fluxkv
from cluster import BIN, ROOT, Cluster, free_ports, wait_for, within
from gateway import Gateway
from test_tls import TlsCluster
from test_users import refused


def run(*words, **variables):
    return subprocess.run(list(map(str, words)), capture_output=True, text=True, timeout=120,
                          env={**os.environ, "PATH": f"{BIN}:{os.environ['PATH']}", **variables})


def address_of(node):
    return f"127.0.0.1:{node.http}"


def password_file(cluster, password):
    path = cluster.dir / f"{password}.txt"
    path.write_text(password + "\n")
    return str(path)


def with_password(cluster, password="secret"):
    cluster.flags += ["--password-file", password_file(cluster, password)]
    return cluster


def stop_verdict(*flags, node=()):
    done = run("fluxctl", "-o", "json", *flags, "node", "can-stop", *node)
    return done.returncode, json.loads(done.stdout)["verdict"]


def test_the_guard_of_a_stop_reads_the_settings_of_its_node():
    with with_password(TlsCluster()) as cluster:
        first, node, other = cluster.nodes
        config = cluster.dir / "node.yaml"
        config.write_text(f"listen-http: {address_of(node)}\npassword-file: secret.txt\ntls-cert: certs/n2/tls.crt\n")
        assert "n2 can stop" in run("fluxctl", "--node-config", config, "node", "can-stop", "--wait").stdout
        other.kill()
        assert stop_verdict("--node-config", config) == (1, "wait")
        assert stop_verdict("--node-config", config, "--endpoints", address_of(node)) == (1, "wait")
        assert stop_verdict("--node-config", config, "--password-file", password_file(cluster, "wrong")) == (
            1, "cannot_ask")
        assert "--node-config" in run("fluxctl", "--node-config", cluster.dir / "missing", "status").stderr
        config.write_text(config.read_text() + "name: n2\n")
        for flags in ([], ["--endpoints", ""], ["--endpoints", address_of(first)]):
            asked = run("fluxctl", "--node-config", config, *flags, "node", "can-stop",
                        FLUXCTL_ENDPOINTS=address_of(other))
            assert "n2 cannot stop yet" in asked.stderr, flags


def test_a_guard_that_waits_outlasts_the_restart_of_the_node_that_it_asks():
    with Cluster(3) as cluster, open(cluster.dir / "guard.log", "w") as log, contextlib.ExitStack() as stack:
        asked, _, other = cluster.nodes
        wait_for("a healthy cluster", lambda: stop_verdict("--endpoints", address_of(asked)) == (0, "stop"))
        other.kill()
        wait_for("a leader", lambda: stop_verdict("--endpoints", address_of(asked)) == (1, "wait"))
        guard = subprocess.Popen([BIN / "fluxctl", "--endpoints", address_of(asked), "node", "can-stop", "n2",
                                  "--wait"], stdout=log, stderr=log)
        stack.callback(guard.kill)
        wait_for("the wait", lambda: "Waiting" in (cluster.dir / "guard.log").read_text())
        asked.kill()
        wait_for("a failed question", lambda: "cannot ask" in (cluster.dir / "guard.log").read_text())
        asked.start()
        other.start()
        wait_for("the end of the wait", lambda: guard.poll() is not None)
        assert guard.returncode == 0


def test_a_node_that_is_no_member_waits_for_nobody():
    with Cluster(4, flags=["--replication", "3"]) as cluster:
        cluster.ctl("node", "drain", "n4", "--yes", "--wait")
        cluster.ctl("node", "remove", "n4", "--yes")
        address = address_of(cluster.nodes[0])
        wait_for("the removal", lambda: stop_verdict("--endpoints", address, node=["n4"]) == (0, "not_member"))
        assert stop_verdict("--endpoints", address, node=["mistyped"]) == (1, "not_member")
        for name in ("n4", "never-added"):
            hook = run("sh", ROOT / "deploy/helm/fluxkv/await-stop", FLUXKV_NAME=name, FLUXCTL_ENDPOINTS=address)
            assert (hook.returncode, hook.stdout) == (0, f"{name} can stop: it is not a member of the cluster\n")


def test_every_http_write_that_takes_effect_during_a_stop_is_answered():
    def write(node, writer, answered):
        with contextlib.closing(http_client.HTTPConnection("127.0.0.1", node.http, timeout=60)) as connection, \
                contextlib.suppress(OSError):
            for number in range(100_000):
                connection.request("PUT", f"/kv/{writer}-{number}", b"v")
                with connection.getresponse() as answer:
                    answer.read()
                    if answer.status < 300:
                        answered.add(f"{writer}-{number}".encode())

    with Cluster(3, flags=["--workers", "2"]) as cluster:
        for node in cluster.nodes:
            answered = set()
            with concurrent.futures.ThreadPoolExecutor(16) as pool:
                writers = [pool.submit(write, node, writer, answered) for writer in range(16)]
                wait_for("writes", lambda: len(answered) > 200)
                assert node.terminate() == 0
            assert not any(writer.exception() for writer in writers)
            client = redis.Redis(port=cluster.running()[0].resp)
            assert set(client.keys()) ^ answered == set()
            client.flushall()
            wait_for("readiness", node.start().ready)


def test_a_slow_script_is_answered_during_a_stop():
    script = "local began = redis.call('time')[1] repeat until redis.call('time')[1] - began > 4 " \
             "return redis.call('incr', KEYS[1])"
    with Cluster(1) as cluster, Gateway(cluster) as gateway, concurrent.futures.ThreadPoolExecutor(1) as pool:
        node = cluster.nodes[0]
        for count, port in enumerate((node.resp, gateway.resp), 1):
            idle = node.processor_seconds()
            answer = pool.submit(redis.Redis(port=port).eval, script, 1, "k")
            wait_for("the script", lambda: node.processor_seconds() > idle + 0.3 or answer.done())
            assert node.terminate() == 0 and answer.result() == count
            wait_for("readiness", node.start().ready)
            wait_for("the gateway", lambda: run("redis-cli", "-p", gateway.resp, "get", "k").stdout == f"{count}\n")


def test_replaced_files_keep_their_owner_and_mode():
    owner = os.geteuid() or 12345
    with Cluster(1) as cluster:
        certs, dump = cluster.dir / "certs", cluster.dir / "dump.rdb"
        cluster.ctl("cert", "create", "--dir", certs, "n1", "--client", "admin")
        cluster.ctl("export", dump)
        files = [dump, *(certs / "n1").iterdir()]
        for path in files:
            os.chown(path, owner, -1)
            path.chmod(0o640)
        before = [path.read_bytes() for path in (dump, certs / "n1/tls.key", certs / "n1/ca.crt")]
        cluster.ctl("put", "new", "key")
        cluster.ctl("cert", "revoke", "--dir", certs, "admin")
        cluster.ctl("cert", "create", "--dir", certs, "n1", "--overwrite")
        export = run("fluxctl", "export", dump, "--replace", FLUXCTL_ENDPOINTS=address_of(cluster.nodes[0]))
        assert export.stderr.startswith(f"The target is the file {dump}")
        assert not set(before) & {path.read_bytes() for path in files}
        assert {(path.stat().st_uid, path.stat().st_mode & 0o777) for path in files} == {(owner, 0o640)}


def test_the_owner_of_a_data_directory_resets_a_password():
    with with_password(Cluster(3), "forgotten") as cluster:
        node, new = cluster.nodes[1], password_file(cluster, "brand-new")
        reset = ["reset-password", "--data-dir", node.data, "--password-file", new]
        assert "no such user" in fluxkv(*reset, "--user", "nobody", code=1)
        assert "not the data directory" in fluxkv("reset-password", "--data-dir", cluster.dir, *reset[3:], code=2)
        assert "The target is the user default" in fluxkv(*reset)
        assert not refused(node.resp, "default", "brand-new") and not (node.data / "password-reset").exists()
        wait_for("all nodes", lambda: all(refused(each.resp, "default", "forgotten") for each in cluster.nodes))
        audit = cluster.ctl("--password-file", new, "audit")
        assert "the owner of the data directory" in audit and "resetpass" in audit
        redis.Redis(port=node.resp, password="brand-new").execute_command("ACL SETUSER app:ann off >old ~* +get")
        fluxkv(*reset, "--user", "app:ann")
        assert not refused(node.resp, "app:ann", "brand-new") and refused(node.resp, "app:ann", "old")
        assert not any(secret in audit + node.log.read_text() for secret in ("brand-new", "scrypt:"))

        # A request counts only while its command waits for it.
        request = node.data / "password-reset"
        request.write_text(f"{hashlib.sha256(b'token').hexdigest()} default\n")
        assert not within(2.5, lambda: request.read_text().endswith("ok\n"))
        with open(request) as locked:
            fcntl.flock(locked, fcntl.LOCK_EX)
            assert "another reset" in fluxkv(*reset, code=1)
            wait_for("the answer", lambda: request.read_text().endswith("ok\n"))


def test_a_node_says_that_it_is_not_in_the_cluster_that_it_names():
    with Cluster(1) as alone, Cluster(1) as other:
        node, peer = alone.nodes[0], f"127.0.0.1:{other.nodes[0].peer}"
        joined = other.join("n2")
        other.wait_ready()
        for flags in (["--join", peer], ["--initial-cluster", f"n1=127.0.0.1:{node.peer},n9={peer}"]):
            node.kill()
            node.extra = flags
            wait_for("readiness", node.start().ready)
            warning = f"{flags[0]} names another cluster, at {peer}"
            wait_for("the warning", lambda: warning in node.log.read_text())
            assert warning in alone.ctl("status")
            assert "empty --data-dir" in alone.ctl("-o", "json", "doctor")
        assert "--join" not in joined.log.read_text() + other.ctl("doctor")

        # Here the member is right, and the node that it names is the stray.
        joined.kill()
        joined.extra = ["--join", f"{peer},127.0.0.1:{node.peer}"]
        wait_for("readiness", joined.start().ready)
        wait_for("the finding", lambda: "The settings of n2 name a node of another cluster" in other.ctl("doctor"))
        assert f"at 127.0.0.1:{node.peer}. Each node stays" in other.ctl("status", through=[joined])


def test_a_stray_node_that_follows_its_advice_joins_with_its_keys():
    with Cluster(1) as alone, Cluster(1) as other:
        node, saved = alone.nodes[0], str(alone.dir / "saved.rdb")
        node.kill()
        node.name, node.data = "n2", alone.dir / "n2"
        wait_for("readiness", node.start().ready)
        redis.Redis(port=node.resp).set("stray", "kept")
        node.kill()
        node.extra = ["--join", f"127.0.0.1:{other.nodes[0].peer}"]
        wait_for("readiness", node.start().ready)
        advice = wait_for("the advice", lambda: re.search(r"'fluxctl (\w+)'.* and '(--[^']+)'", node.log.read_text()))
        alone.ctl(advice[1], saved)
        node.kill()
        node.data, node.extra = alone.dir / "empty", node.extra + advice[2].split()
        wait_for("readiness", node.start().ready)
        other.ctl("import", saved)
        assert re.search(r"n2 .*voter", other.ctl("node", "list"))
        assert redis.Redis(port=node.resp).get("stray") == redis.Redis(port=other.nodes[0].resp).get("stray") == b"kept"
        assert "another cluster" not in other.ctl("doctor")


def test_a_single_backup_leaves_the_repository_to_its_agent():
    owner = os.geteuid() or 12345  # only root can write into the repository of another user
    with Cluster(1) as cluster, Repository() as repository:
        with repository.agent(cluster):
            pass
        subprocess.run(["chown", "-R", str(owner), repository.objects], check=True)
        before = set(repository.objects.rglob("*"))
        repository.create(cluster)
        assert {path.stat().st_uid for path in set(repository.objects.rglob("*")) - before} == {owner}
        assert "continuous" in cluster.ctl("backup", "status"), "the cluster must go on missing the agent"

        state = repository.dir / "state"  # of a service that has never run
        state.mkdir()
        os.chown(state, owner, -1)
        fluxkv("backup", "create", "file:new/repository", "--init", "--key-file", "key", "--connect",
               address_of(cluster.nodes[0]), cwd=state)
        assert {path.stat().st_uid for path in state.rglob("*")} == {owner}
        key = repository.dir / "key-elsewhere"
        made = run("fluxkv", "backup", "init", f"file:{state}/second", "--key-file", key)
        assert made.returncode == 0 and (f"chown {owner} {key}" in made.stderr) == (key.stat().st_uid != owner)


def test_tools_name_their_target_first():
    with Cluster(1) as cluster, Repository() as repository:
        address = address_of(cluster.nodes[0])
        target = f"The target is the cluster at {address} (FLUXCTL_ENDPOINTS).\n"
        cluster.ctl("keyspace", "create", "old")
        repository.create(cluster)
        for words in (["--all-keyspaces", "--existing", "replace"], ["--cancel"], []):
            done = run("fluxkv", "restore", *repository.flags, *words, "--yes", FLUXCTL_ENDPOINTS=address)
            assert done.stderr.startswith(target), words
        for words in ("keyspace drop old --yes", "del key", "user remove ann", "import --cancel --yes", "promote",
                      "index drop i", "stream remove s", "keyspace feed default off", "etcd bump --yes"):
            assert run("fluxctl", *words.split(), FLUXCTL_ENDPOINTS=address).stderr.startswith(target), words
        assert run("fluxctl", "status", FLUXCTL_ENDPOINTS=address).stderr == ""
        assert str(repository.objects) in run("fluxkv", "backup", "prune", *repository.flags, "--keep", "1d").stderr
        assert "with RESP at 127.0.0.1" in run("fluxctl", "del", "k", FLUXCTL_ENDPOINTS=address,
                                               FLUXCTL_RESP=f"127.0.0.1:{cluster.nodes[0].resp}").stderr


def test_tools_log_in_as_with_each_release():
    with with_password(Cluster(1)) as cluster, Cluster(1) as unprotected, Repository() as repository, \
            Repository() as second:
        client = redis.Redis(port=cluster.nodes[0].resp, password="secret")
        client.execute_command("ACL SETUSER ann on >hers +flux.backup")
        as_ann = {**os.environ, "FLUXCTL_USER": "ann"}
        for password, code in (("secret", 0), ("hers", 0), ("wrong", 1)):
            repository.create(cluster, "--password-file", password_file(cluster, password), env=as_ann, code=code)
        own = ["--password-file", password_file(cluster, "secret")]
        first_is_down = f"127.0.0.1:{free_ports(1)[0]},{address_of(cluster.nodes[0])}"
        repository.backup("create", "--connect", first_is_down, *own, env=as_ann)
        repository.create(cluster, *own, "--user", "ann", env=as_ann, code=1)
        repository.create(cluster, env={**as_ann, "FLUXCTL_PASSWORD": "hers"})
        second.create(unprotected, env={**as_ann, "FLUXCTL_PASSWORD": "hers"})
        unnamed = run("fluxkv", "backup", "create", *second.flags, "--connect", address_of(unprotected.nodes[0]),
                      "--user", "ann", FLUXCTL_PASSWORD="hers")
        assert "logging in as default" in unnamed.stderr, "without a password, the name is not sent"

        cluster.nodes[0].kill()
        with repository.process(["backup", "run"], cluster, *own, env=as_ann):
            wait_for("a first try", lambda: "trying again" in repository.log.read_text())
            cluster.nodes[0].start()
            wait_for("a first cut", lambda: "-> following" in repository.log.read_text())


def test_a_gateway_with_etcd_does_not_blame_its_endpoints():
    with Cluster(1) as cluster, \
            Gateway(cluster, "--endpoints", "", "--etcd", f"127.0.0.1:{free_ports(1)[0]}", ready=False) as gateway:
        wait_for("the warning", lambda: "not ready" in gateway.log.read_text())
        assert "etcd names no node" in gateway.log.read_text() and "--endpoints" not in gateway.log.read_text()
