"""kubeadm grows a stacked etcd from one member to three, and replaces one. Its manifests and certificates stay,
but run `fluxkv etcd`. Each host is a network namespace with a folder as its root, and the test plays its kubelet.

It needs the rights of root.
"""
import contextlib
import ctypes
import json
import shutil
import subprocess
import urllib.error

import yaml

from cluster import BIN, wait_for
from control_plane import ApiServer, program
from services import Service

CLONE_NEWNET = 0x4000_0000
PKI = "etc/kubernetes/pki"
SYSTEM = "/api/v1/namespaces/kube-system"
CLUSTER = {"apiVersion": "kubeadm.k8s.io/v1beta4", "kind": "ClusterConfiguration", "kubernetesVersion": "v1.34.0",
           "controlPlaneEndpoint": "10.99.0.254:6443"}


def ip(*commands, inside=()):
    for command in commands:
        subprocess.run([*inside, "ip", *command.split()], check=True)


@contextlib.contextmanager
def private_network():
    """Meanwhile this thread and its children have only loopback and a bridge."""
    libc = ctypes.CDLL(None)
    with open("/proc/thread-self/ns/net") as outer:
        assert libc.unshare(CLONE_NEWNET) == 0, "this test needs the rights of root"
        try:
            ip("link set lo up", "link add hosts type bridge", "address add 10.99.0.254/24 dev hosts",
               "link set hosts up", "route add default dev hosts")
            yield
        finally:
            libc.setns(outer.fileno(), CLONE_NEWNET)


class Host(Service):
    def __init__(self, number):
        super().__init__()
        self.name, self.address = f"cp{number}", f"10.99.0.{number}"
        self.manifest = self.dir / "etc/kubernetes/manifests/etcd.yaml"
        for folder in (f"{PKI}/etcd", "var/lib", "tmp"):
            (self.dir / folder).mkdir(parents=True)
        self.holder = subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; exec sleep 3600"],
                                       stdout=subprocess.PIPE)
        self.holder.stdout.readline()
        self.inside = ["nsenter", f"--net=/proc/{self.holder.pid}/ns/net"]
        ip(f"link add {self.name} type veth peer name eth0 netns {self.holder.pid}",
           f"link set {self.name} master hosts up")
        ip("link set lo up", f"address add {self.address}/24 dev eth0", "link set eth0 up", inside=self.inside)
        self.registration = {"name": self.name, "criSocket": "unix:///none"}
        self.configure("init", CLUSTER, self.document("InitConfiguration", nodeRegistration=self.registration,
                                                      localAPIEndpoint={"advertiseAddress": self.address}))

    def __enter__(self):
        return self

    def __exit__(self, failure, *_):
        if failure and (self.dir / "log").exists():
            print(self.name, (self.dir / "log").read_text()[-3000:])
        self.holder.kill()
        self.holder.wait()
        super().__exit__()

    @staticmethod
    def document(kind, **fields):
        return {"apiVersion": CLUSTER["apiVersion"], "kind": kind, **fields}

    def configure(self, name, *documents):
        (self.dir / name).write_text(yaml.dump_all(documents))

    def kubeadm(self, *words):
        return subprocess.Popen([program("kubeadm"), f"--rootfs={self.dir}", *words], stdout=subprocess.PIPE,
                                stderr=subprocess.STDOUT, text=True, env={})

    def make_certificates(self, founder):
        for end in ("crt", "key") if founder is not self else ():
            shutil.copy(founder.dir / PKI / f"etcd/ca.{end}", self.dir / PKI / "etcd")
        for name in ("etcd-ca", "etcd-server", "etcd-peer", "etcd-healthcheck-client", "apiserver-etcd-client"):
            succeed(self.kubeadm("init", "phase", "certs", name, "--config=/init"))

    def pod(self):
        return yaml.safe_load(self.manifest.read_text())

    def command(self):
        mounts = f'mount --bind {self.dir}/etc /etc && mount --bind {self.dir}/var/lib /var/lib && exec "$@"'
        return [*self.inside, "unshare", "--mount", "sh", "-c", mounts, "sh", BIN / "fluxkv",
                *self.pod()["spec"]["containers"][0]["command"]]

    def run_manifest(self):
        self.start()
        container = self.pod()["spec"]["containers"][0]
        ports = {each["name"]: each["containerPort"] for each in container.get("ports", [])}
        for probe in ("startupProbe", "livenessProbe", "readinessProbe"):
            get = container[probe]["httpGet"]
            url = f"http://{get['host']}:{ports.get(get['port'], get['port'])}{get['path']}"
            self.wait_started(probe, lambda: subprocess.run(
                [*self.inside, "curl", "-sf", "--noproxy", "*", url], capture_output=True).returncode == 0)

    def publish(self, api):
        """kubeadm finds the members by their mirror pods."""
        pod = self.pod()
        with contextlib.suppress(urllib.error.HTTPError):  # it exists
            api.ask(f"{SYSTEM}/serviceaccounts", {"metadata": {"name": "default"}})
        api.ask(f"{SYSTEM}/pods", {"metadata": {**pod["metadata"], "name": f"etcd-{self.name}"},
                                   "spec": {"containers": [{"name": "etcd", "image": "etcd"}]}})

    def join(self, api, founder):
        self.make_certificates(founder)
        config = json.loads(api.kubeconfig.read_text())
        config["clusters"][0]["cluster"]["certificate-authority"] = "/api.crt"
        shutil.copy(api.certificate, self.dir / "api.crt")
        for name in ("admin.conf", "kubelet.conf"):
            (self.dir / "etc/kubernetes" / name).write_text(json.dumps(config))
        self.configure("join", self.document(
            "JoinConfiguration", nodeRegistration=self.registration,
            controlPlane={"localAPIEndpoint": {"advertiseAddress": self.address}},
            timeouts={"discovery": "30s", "kubernetesAPICall": "30s", "etcdAPICall": "60s"},
            discovery={"file": {"kubeConfigPath": "/etc/kubernetes/admin.conf"}}))
        joining = self.kubeadm("join", "phase", "etcd-join", "--config=/join")
        wait_for("the manifest", lambda: joining.poll() is not None or self.manifest.exists(), 120)
        if joining.poll() is None:
            self.run_manifest()
        succeed(joining)
        self.publish(api)

    def etcdctl(self, *words):
        return subprocess.check_output(
            ["etcdctl", f"--endpoints=https://{self.address}:2379", f"--cacert={self.dir}/{PKI}/etcd/ca.crt",
             f"--cert={self.dir}/{PKI}/apiserver-etcd-client.crt", f"--key={self.dir}/{PKI}/apiserver-etcd-client.key",
             "--command-timeout=60s", *words], text=True, env={"PATH": "/usr/bin"})

    def members(self):
        return {each["name"]: each for each in json.loads(self.etcdctl("member", "list", "-wjson"))["members"]}


def succeed(process):
    output = process.communicate(timeout=300)[0]
    assert process.returncode == 0, output


def store_map(api, name):
    def attempt():
        with contextlib.suppress(OSError):
            return api.ask("/api/v1/namespaces/default/configmaps", {"metadata": {"generateName": name}})
    wait_for(f"the map {name}", attempt, 120)


def test_kubeadm_grows_a_control_plane_and_replaces_a_member():
    with private_network(), Host(1) as first, Host(2) as second, Host(3) as third, Host(4) as fourth:
        first.make_certificates(first)
        succeed(first.kubeadm("init", "phase", "etcd", "local", "--config=/init"))
        first.run_manifest()
        servers = ",".join(f"https://10.99.0.{number}:2379" for number in range(1, 5))
        with ApiServer(f"--etcd-servers={servers}", f"--etcd-cafile={first.dir}/{PKI}/etcd/ca.crt",
                       f"--etcd-certfile={first.dir}/{PKI}/apiserver-etcd-client.crt",
                       f"--etcd-keyfile={first.dir}/{PKI}/apiserver-etcd-client.key") as api:
            kubelet = {"apiVersion": "kubelet.config.k8s.io/v1beta1", "kind": "KubeletConfiguration"}
            for name, key, value in (("kubeadm-config", "ClusterConfiguration", CLUSTER),
                                     ("kubelet-config", "kubelet", kubelet)):
                api.ask(f"{SYSTEM}/configmaps", {"metadata": {"name": name}, "data": {key: yaml.dump(value)}})
            api.ask("/api/v1/namespaces/kube-public/configmaps", {"metadata": {"name": "cluster-info"}})
            first.publish(api)
            for host in (second, third):
                host.join(api, first)
                store_map(api, host.name)
            assert sorted(first.members()) == ["cp1", "cp2", "cp3"] and "isLearner" not in str(first.members())

            first.end()
            store_map(api, "without-the-founder")
            second.etcdctl("member", "remove", f"{second.members()['cp1']['ID']:x}")
            api.ask(f"{SYSTEM}/pods/etcd-cp1", method="DELETE")
            fourth.join(api, first)
            second.end()
            store_map(api, "with-the-new-member")
            second.run_manifest()
            assert sorted(second.members()) == ["cp2", "cp3", "cp4"]
            names = [each["metadata"]["name"] for each in api.get("/api/v1/namespaces/default/configmaps")["items"]]
            assert {name[:-5] for name in names} == {"cp2", "cp3", "without-the-founder", "with-the-new-member"}
