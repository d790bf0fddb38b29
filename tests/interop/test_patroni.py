"""Patroni keeps one PostgreSQL primary by a lease in FluxKV, over the JSON gateway."""
import contextlib
import json
import os
import shutil
import signal

import psycopg2

from cluster import free_ports, http, wait_for
from conda_forge import install
from etcd_api import EtcdCluster
from services import Service


class Patroni(Service):
    def __init__(self, name, cluster):
        super().__init__()
        self.name = name
        self.port, self.api = free_ports(2)
        logins = {role: {"username": role, "password": "secret"} for role in ("superuser", "replication")}
        (self.dir / "patroni.yml").write_text(json.dumps({
            "scope": "test", "name": name,
            "restapi": {"listen": f"127.0.0.1:{self.api}", "connect_address": f"127.0.0.1:{self.api}"},
            "etcd3": {"hosts": [f"127.0.0.1:{port}" for port in cluster.ports()]},
            "bootstrap": {"dcs": {"ttl": 20, "loop_wait": 2, "retry_timeout": 5}, "initdb": ["no-sync"],
                          "pg_hba": ["host all all 127.0.0.1/32 md5", "host replication all 127.0.0.1/32 md5"]},
            "postgresql": {"listen": f"127.0.0.1:{self.port}", "connect_address": f"127.0.0.1:{self.port}",
                           "data_dir": f"{self.dir}/data", "bin_dir": str(install("postgresql", "15") / "bin"),
                           "pgpass": f"{self.dir}/pgpass", "authentication": logins,
                           "parameters": {"unix_socket_directories": str(self.dir)}},
            "watchdog": {"mode": "off"}}))
        if os.geteuid() == 0:
            shutil.chown(self.dir, "nobody")

    def command(self):
        # PostgreSQL refuses to run as root.
        user = ["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups"] if os.geteuid() == 0 else []
        return ["env", f"--chdir={self.dir}", *user, "patroni", "patroni.yml"]

    def environment(self):
        return {"PATH": "/usr/bin:/bin", "HOME": str(self.dir)}

    def wait_ready(self):
        self.wait_started("patroni", lambda: http("GET", self.api, "/readiness")[0] == 200)

    def end(self, number=signal.SIGKILL):
        """PostgreSQL has a session of its own."""
        super().end(number)
        with contextlib.suppress(OSError):
            os.kill(int((self.dir / "data/postmaster.pid").read_text().split()[0]), signal.SIGQUIT)

    def run(self, statement):
        """Returns the first value; None if the server does not answer."""
        with contextlib.suppress(psycopg2.Error), contextlib.closing(psycopg2.connect(
                host="127.0.0.1", port=self.port, user="superuser", password="secret",
                dbname="postgres")) as connection:
            connection.autocommit = True
            cursor = connection.cursor()
            cursor.execute(statement)
            return cursor.fetchone()[0]


def test_postgresql_fails_over_and_never_has_two_primaries():
    with EtcdCluster() as cluster, Patroni("one", cluster) as one, Patroni("two", cluster) as two:
        def primaries():
            found = [each for each in (one, two) if each.run("select not pg_is_in_recovery()")]
            assert len(found) <= 1
            return found

        def stays_primary_for_a_renewal(member):
            lease = cluster.client().range(key=b"/service/test/leader").kvs[0].lease
            left = [cluster.client().time_to_live(ID=lease).TTL]

            def is_renewed():
                assert primaries() == [member]
                left.append(cluster.client().time_to_live(ID=lease).TTL)
                return left[-1] > left[-2]
            wait_for("a renewal", is_renewed)
        assert one.run("create table t as select 42 as n; select n from t") == 42
        wait_for("the replica", lambda: two.run("select n from t") == 42)
        for _ in range(3):
            leader = cluster.store_leader()
            leader.kill()
            stays_primary_for_a_renewal(one)
            leader.start()
            cluster.wait_ready()
        one.end()
        wait_for("the failover", lambda: primaries() == [two], 90)
        assert two.run("insert into t values (43) returning n") == 43
        one.start()
        wait_for("the old primary as a replica",
                 lambda: primaries() == [two] and one.run("select max(n) from t") == 43, 90)
