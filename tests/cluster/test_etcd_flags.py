"""Goal: `fluxkv etcd` starts from the configurations of etcd, takes no setting in silence, and changes its members as
installers do."""
import contextlib
import re
import socket
import ssl
import subprocess

import grpc

from cluster import BIN, Cluster, free_ports, http, wait_for
from etcd_api import Client, etcdctl, refusal
from services import Service
from test_etcd import insist
from test_etcd_member import series


class Member(Service):
    def __init__(self, name):
        super().__init__()
        self.name, self.flags, self.variables = name, [], {}
        self.port, self.peer, self.metrics = free_ports(3)

    def command(self):
        return [BIN / "fluxkv", "etcd", "-name", self.name, f"--listen-client-urls=http://127.0.0.1:{self.port}",
                "--listen-peer-urls", f"http://127.0.0.1:{self.peer}", *self.flags]

    def environment(self):
        return {"ETCD_DATA_DIR": str(self.dir / "data"), "ETCD_VERSION": "3.5.9", **self.variables}

    def wait_ready(self):
        """It may need the other members first."""


def test_fluxkv_etcd_takes_the_flags_of_etcd():
    members = [Member(f"m{number}") for number in range(4)]
    founders, late = members[:3], members[3]

    def cluster_of(some):
        return ",".join(f"{member.name}=http://127.0.0.1:{member.peer}" for member in some)
    for member in founders:
        member.variables = {"ETCD_INITIAL_CLUSTER": cluster_of(founders), "ETCD_MAX_TXN_OPS": "2"}
        member.flags = ["--snapshot-count=10000", "--enable-v2", "--heartbeat-interval=100", "--election-timeout=1000",
                        "--auto-compaction-retention=1", f"--listen-metrics-urls=http://127.0.0.1:{member.metrics}",
                        "--initial-cluster-state", "new", "--engine", "rocksdb"]
    late.flags = ["--initial-cluster", cluster_of(members), "--initial-cluster-state=existing"]
    with founders[0], founders[1], founders[2]:
        founders[0].wait_started("fluxkv etcd", lambda: http("GET", founders[0].metrics, "/readyz") == (200, "ok\n"))
        assert http("POST", founders[0].metrics, "/v3/kv/put", {"key": "YQ=="})[0] == 404
        etcdctl(founders[1].port, "put", "a", "1")
        assert refusal(Client(founders[0].port).txn, compare=[{"key": b"a"}] * 3)[1].startswith("too many")
        assert "--snapshot-count has no effect" in (founders[0].dir / "log").read_text()
        with late:
            late.wait_started("a fourth member", lambda: http("GET", late.port, "/health")[0] == 200)
            assert etcdctl(late.port, "get", "a") == "a\n1\n"


def test_wrong_flags_are_refused():
    with contextlib.ExitStack() as stack:
        folder = Cluster(1).dir
        stack.callback(subprocess.run, ["rm", "-r", folder])
        (folder / "old/member/snap").mkdir(parents=True)
        cases = {"etcd --data-dir old": "fluxctl import", "etcd --auto-tls": "--auto-tls", "etcd --nmae x": "--nmae",
                 "etcd --listen-client-urls http://0.0.0.0:1": "--insecure",
                 "etcd --client-cert-auth": "--trusted-ca-file",
                 "etcd --listen-client-urls https://127.0.0.1:1": "--etcd-door-cert",
                 "etcd --auto-compaction-mode never": "periodic", "server --listen-etcd 127.0.0.1:1=a/b": "letters",
                 "server --listen-etcd 0.0.0.0:1 --insecure yes": "--advertise-etcd",
                 "server --etcd-version 4": "3.5.21",
                 "server --etcd-keep-history 100": "10000 revisions", "server --etcd-max-request 1GiB": "10MiB"}
        for words, advice in cases.items():
            done = subprocess.run([BIN / "fluxkv", *words.split()], cwd=folder, capture_output=True, text=True,
                                  timeout=30)
            assert done.returncode == 2 and advice in done.stderr, (words, done.stderr)


def url_of(member):
    return f"http://127.0.0.1:{member.peer}"


def wait_serving(member):
    member.wait_started("fluxkv etcd", lambda: http("GET", member.port, "/health")[0] == 200)


def refusal_of(member):
    done = subprocess.run(member.command(), env=member.environment(), capture_output=True, text=True, timeout=30)
    assert done.returncode == 2, done.stderr
    return done.stderr


def certificate(folder, name, usage, hosts="IP:127.0.0.1"):
    """Makes NAME.crt and NAME.key, and at first the authority ca.crt."""
    def openssl(owner, *more):
        subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", f"/CN={owner}", "-keyout",
                        f"{owner}.key", "-out", f"{owner}.crt", *more], cwd=folder, check=True, capture_output=True)
    if not (folder / "ca.crt").exists():
        openssl("ca")
    openssl(name, "-CA", "ca.crt", "-CAkey", "ca.key", "-addext", "basicConstraints=CA:FALSE",
            "-addext", f"extendedKeyUsage={usage}", "-addext", f"subjectAltName={hosts}")
    return folder / f"{name}.crt", folder / f"{name}.key"


def test_each_flag_of_etcd_is_in_the_table():
    ours = subprocess.check_output([BIN / "fluxkv", "etcd", "--help"], text=True)
    theirs = subprocess.run(["etcd", "--help"], stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True).stdout
    flags = set(re.findall(r"^  --(?:experimental-)?([\w-]+)", theirs, re.M))
    assert len(flags) > 70 and flags <= set(re.findall(r"^  --(?:experimental-)?([\w-]+)", ours, re.M))


def test_a_setting_that_cannot_work_is_refused_unless_the_member_has_its_data():
    member = Member("m")
    for name, value in (("DISCOVERY_TOKEN", "t"), ("PROXY", "on"), ("CORS", "http://page.test"),
                        ("LOG_OUTPUTS", "stderr,/var/log/etcd.log")):
        member.variables = {f"ETCD_{name}": value}
        assert f"--{name.lower().replace('_', '-')};" in refusal_of(member)
    member.variables, member.flags = {}, ["--initial-cluster-state=existing", f"--initial-cluster=m={url_of(member)}"]
    assert "needs other members" in refusal_of(member)
    member.variables = {"ETCD_PROXY": "off", "ETCD_INITIAL_CLUSTER_STATE": "new", "ETCD_NMAE": "x",
                        "ETCD_ADVERTISE_CLIENT_URLS": f"http://127.0.0.1:{member.port},http://localhost:{member.port}"}
    with contextlib.ExitStack() as stack:
        flags, member.flags = member.flags, []
        wait_serving(stack.enter_context(member))
        etcdctl(member.port, "put", "a", "1")
        member.end()
        member.variables, member.flags = {"ETCD_DISCOVERY_TOKEN": "t"}, flags
        wait_serving(member.start())
        assert etcdctl(member.port, "get", "a") == "a\n1\n"
        log = (member.dir / "log").read_text()
        assert "ETCD_NMAE is no setting" in log and "--discovery-token; name the members" in log
        assert "MemberList shows only the first" in log
        member.end()
        member.flags = ["--force-new-cluster"]
        assert "fluxctl recover" in refusal_of(member)


def test_the_settings_for_http_have_their_effect():
    member = Member("m")
    member.variables = {"ETCD_HOST_WHITELIST": "127.0.0.1,Store.Test", "ETCD_ENABLE_GRPC_GATEWAY": "false"}
    with member:
        wait_serving(member)
        assert http("GET", member.port, "/version", headers={"Host": "store.test:1"})[0] == 200
        assert http("GET", member.port, "/version", headers={"Host": "rebound.test"})[0] == 421
        assert http("POST", member.port, "/v3/kv/put", {"key": "YQ=="})[0] == 404
        assert Client(member.port).revision() == 1


def test_a_configuration_file_has_tls_beside_plain_text():
    member = Member("ignored")
    secure, = free_ports(1)
    crt, key = certificate(member.dir, "server", "serverAuth")
    certificate(member.dir, "app", "clientAuth", "DNS:app.test")
    certificate(member.dir, "other", "clientAuth", "DNS:other.test")
    certificate(member.dir, "unlisted", "clientAuth", "DNS:app.test")
    text = f"""# a comment
name: 'm'
data-dir: {member.dir}/own
wal-dir:
quota-backend-bytes: 0
listen-peer-urls: {url_of(member)}
listen-client-urls: http://127.0.0.1:{member.port},https://127.0.0.1:{secure}
watch-progress-notify-interval: 5000000000
proxy: 'off'
log-outputs: [stderr]
client-transport-security:
  cert-file: {crt}
  key-file: {key}
  client-cert-auth: true
  trusted-ca-file: {member.dir}/ca.crt
  allowed-hostname: [app.test]
  allowed-cn: [app, other]
  auto-tls: False
cipher-suites: [TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384, TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305, TLS_AES_128_GCM_SHA256]
tls-min-version: 'TLS1.2'
tls-max-version: 'TLS1.2'
"""
    file = member.dir / "etcd.yml"
    member.flags = [f"--config-file={file}"]
    for broken, advice in (("name: [", "YAML"), ("- a", "map"), ("nmae: m", "--nmae"), ("name: a\nname: b", "twice"),
                           ("peer-transport-security: {auto-tls: true}", "--peer-auto-tls"),
                           ("cipher-suites: [TLS_AES_256_GCM_SHA384]\ntls-max-version: TLS1.2", "no suite of TLS 1.2"),
                           ("cipher-suites: [TLS_NONE]", "TLS_NONE"), ("tls-min-version: TLS1.0", "1.2 or 1.3")):
        file.write_text(f"{broken}\ndata-dir: {member.dir}/own" if ":" in broken else broken)
        assert advice in refusal_of(member), broken
    file.write_bytes(text.replace("\n", "\r\n").encode("utf-16"))

    def handshake(client="app", ciphers="ALL", version=ssl.TLSVersion.TLSv1_2):
        context = ssl.create_default_context(cafile=member.dir / "ca.crt")
        context.load_cert_chain(member.dir / f"{client}.crt", member.dir / f"{client}.key")
        context.set_ciphers(ciphers)
        context.minimum_version = version
        with contextlib.suppress(ssl.SSLError), socket.create_connection(("127.0.0.1", secure), 20) as plain:
            return context.wrap_socket(plain, server_hostname="127.0.0.1").cipher()[0]
    with member:
        wait_serving(member)
        etcdctl(member.port, "put", "a", "1")
        etcdctl(secure, f"--cacert={member.dir}/ca.crt", f"--cert={member.dir}/app.crt", f"--key={member.dir}/app.key",
                "put", "b", "2", scheme="https")
        assert 'handled_total{grpc_code="OK",grpc_method="Put",grpc_service="etcdserverpb.KV",grpc_type="unary"} 2' in (
            http("GET", member.port, "/metrics")[1])
        assert handshake() == "ECDHE-RSA-AES256-GCM-SHA384" and not handshake(ciphers="ECDHE-RSA-AES128-GCM-SHA256")
        assert not handshake(version=ssl.TLSVersion.TLSv1_3) and not handshake("other")
        assert not handshake("unlisted")
        assert (member.dir / "own").exists() and "--name is ignored" in (member.dir / "log").read_text()


class HostMember(Member):
    """Its certificate for peers names a host, as those of installers do."""

    def __init__(self, name, folder, usage="serverAuth,clientAuth"):
        super().__init__(name)
        self.url = f"https://127.0.0.1:{self.peer}"
        crt, key = certificate(folder, name, usage)
        self.variables = {"ETCD_PEER_CERT_FILE": str(crt), "ETCD_PEER_KEY_FILE": str(key),
                          "ETCD_PEER_TRUSTED_CA_FILE": str(folder / "ca.crt"), "ETCD_PEER_CLIENT_CERT_AUTH": "true"}

    def command(self):
        return [*super().command(), f"--listen-peer-urls={self.url}"]

    def add(self, client, is_learner):
        """Returns its id, and gets the flags to join."""
        added = client.add_member(peerURLs=[self.url], isLearner=is_learner)
        assert (added.member.name, added.member.isLearner, added.member.peerURLs) == ("", is_learner, [self.url])
        names = ",".join(f"{each.name or self.name}={each.peerURLs[0]}" for each in added.members)
        self.flags = ["--initial-cluster-state=existing", f"--initial-cluster={names}"]
        return added.member.ID


def test_members_join_and_leave_as_installers_have_them():
    with contextlib.ExitStack() as stack:
        first = Member("folder")
        stack.callback(first.__exit__)
        members = [HostMember(f"m{number}", first.dir) for number in range(3)]
        wait_serving(stack.enter_context(members[0]))
        clients = [Client(member.port) for member in members]
        clients[0].fill(2_000, b"v" * 1_000)
        ids = [clients[0].status().header.member_id, members[1].add(clients[0], is_learner=True)]
        assert refusal(clients[0].add_member, peerURLs=[members[1].url]) == (9, "Peer URLs already exists")
        assert refusal(clients[0].add_member, peerURLs=["http://127.0.0.1:1"]) == (3, "given member URLs are invalid")
        assert refusal(clients[0].promote, ID=ids[1])[1].endswith("which is in sync with leader")
        assert refusal(clients[0].promote, ID=ids[0]) == (9, "can only promote a learner member")
        assert refusal(clients[0].remove, ID=77) == (5, "member not found")
        wait_serving(stack.enter_context(members[1]))
        assert clients[1].status().isLearner and http("GET", members[1].port, "/readyz/non_learner")[0] == 503
        assert not any(each.isLearner for each in insist(clients[0].promote, ID=ids[1]).members)
        ids.append(members[2].add(clients[1], is_learner=False))
        wait_serving(stack.enter_context(members[2]))
        # A promotion of a voter waits until it has its votes.
        wait_for("three voters", lambda: clients[0].begin("promote", ID=ids[2]).exception())

        members[0].end()
        insist(clients[1].put, key=b"after the loss of the founder")
        assert [each.name for each in insist(clients[1].remove, ID=ids[0]).members] == ["m1", "m2"]
        subprocess.run(["rm", "-r", members[0].dir / "data"], check=True)
        ids[0] = members[0].add(clients[2], is_learner=True)
        wait_serving(members[0].start())
        insist(clients[2].promote, ID=ids[0])
        for leaving in (1, 2):
            clients[leaving].remove(ID=ids[leaving])
            members[leaving].end()
        insist(clients[0].put, key=b"alone")
        assert len(clients[0].everything()) == 2_002 and refusal(clients[0].remove, ID=ids[0])[0] == 9
        never = clients[0].add_member(peerURLs=["https://127.0.0.1:1"]).member.ID
        assert [each.name for each in clients[0].remove(ID=never).members] == ["m0"]


@contextlib.contextmanager
def grown_from_one(learners):
    """Yields members, their clients and their ids. `learners` tells of each later member whether it is one."""
    with contextlib.ExitStack() as stack:
        first = Member("folder")
        stack.callback(first.__exit__)
        members = [HostMember(f"m{number}", first.dir) for number in range(1 + len(learners))]
        wait_serving(stack.enter_context(members[0]))
        clients = [Client(member.port) for member in members]
        ids = [clients[0].status().header.member_id]
        for member, is_learner in zip(members[1:], learners):
            ids.append(member.add(clients[0], is_learner))
            wait_serving(stack.enter_context(member))
            if not is_learner:
                wait_for("its votes", lambda: clients[0].begin("promote", ID=ids[-1]).exception())
        yield members, clients, ids


def test_the_series_of_a_member_tell_whether_it_is_a_learner():
    with grown_from_one([True]) as (members, clients, ids):
        def learners():
            return [series(member.port, "etcd_server_is_learner") for member in members]
        wait_for("the learner", lambda: learners() == [0, 1], 10)
        insist(clients[0].promote, ID=ids[1])
        wait_for("the voter", lambda: learners() == [0, 0], 10)


def test_the_removal_of_a_live_member_just_after_a_death_leaves_the_quorum():
    with grown_from_one([False, False]) as (members, clients, ids):
        leader = ids.index(clients[0].status().leader)
        dead, live = (each for each in range(3) if each != leader)
        members[dead].end()
        mistake = clients[leader].begin("remove", ID=ids[live])
        with contextlib.suppress(grpc.FutureTimeoutError):
            mistake.exception(timeout=3)
        insist(clients[leader].put, key=b"after the mistake")
        assert [each.ID for each in insist(clients[leader].remove, ID=ids[dead]).members] == sorted(
            (ids[leader], ids[live]))
        insist(clients[live].put, key=b"after the repair")


def test_a_learner_that_dies_before_its_promotion_can_be_removed():
    with grown_from_one([True]) as (members, clients, ids):
        members[1].end()
        promotion = clients[0].begin("promote", ID=ids[1])
        with contextlib.suppress(grpc.FutureTimeoutError):
            promotion.exception(timeout=3)
        assert [each.ID for each in insist(clients[0].remove, ID=ids[1]).members] == ids[:1]
        insist(clients[0].put, key=b"alone")


def test_only_the_removal_of_the_awaited_member_cancels_a_promotion():
    with grown_from_one([True]) as (members, clients, ids):
        other = clients[0].add_member(peerURLs=[f"https://127.0.0.1:{free_ports(1)[0]}"], isLearner=True).member.ID
        members[1].end()
        promotion = clients[0].begin("promote", ID=ids[1])
        with contextlib.suppress(grpc.FutureTimeoutError):
            promotion.exception(timeout=8)
        was_too_late = promotion.done()  # the controller knew of the death
        clients[0].begin("remove", ID=other).exception()
        wait_serving(members[1].start())
        answer = insist(clients[0].promote, ID=ids[1]) if was_too_late else promotion.result()
        assert [each.ID for each in answer.members if not each.isLearner] == ids
        # Only a voter can lead.
        wait_for("its lead", lambda: not clients[0].begin("move_leader", targetID=ids[1]).exception()
                 or insist(clients[0].status).leader == ids[1], 20)


def test_members_that_were_added_together_vote_when_ready_and_any_two_restart():
    with contextlib.ExitStack() as stack:
        first = Member("folder")
        stack.callback(first.__exit__)
        members = [HostMember(f"m{number}", first.dir) for number in range(3)]
        wait_serving(stack.enter_context(members[0]))
        clients = [Client(member.port) for member in members]
        clients[0].fill(400, bytes(100_000))
        for member in members[1:]:
            member.add(clients[0], False)
        names = ",".join(f"{member.name}={member.url}" for member in members)
        for member in members[1:]:
            member.flags = ["--initial-cluster-state=existing", f"--initial-cluster={names}"]
            stack.enter_context(member)
        for member in members[1:]:
            wait_for("its votes", lambda: http("GET", member.port, "/readyz")[0] == 200, 60)
        members[0].end()
        insist(clients[1].put, key=b"without the first")
        for other in members[1:]:
            for member in (each for each in members if each.process):
                member.end()
            members[0].start()
            other.start()
            insist(clients[0].put, key=b"two of three")


def test_a_removed_member_ends_its_watchers():
    with grown_from_one([False]) as (members, clients, ids), clients[1].watch() as watch:
        watch.create(key=b"k")
        insist(clients[0].remove, ID=ids[1])
        assert refusal(watch.next) == (14, "server stopped")


def test_suites_of_tls_1_3_alone_turn_tls_1_2_off():
    member, (secure,) = Member("m"), free_ports(1)
    chain, key = certificate(member.dir, "server", "serverAuth")
    member.flags = [f"--listen-client-urls=http://127.0.0.1:{member.port},https://127.0.0.1:{secure}",
                    f"--cert-file={chain}", f"--key-file={key}", "--cipher-suites=TLS_AES_256_GCM_SHA384"]

    def is_taken(version):
        context = ssl.create_default_context(cafile=member.dir / "ca.crt")
        context.maximum_version = version
        with contextlib.suppress(ssl.SSLError), socket.create_connection(("127.0.0.1", secure), 20) as plain:
            return bool(context.wrap_socket(plain, server_hostname="127.0.0.1"))
    with member:
        wait_serving(member)
        assert is_taken(ssl.TLSVersion.TLSv1_3) and not is_taken(ssl.TLSVersion.TLSv1_2)


def test_the_certificate_of_a_client_or_of_another_name_makes_no_member():
    with contextlib.ExitStack() as stack:
        first = Member("folder")
        stack.callback(first.__exit__)
        member = HostMember("m", first.dir)
        member.flags = ["--peer-cert-allowed-cn=m,app"]
        certificate(first.dir, "app", "clientAuth")
        certificate(first.dir, "stranger", "serverAuth,clientAuth")
        wait_serving(stack.enter_context(member))

        def is_taken(name):
            context = ssl.create_default_context(cafile=first.dir / "ca.crt")
            context.maximum_version = ssl.TLSVersion.TLSv1_2
            context.load_cert_chain(first.dir / f"{name}.crt", first.dir / f"{name}.key")
            with contextlib.suppress(ssl.SSLError), socket.create_connection(("127.0.0.1", member.peer), 20) as plain:
                return bool(context.wrap_socket(plain, server_hostname="127.0.0.1"))
        assert is_taken("m") and not is_taken("app") and not is_taken("stranger")
