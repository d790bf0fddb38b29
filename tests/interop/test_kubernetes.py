"""An unchanged Kubernetes control plane keeps its state in FluxKV. The test plays the kubelets."""
import concurrent.futures
import contextlib
import os
import re
import time
import urllib.error

from backups import Repository
from cluster import free_ports, wait_for
from control_plane import ApiServer, Controllers, program
from etcd_api import Client, EtcdCluster, prefix
from services import Etcd, Service
from test_etcd_files import restored

PODS = int(os.environ.get("FLUX_PODS", 1000))
NODES = 10
DEPLOYMENTS = "/apis/apps/v1/namespaces/default/deployments"
POD_PATH = "/api/v1/namespaces/default/pods"
RATES = ["--kube-api-qps=500", "--kube-api-burst=500"]
STALE_CACHE = re.compile(r"Too large resource version|PrevKv=nil|Cache consistency check failed")


class Scheduler(Service):
    def __init__(self, api):
        super().__init__()
        self.api = api

    def command(self):
        return [program("kube-scheduler"), f"--kubeconfig={self.api.kubeconfig}", "--secure-port=0",
                "--leader-elect=false", *RATES]

    def environment(self):
        return {}

    def wait_ready(self):
        """The pods show that it works."""


@contextlib.contextmanager
def controllers(api):
    with Controllers(api, "--controllers=deployment,replicaset,serviceaccount", *RATES), Scheduler(api):
        yield


def storage_flags(cluster):
    servers = ",".join(f"http://127.0.0.1:{node.etcd}" for node in cluster.nodes)
    return [f"--etcd-servers={servers}", "--etcd-compaction-interval=20s"]


def ready_condition():
    return [{"type": "Ready", "status": "True", "lastTransitionTime": "2026-01-01T00:00:00Z"}]


def template(image):
    return {"metadata": {"labels": {"app": "web"}},
            "spec": {"containers": [{"name": "web", "image": image}], "terminationGracePeriodSeconds": 0}}


def deploy(api):
    room = {"pods": str(PODS), "cpu": "64", "memory": "256Gi"}
    for number in range(NODES):
        api.ask("/api/v1/nodes", {"metadata": {"name": f"node-{number}"},
                                  "status": {"capacity": room, "allocatable": room, "conditions": ready_condition()}})
        api.ask(f"/api/v1/nodes/node-{number}", {"spec": {"taints": None}}, "PATCH")
    api.ask(DEPLOYMENTS, {"metadata": {"name": "web"},
                          "spec": {"replicas": PODS, "selector": {"matchLabels": {"app": "web"}},
                                   "strategy": {"rollingUpdate": {"maxSurge": "50%"}}, "template": template("web:1")}})


def roll_out(api, image, each_round=lambda: None):
    """Starts the pods that have a node, until all have the image."""
    def start(pod):
        with contextlib.suppress(urllib.error.HTTPError):  # it is gone, or comes again in the next round
            api.ask(f"{POD_PATH}/{pod['metadata']['name']}/status",
                    {"status": {"phase": "Running", "conditions": ready_condition()}}, "PATCH")

    def are_old_pods_gone():
        """A deletion that has lost its leader halfway is left to the kubelet. A controller with an old cache may make
        pods for a ReplicaSet that a restore has taken away, and those are left to the garbage collector."""
        found = pods(api)
        sets = api.get(DEPLOYMENTS.replace("deployments", "replicasets"))["items"]
        owners = {each["metadata"]["uid"] for each in sets}
        for pod in found:
            if "deletionTimestamp" in pod["metadata"] or pod["metadata"]["ownerReferences"][0]["uid"] not in owners:
                print(f"   the test deletes {pod['metadata']['name']}")
                api.ask(f"{POD_PATH}/{pod['metadata']['name']}", method="DELETE")
        return [pod["spec"]["containers"][0]["image"] for pod in found] == [image] * PODS

    def has_ended():
        each_round()
        time.sleep(0.5)
        with contextlib.suppress(urllib.error.HTTPError), concurrent.futures.ThreadPoolExecutor(8) as pool:
            list(pool.map(start, api.get(f"{POD_PATH}?fieldSelector=status.phase=Pending,spec.nodeName!=")["items"]))
            deployment = api.get(f"{DEPLOYMENTS}/web")
            status = deployment["status"]
            return (status.get("observedGeneration") == deployment["metadata"]["generation"] and
                    status.get("updatedReplicas") == status.get("readyReplicas") == status.get("replicas") == PODS)
    began = time.monotonic()
    api.ask(f"{DEPLOYMENTS}/web", {"spec": {"template": template(image)}}, "PATCH")
    wait_for(f"the rollout of {image}", has_ended, 900)
    wait_for("the end of the old pods", are_old_pods_gone)
    print(f"   {PODS} pods of {image} run after {time.monotonic() - began:.0f} s", flush=True)


def pods(api):
    found, token = [], ""
    while token is not None:
        page = api.get(f"{POD_PATH}?limit=300&continue={token}")
        found += page["items"]
        token = page["metadata"].get("continue")
    return found


def cached_pods(api):
    """Empty while the API server fills its cache."""
    try:
        return api.get(f"{POD_PATH}?resourceVersion=0")["items"]
    except urllib.error.HTTPError as error:
        assert error.code == 429
        return []


def check_cache(api, client):
    """The API server's cache has the revisions that the store has."""
    def agrees():
        stored = client.range(**prefix(b"/registry/pods/"), keys_only=True).kvs
        cached = cached_pods(api)
        return [str(pair.mod_revision) for pair in stored] == [pod["metadata"]["resourceVersion"] for pod in cached]
    wait_for("a cache that agrees with the store", agrees)


def test_a_deployment_rolls_out_while_leaders_die():
    cluster = EtcdCluster(flags=["--groups", "2"])
    events = free_ports(3)
    for node, port in zip(cluster.nodes, events):
        node.extra += ["--listen-etcd", f"127.0.0.1:{port}=events"]
    overrides = "--etcd-servers-overrides=/events#" + ";".join(f"http://127.0.0.1:{port}" for port in events)
    kills = [time.monotonic()]

    def kill_leader():
        if time.monotonic() > kills[-1] + 5:
            leader = cluster.store_leader()
            leader.kill()
            leader.start()
            cluster.wait_ready(60)
            kills.append(time.monotonic())
    with cluster:
        Client(events[0]).revision()
        if cluster.shard_of("etcd:events")["group"] == cluster.shard_of("etcd:default")["group"]:
            cluster.move_store("etcd:events")
        with ApiServer(*storage_flags(cluster), overrides) as api, controllers(api):
            deploy(api)
            roll_out(api, "web:1", kill_leader)
            roll_out(api, "web:2", kill_leader)
            print(f"   {len(kills) - 1} leaders have died")
            check_cache(api, cluster.client())
            assert len(kills) > 3 and not STALE_CACHE.findall((api.dir / "log").read_text())
            assert Client(events[0]).range(**prefix(b"/registry/events/"), count_only=True).count >= PODS
            assert cluster.client().range(**prefix(b"/registry/events/")).count == 0


def test_a_deployment_rolls_out_after_an_import_and_after_a_restore():
    with (Etcd() as etcd, EtcdCluster() as cluster, Repository() as repository,
          ApiServer(f"--etcd-servers={etcd.url}") as api):
        with controllers(api):
            deploy(api)
            roll_out(api, "web:1")
        before = pods(api)
        api.end()
        cluster.ctl("import", "--follow", f"etcd://{etcd.address}", "--cut-over", seconds=300)
        etcd.end()
        api.storage = storage_flags(cluster)
        api.start().wait_ready()
        assert pods(api) == before
        with controllers(api):
            # The API server panics if a restore takes this key away.
            wait_for("a compaction", lambda: cluster.client().range(key=b"compact_rev_key").count, 60)
            repository.create(cluster)
            roll_out(api, "web:2")
            # The control plane goes on, with the caches that it has.
            repository.restore(cluster, "-k", "etcd:default", "--existing", "replace", "--yes")
            wait_for("the pods of the backup", lambda: cached_pods(api) == before, 120)
            roll_out(api, "web:3")
            check_cache(api, cluster.client())


def test_a_control_plane_goes_to_fluxkv_and_back_by_files():
    with Etcd() as etcd, EtcdCluster() as cluster, ApiServer(f"--etcd-servers={etcd.url}") as api:
        def move(before, storage):
            api.storage = storage
            api.start().wait_ready()
            assert pods(api) == before

        file = cluster.dir / "snapshot"
        with controllers(api):
            deploy(api)
            roll_out(api, "web:1")
        before = pods(api)
        api.end()
        etcd.control("snapshot", "save", file)
        cluster.ctl("import", "--store", "default", str(file), seconds=300)
        move(before, storage_flags(cluster))
        with controllers(api):
            roll_out(api, "web:2")
        before = pods(api)
        api.end()
        cluster.ctl("export", "--store", "default", "--replace", str(file), seconds=300)
        with restored(file) as back:
            move(before, [f"--etcd-servers={back.url}"])
            with controllers(api):
                roll_out(api, "web:3")
            check_cache(api, Client(back.port))
