"""The Debian packages and the tarball: their files, and the services as their units start them."""
import atexit
import collections
import contextlib
import functools
import os
import pathlib
import re
import shutil
import signal
import socket
import sqlite3
import subprocess
import tempfile

import redis

from cluster import BIN, ROOT, Cluster, free_ports, http, wait_for
from commands import run


@functools.cache
def packages():
    folder = pathlib.Path(tempfile.mkdtemp(prefix="fluxkv-packages-"))
    atexit.register(shutil.rmtree, folder)
    run(ROOT / "scripts/package", BIN.parent, folder)
    return folder


@functools.cache
def unpacked():
    """Returns the root of the files of the package fluxkv, with its scripts in DEBIAN."""
    (package,) = packages().glob("fluxkv_*.deb")
    run("dpkg-deb", "--raw-extract", package, packages() / "root")
    return packages() / "root"


def test_lintian_finds_no_error():
    checked = [*packages().glob("fluxkv_*.deb"), *packages().glob("libfluxkv-client-dev_*.deb")]
    assert len(checked) == 2
    run("lintian", "--no-cfg", "--allow-root", "--fail-on=error", *checked)


def test_no_file_is_in_two_packages():
    lines = [line for package in packages().glob("*.deb") for line in run("dpkg-deb", "-c", package).splitlines()]
    files = collections.Counter(line.split()[5] for line in lines if not line.startswith("d"))
    assert files and max(files.values()) == 1, files.most_common(5)


def test_the_programs_use_the_runtime_of_their_package():
    for program in ("fluxkv", "fluxctl"):
        libraries = run("ldd", unpacked() / "usr/bin" / program)
        assert f"libstdc++.so.6 => {unpacked()}/" in libraries and f"libgcc_s.so.1 => {unpacked()}/" in libraries


def test_the_package_has_what_an_operator_needs():
    root = unpacked()
    assert (root / "DEBIAN/conffiles").read_text().split() == [
        "/etc/fluxkv/backup.yaml", "/etc/fluxkv/cdc.env", "/etc/fluxkv/gateway.yaml", "/etc/fluxkv/node.yaml",
        "/etc/fluxkv/stop.env"]
    for program in ("fluxkv", "fluxctl"):
        assert run(root / "usr/bin" / program, "--version") == run(BIN / program, "--version")
        for path in (f"man/man1/{program}.1.gz", f"bash-completion/completions/{program}",
                     f"zsh/vendor-completions/_{program}"):
            assert (root / "usr/share" / path).stat().st_size > 0
    for script in ("prerm", "postrm"):
        assert not re.search(r"/var/lib/fluxkv|deluser|userdel", (root / "DEBIAN" / script).read_text())


def test_installing_starts_no_service():
    """A first start would create a cluster of one node, before the operator has named the others."""
    assert set(re.findall(r"deb-systemd-invoke (\S+)", (unpacked() / "DEBIAN/postinst").read_text())) == {"try-restart"}


def test_each_setting_in_the_configuration_exists():
    for name, command in (("node.yaml", "server"), ("gateway.yaml", "gateway"), ("cdc.env", "cdc"),
                          ("backup.yaml", "backup run")):
        text = (unpacked() / "etc/fluxkv" / name).read_text()
        named = set(re.findall(r"^#?([a-z-]+): ", text, re.M) + re.findall(r'[ "]--([a-z-]+)', text))
        known = re.findall(r"(?:--|^  (?=repository))([a-z-]+)", run(BIN / "fluxkv", *command.split(), "--help"), re.M)
        assert len(named) > 3 and named <= set(known)


class Service:
    """Runs a unit as systemd would, but without its sandbox, and with paths and ports replaced."""

    def __init__(self, name, localize, notify_address):
        self.notices = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self.notices.bind(re.sub("^@", "\0", notify_address))
        self.notices.settimeout(60)
        self.unit = dict(re.findall(r"^(\w+)=(.*)$", (unpacked() / f"lib/systemd/system/{name}.service").read_text(),
                                    re.M))
        assert self.unit["Type"] == "notify" and self.unit["User"] == "fluxkv"
        assert self.unit["ProtectSystem"] == "strict" and "PrivateTmp" not in self.unit
        assert self.unit["ExecStart"].startswith("/usr/bin/fluxkv ")
        script = f"exec {unpacked()}{self.unit['ExecStart']}"
        if "EnvironmentFile" in self.unit:
            script = f". {self.unit['EnvironmentFile'].lstrip('-')}; {script}"
        if "ExecStartPre" in self.unit:
            script = f"{self.unit['ExecStartPre'].lstrip('-')}; {script}"
        for setting, parent in (("StateDirectory", "/var/lib/"), ("RuntimeDirectory", "/run/")):
            if setting in self.unit:
                os.makedirs(localize(parent + self.unit[setting]))
        self.process = subprocess.Popen(["/bin/sh", "-c", localize(script)],
                                        cwd=localize(self.unit.get("WorkingDirectory", "/")),
                                        env={"NOTIFY_SOCKET": notify_address})

    def expect(self, notice):
        assert self.notices.recv(100) == notice

    def reload(self):
        run("/bin/sh", "-c", self.unit["ExecReload"], env={"MAINPID": str(self.process.pid)})

    def close(self):
        self.process.kill()
        self.process.wait()
        self.notices.close()


def archived(path, key):
    with contextlib.suppress(sqlite3.OperationalError), contextlib.closing(sqlite3.connect(path)) as database:
        return database.execute("SELECT kv_value FROM kv_current WHERE kv_key = ?", (key,)).fetchone()


def test_the_services_work_together_as_they_are_configured():
    ports = collections.defaultdict(lambda: free_ports(1)[0])
    with contextlib.ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory())

        def localize(text):
            text = re.sub(r"(?<=127\.0\.0\.1:)\d+", lambda port: str(ports[port[0]]), text)
            return re.sub(r"/(etc|run|var/lib)/fluxkv", lambda path: folder + path[0], text)

        os.makedirs(localize("/etc/fluxkv"))
        for path in (unpacked() / "etc/fluxkv").iterdir():
            pathlib.Path(localize("/etc/fluxkv"), path.name).write_text(localize(path.read_text()))
        services = []
        # systemd names a path, or a socket in the abstract namespace.
        for name, address in (("fluxkv", f"{folder}/node"), ("fluxkv-gateway", f"@{folder}/gateway"),
                              ("fluxkv-cdc", f"{folder}/cdc"), ("fluxkv-backup", f"{folder}/backup")):
            services.append(stack.enter_context(contextlib.closing(Service(name, localize, address))))
            services[-1].expect(b"READY=1")
            if name == "fluxkv":
                assert redis.Redis(port=ports["6379"]).set("at-once", "1")
        pathlib.Path(localize("/etc/fluxkv/node.yaml")).write_text("a change for the next start")
        question = services[0].unit["ExecStop"].lstrip("-").replace("/usr/bin", f"{unpacked()}/usr/bin")
        assert "n1 can stop" in run("/bin/sh", "-c", f"{services[0].unit['Environment']} {localize(question)}", env={})
        assert set(os.listdir(unpacked() / "usr/share/fluxkv/monitoring")) == {"alerts.yml", "fluxkv.json"}
        assert (unpacked() / "usr/share/fluxkv/proto/etcd/etcd.proto").exists()
        for service in services[:2]:
            service.reload()
        wait_for("readiness of the gateway", lambda: http("GET", ports["8080"], "/readyz")[0] == 200)
        assert http("PUT", ports["8080"], "/kv/answer", 42)[0] in (200, 201, 204)
        assert wait_for("key in the archive", lambda: archived(localize("/var/lib/fluxkv-cdc/archive.db"), "answer"),
                        60) == ("42",)
        # The agent is ready before it has copied anything, and does not finish its first backup after SIGTERM.
        verify = [BIN / "fluxkv", "backup", "verify", "--config", localize("/etc/fluxkv/backup.yaml")]
        wait_for("first backup", lambda: subprocess.run(verify, capture_output=True).returncode == 0, 60)
        for service in reversed(services):
            service.process.send_signal(signal.SIGTERM)
            service.expect(b"STOPPING=1")
            assert service.process.wait(60) == 0
        assert "All is well" in run(*verify)


def test_the_tarball_runs_where_it_is_unpacked():
    (tarball,) = packages().glob("*.tar.gz")
    with tempfile.TemporaryDirectory(prefix="with space ") as folder:
        run("tar", "-xf", tarball, "-C", folder)
        (tree,) = pathlib.Path(folder).iterdir()
        assert "\nExecStart=/usr/local/bin/fluxkv " in (tree / "lib/systemd/system/fluxkv.service").read_text()
        cluster = Cluster(3, "rocksdb")
        for each in (cluster, *cluster.nodes):
            each.bin = tree / "bin"
        with cluster:
            assert redis.Redis(port=cluster.nodes[0].resp).set("k", "v")
            assert cluster.ctl("get", "k").strip() == "v"
            c_library = {pathlib.Path(path).name for path in run("dpkg-query", "--listfiles", "libc6").split()}
            mapped = re.findall(r" (/.*\.so[.\d]*)$", pathlib.Path(f"/proc/{cluster.nodes[0].process.pid}/maps")
                                .read_text(), re.M)
            assert {pathlib.Path(path).name for path in mapped if not path.startswith(str(tree))} <= c_library
