"""A Kubernetes control plane on loopback. It validates objects and creates pods, but no machine runs them."""
import contextlib
import json
import re
import secrets
import ssl
import subprocess
import urllib.request

from cluster import free_ports, wait_for
from conda_forge import install
from services import Etcd, Service


def program(name):
    return install("kubernetes-server", "1.34") / "bin" / name


class ApiServer(Service):
    def __init__(self, *storage):
        """`storage`: the flags that name its etcd."""
        self.program = program("kube-apiserver")
        super().__init__()
        self.storage = storage
        (self.port,) = free_ports(1)
        self.url = f"https://127.0.0.1:{self.port}"
        self.token = secrets.token_hex(16)
        self.key, self.certificate, self.kubeconfig = self.dir / "key", self.dir / "certificate", self.dir / "config"
        subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=test", "-addext",
                        "subjectAltName=IP:127.0.0.1", "-keyout", self.key, "-out", self.certificate],
                       check=True, capture_output=True, timeout=60)
        (self.dir / "tokens").write_text(f"{self.token},admin,admin,system:masters\n")
        self.kubeconfig.write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test",
                          "cluster": {"server": self.url, "certificate-authority": str(self.certificate)}}],
            "users": [{"name": "admin", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "admin"}}]}))
        tls = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=self.certificate))
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), tls)

    def command(self):
        return [self.program, *self.storage, f"--secure-port={self.port}",
                "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none",
                f"--tls-cert-file={self.certificate}", f"--tls-private-key-file={self.key}",
                f"--token-auth-file={self.dir}/tokens", "--authorization-mode=RBAC",
                f"--service-account-issuer={self.url}", f"--service-account-key-file={self.key}",
                f"--service-account-signing-key-file={self.key}", "--service-cluster-ip-range=10.96.0.0/24"]

    def environment(self):
        return {}

    def __exit__(self, *failure):
        if self.process and self.process.poll() is not None:
            print(f"kube-apiserver has ended with {self.process.returncode}")
            print(re.sub(r"(?s)(\ngoroutine .{2000}).*", r"\1", (self.dir / "log").read_text())[-6000:])
        super().__exit__(*failure)

    def ask(self, path, body=None, method=None):
        """Returns the text of the answer to a GET, or to a POST of `body`."""
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
        request = urllib.request.Request(self.url + path, json.dumps(body).encode() if body else None, headers,
                                         method=method)
        with self.opener.open(request, timeout=30) as answer:
            return answer.read().decode()

    def get(self, path):
        return json.loads(self.ask(path))

    def wait_ready(self):
        def is_ready():
            assert self.process.poll() is None, "kube-apiserver has ended"
            with contextlib.suppress(OSError):
                return self.ask("/readyz") == "ok"
        wait_for("kube-apiserver", is_ready, 120)


class Controllers(Service):
    def __init__(self, api, *flags):
        super().__init__()
        self.api = api
        self.flags = flags or ["--controllers=statefulset,serviceaccount,disruption"]

    def command(self):
        return [program("kube-controller-manager"), f"--kubeconfig={self.api.kubeconfig}", "--secure-port=0",
                "--leader-elect=false", *self.flags]

    def environment(self):
        return {}

    def wait_ready(self):
        wait_for("kube-controller-manager", lambda: self.api.get("/api/v1/serviceaccounts")["items"], 60)


@contextlib.contextmanager
def control_plane():
    """Yields the ApiServer."""
    with Etcd() as etcd, ApiServer(f"--etcd-servers={etcd.url}") as api, Controllers(api):
        yield api
