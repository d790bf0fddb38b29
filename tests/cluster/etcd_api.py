"""Clusters with doors for etcd's API, and a gRPC client for them and for etcd itself."""
import atexit
import importlib
import json
import os
import queue
import shutil
import subprocess
import sys
import tempfile

import grpc

from cluster import ROOT, Cluster, free_ports, http, wait_for


def load_messages():
    folder = tempfile.mkdtemp(prefix="fluxkv-proto-")
    atexit.register(shutil.rmtree, folder, ignore_errors=True)
    # Under another name than that of Debian's package etcd, which Patroni needs.
    for name in ("kv", "services"):
        text = (ROOT / f"proto/etcd/{name}.proto").read_text().replace("etcd/kv.proto", "etcd_kv.proto")
        with open(f"{folder}/etcd_{name}.proto", "w") as file:
            file.write(text)
    subprocess.run(["protoc", f"--python_out={folder}", "etcd_kv.proto", "etcd_services.proto"], cwd=folder, check=True)
    sys.path.insert(0, folder)
    return importlib.import_module("etcd_kv_pb2"), importlib.import_module("etcd_services_pb2")


kv, services = load_messages()
ALL = {"key": b"\0", "range_end": b"\0"}
METHODS = {
    "range": ("etcdserverpb.KV/Range", kv.RangeRequest, kv.RangeResponse),
    "put": ("etcdserverpb.KV/Put", kv.PutRequest, kv.PutResponse),
    "delete": ("etcdserverpb.KV/DeleteRange", kv.DeleteRangeRequest, kv.DeleteRangeResponse),
    "txn": ("etcdserverpb.KV/Txn", kv.TxnRequest, kv.TxnResponse),
    "compact": ("etcdserverpb.KV/Compact", kv.CompactionRequest, kv.HeaderResponse),
    "grant": ("etcdserverpb.Lease/LeaseGrant", kv.LeaseGrantRequest, kv.LeaseResponse),
    "revoke": ("etcdserverpb.Lease/LeaseRevoke", kv.LeaseRequest, kv.HeaderResponse),
    "time_to_live": ("etcdserverpb.Lease/LeaseTimeToLive", kv.LeaseTimeToLiveRequest, kv.LeaseTimeToLiveResponse),
    "leases": ("etcdserverpb.Lease/LeaseLeases", kv.EmptyRequest, kv.LeaseLeasesResponse),
    "status": ("etcdserverpb.Maintenance/Status", kv.EmptyRequest, services.StatusResponse),
    "alarm": ("etcdserverpb.Maintenance/Alarm", services.AlarmRequest, services.AlarmResponse),
    "move_leader": ("etcdserverpb.Maintenance/MoveLeader", services.MoveLeaderRequest, kv.HeaderResponse),
    "members": ("etcdserverpb.Cluster/MemberList", services.MemberListRequest, services.MemberListResponse),
    "add_member": ("etcdserverpb.Cluster/MemberAdd", services.MemberAddRequest, services.MemberAddResponse),
    "promote": ("etcdserverpb.Cluster/MemberPromote", services.MemberRequest, services.MemberListResponse),
    "remove": ("etcdserverpb.Cluster/MemberRemove", services.MemberRequest, services.MemberListResponse),
    "add_user": ("etcdserverpb.Auth/UserAdd", services.AuthUserAddRequest, kv.HeaderResponse),
    "hash": ("etcdserverpb.Maintenance/HashKV", services.HashKVRequest, services.HashKVResponse),
    "authenticate": ("etcdserverpb.Auth/Authenticate", services.AuthenticateRequest, services.AuthenticateResponse),
    "lock": ("v3lockpb.Lock/Lock", services.LockRequest, services.LockResponse),
    "unlock": ("v3lockpb.Lock/Unlock", services.UnlockRequest, kv.HeaderResponse),
    "campaign": ("v3electionpb.Election/Campaign", services.CampaignRequest, services.CampaignResponse),
    "proclaim": ("v3electionpb.Election/Proclaim", services.ProclaimRequest, kv.HeaderResponse),
    "resign": ("v3electionpb.Election/Resign", services.ResignRequest, kv.HeaderResponse),
    "leader": ("v3electionpb.Election/Leader", services.LeaderRequest, services.LeaderResponse),
}


def prefix(key):
    return {"key": key, "range_end": key[:-1] + bytes([key[-1] + 1])}


class Client:
    """Has a function for each of METHODS, which takes the fields of its request."""

    def __init__(self, port, metadata=(), seconds=60):
        options = [("grpc.enable_http_proxy", 0), ("grpc.max_receive_message_length", -1),
                   ("grpc.use_local_subchannel_pool", 1), ("grpc.initial_reconnect_backoff_ms", 100),
                   ("grpc.max_reconnect_backoff_ms", 200)]
        self.channel = grpc.insecure_channel(f"127.0.0.1:{port}", options)
        self.metadata, self.seconds = tuple(metadata), seconds
        self.stubs = {name: self.channel.unary_unary(f"/{path}", request.SerializeToString, response.FromString)
                      for name, (path, request, response) in METHODS.items()}

    def __getattr__(self, name):
        return lambda **fields: self.stubs[name](METHODS[name][1](**fields), self.seconds, self.metadata)

    def begin(self, method, **fields):
        """Returns a future."""
        return self.stubs[method].future(METHODS[method][1](**fields), self.seconds, self.metadata)

    def as_user(self, name, password):
        self.metadata = (("token", self.authenticate(name=name, password=password).token),)
        return self

    def revision(self):
        return self.range(key=b"\0").header.revision

    def everything(self):
        return list(self.range(**ALL).kvs)

    def fill(self, count, value, first=0, name=b"key/"):
        per_txn = max(1, min(128, 1_000_000 // (len(value) + 100)))
        for start in range(first, first + count, per_txn):
            numbers = range(start, min(start + per_txn, first + count))
            self.txn(success=[{"request_put": {"key": b"%b%08d" % (name, n), "value": value}} for n in numbers])

    def watch(self):
        return Stream(self, "etcdserverpb.Watch/Watch", kv.WatchRequest, kv.WatchResponse)

    def keep_alive(self):
        return Stream(self, "etcdserverpb.Lease/LeaseKeepAlive", kv.LeaseRequest, kv.LeaseResponse)


class Stream:
    def __init__(self, client, path, request, response):
        self.request, self.requests = request, queue.SimpleQueue()
        stub = client.channel.stream_stream(f"/{path}", request.SerializeToString, response.FromString)
        self.call = stub(iter(self.requests.get, None), client.seconds, client.metadata)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.call.cancel()
        self.requests.put(None)

    def send(self, **fields):
        self.requests.put(self.request(**fields))

    def next(self):
        return next(self.call)

    def create(self, **fields):
        self.send(create_request=fields)
        return self.next()

    def events_through(self, revision):
        events = []
        while not events or events[-1].kv.mod_revision < revision:
            response = self.next()
            assert not response.canceled, response
            events += response.events
        return events


def refusal(function, **fields):
    """Returns the code and the text with which a call fails."""
    try:
        response = function(**fields)
    except grpc.RpcError as error:
        return error.code().value[0], error.details().removeprefix("etcdserver: ")
    raise AssertionError(f"the call succeeds: {response}")


def etcdctl(ports, *arguments, ok=True, scheme="http", **options):
    """Returns the output; with ok=False the command must fail, and its error is returned."""
    urls = ",".join(f"{scheme}://127.0.0.1:{port}" for port in ([ports] if isinstance(ports, int) else ports))
    done = subprocess.run(["etcdctl", f"--endpoints={urls}", "--command-timeout=30s", "--dial-timeout=10s",
                           *map(str, arguments)], capture_output=True, text=True, timeout=60,
                          env={"PATH": os.environ["PATH"]}, **options)
    assert (done.returncode == 0) == ok, (arguments, done.stdout, done.stderr)
    return done.stdout if ok else done.stderr


def door_flags(port):
    return ["--listen-etcd", f"127.0.0.1:{port}"]


class EtcdCluster(Cluster):
    """Each node has the port `etcd`."""

    def __init__(self, size=3, engine="memory", flags=()):
        super().__init__(size, engine, flags)
        for node in self.nodes:
            (node.etcd,) = free_ports(1)
            node.extra = door_flags(node.etcd)

    def wait_ready(self, seconds=20):
        super().wait_ready(seconds)
        for node in self.running():
            wait_for("the store", lambda n=node: http("GET", n.etcd, "/health?serializable=true")[0] == 200, seconds)

    def join(self, name, role=None, flags=()):
        (port,) = free_ports(1)
        node = super().join(name, role, [*flags, *door_flags(port)])
        node.etcd = port
        return node

    def client(self, node=None, **options):
        return Client((node or self.running()[0]).etcd, **options)

    def ports(self):
        return [node.etcd for node in self.running()]

    def store_leader(self):
        def find():
            leader = self.client().status().leader
            return next((node for node in self.running() if node.status()["node_id"] == leader), None)
        return wait_for("a leader of the store", find)

    def shard_of(self, keyspace):
        shards = json.loads(http("GET", self.running()[0].http, "/cluster")[1])["shards"]
        return next(shard for shard in shards if shard["keyspace"] == keyspace)

    def move_store(self, keyspace="etcd:default"):
        """To the other one of two groups."""
        shard = self.shard_of(keyspace)
        self.ctl("shard", "move", str(shard["id"]), str(3 - shard["group"]), "--wait", seconds=200)
