"""The broker and the database of the Compose stack, in the major versions of their images, and two servers of S3."""
import base64
import hashlib
import json
import os
import pathlib
import subprocess

import pymysql

from cluster import free_ports, wait_for
from compose import Broker
from conda_forge import install
from services import RabbitMq, Service, listens


class RabbitMq4(RabbitMq):
    """`settings`: more lines of rabbitmq.conf."""

    def __init__(self, settings=""):
        self.prefix = install("rabbitmq-server", "4")
        self.PROGRAMS = self.prefix / "lib/rabbitmq/sbin"
        super().__init__()
        with open(self.dir / "rabbitmq.conf", "a") as file:
            file.write("distribution.listener.interface = 127.0.0.1\n" + settings)

    def environment(self):
        return {**super().environment(), "PATH": f"{self.prefix}/bin:{os.environ['PATH']}"}  # with its own Erlang


class ComposeRabbitMq4(Broker, RabbitMq4):
    pass


class MySql8(Service):
    """Has a database and a user who may change it. The user root has no password."""

    def __init__(self, port=None, database="archive", user="flux", password="secret"):
        self.program = install("mysql-server", "8") / "bin/mysqld"
        super().__init__()
        self.port, self.database, self.user = port or free_ports(1)[0], database, user
        (self.dir / "password").write_text(password)
        (self.dir / "init.sql").write_text(f"CREATE DATABASE {database};\n"
                                           f"CREATE USER '{user}'@'%' IDENTIFIED BY '{password}';\n"
                                           f"GRANT ALL ON {database}.* TO '{user}'@'%';\n")
        subprocess.run([*self.command(), "--initialize-insecure", f"--init-file={self.dir}/init.sql"], check=True,
                       capture_output=True, timeout=180)

    @classmethod
    def of_container(cls, container):
        """Returns the server that MySQL's image creates from its environment."""
        password = pathlib.Path(container.environment["MYSQL_PASSWORD_FILE"]).read_text().strip()
        return cls(container.port(3306), container.environment["MYSQL_DATABASE"], container.environment["MYSQL_USER"],
                   password)

    def command(self):
        own = ["--user=root"] if os.geteuid() == 0 else []
        return [self.program, "--no-defaults", f"--datadir={self.dir}/data", f"--socket={self.dir}/socket",
                f"--port={self.port}", "--bind-address=127.0.0.1", "--mysqlx=OFF", *own]

    def wait_ready(self):
        wait_for("mysqld", lambda: listens(self.port) and (self.dir / "socket").exists(), 60)

    def address(self, parameters="", host="127.0.0.1"):
        return f"mysql://{self.user}@{host}:{self.port}/{self.database}?password-file={self.dir}/password{parameters}"

    def run(self, statement):
        """Returns the rows."""
        with pymysql.connect(unix_socket=str(self.dir / "socket"), user="root", database=self.database,
                             autocommit=True) as connection:
            with connection.cursor() as cursor:
                cursor.execute(statement)
                return cursor.fetchall()


class S3Server(Service):
    """A server of S3 with the empty bucket `backups`. The file `credentials` has the keys of its root user. It also
    takes BUCKET.localhost as the host."""

    KEY, SECRET, BUCKET = "fluxkv-test", "not/a+secret", "backups"

    def __init__(self):
        super().__init__()
        (self.port,) = free_ports(1)
        self.endpoint = f"http://127.0.0.1:{self.port}"
        self.credentials = self.dir / "credentials"
        self.credentials.write_text(
            f"[default]\naws_access_key_id = {self.KEY}\naws_secret_access_key = {self.SECRET}\n")

    def wait_ready(self):
        # 409: the bucket has survived a restart.
        self.wait_started(type(self).__name__, lambda: self.ask("PUT", "")[0] in (200, 409))

    def repository(self, path="repo", bucket=BUCKET):
        return f"s3://{bucket}/{path}?endpoint={self.endpoint}&credentials-file={self.credentials}"

    def ask(self, method, key, body=b"", bucket=BUCKET, headers=()):
        """Sends a signed request for a key of a bucket. Returns the status, 0 without an answer, and the body."""
        headers = [f"x-amz-content-sha256: {hashlib.sha256(body).hexdigest()}", *headers]
        if body:
            headers.append(f"Content-MD5: {base64.b64encode(hashlib.md5(body).digest()).decode()}")
        done = subprocess.run(
            ["curl", "--silent", "--noproxy", "*", "--request", method, "--write-out", "%{http_code}",
             "--aws-sigv4", "aws:amz:us-east-1:s3", "--user", f"{self.KEY}:{self.SECRET}",
             *(word for header in headers for word in ("--header", header)),
             *(["--data-binary", "@-"] if body else []), f"{self.endpoint}/{bucket}/{key}"],
            input=body, capture_output=True, timeout=60)
        return int(done.stdout[-3:]), done.stdout[:-3]


class MinIo(S3Server):
    """`settings`: more variables of its environment."""

    def __init__(self, **settings):
        self.program, self.settings = install("minio-server", "2025") / "bin/minio", settings
        super().__init__()

    def command(self):
        return [self.program, "server", "--quiet", f"--address=127.0.0.1:{self.port}", self.dir / "data"]

    def environment(self):
        return {"HOME": str(self.dir), "PATH": os.environ["PATH"], "MINIO_ROOT_USER": self.KEY,
                "MINIO_ROOT_PASSWORD": self.SECRET, "MINIO_UPDATE": "off", "MINIO_BROWSER": "off",
                "MINIO_DOMAIN": "localhost", **self.settings}


class SeaweedFs(S3Server):
    def __init__(self):
        self.program = install("seaweedfs", "4") / "bin/weed"
        super().__init__()
        keys = [{"accessKey": self.KEY, "secretKey": self.SECRET}]
        (self.dir / "s3.json").write_text(
            json.dumps({"identities": [{"name": "root", "credentials": keys, "actions": ["Admin", "Read", "Write"]}]}))
        names = ("master.port", "master.port.grpc", "volume.port", "volume.port.grpc", "filer.port", "filer.port.grpc",
                 "s3.port.grpc")
        self.ports = {"s3.port": self.port, "s3.port.iceberg": 0, **dict(zip(names, free_ports(len(names))))}

    def command(self):
        return [self.program, "server", f"-dir={self.dir}", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.peers=none",
                "-master.telemetry=false", "-master.volumeSizeLimitMB=16", "-volume.max=100", "-s3",
                f"-s3.config={self.dir}/s3.json", "-s3.domainName=localhost", f"-s3.localSocket={self.dir}/s3.sock",
                f"-filer.localSocket={self.dir}/filer.sock", *(f"-{name}={port}" for name, port in self.ports.items())]

    def environment(self):
        return {"HOME": str(self.dir), "PATH": os.environ["PATH"]}
