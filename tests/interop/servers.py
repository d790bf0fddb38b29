"""The broker and the database of the Compose stack, in the major versions of their images."""
import os
import pathlib
import subprocess

import pymysql

from cluster import wait_for
from compose import Broker
from conda_forge import install
from services import Service, listens


class RabbitMq4(Broker):
    def __init__(self, container):
        self.prefix = install("rabbitmq-server", "4")
        self.PROGRAMS = self.prefix / "lib/rabbitmq/sbin"
        super().__init__(container)

    def environment(self):
        return {**super().environment(), "PATH": f"{self.prefix}/bin:{os.environ['PATH']}"}  # with its own Erlang


class MySql8(Service):
    """Has the database and the user that MySQL's image creates from its environment. The user root has no password."""

    def __init__(self, container):
        self.program = install("mysql-server", "8") / "bin/mysqld"
        super().__init__()
        self.port = container.port(3306)
        database, user = container.environment["MYSQL_DATABASE"], container.environment["MYSQL_USER"]
        password = pathlib.Path(container.environment["MYSQL_PASSWORD_FILE"]).read_text().strip()
        (self.dir / "init.sql").write_text(f"CREATE DATABASE {database};\n"
                                           f"CREATE USER '{user}'@'%' IDENTIFIED BY '{password}';\n"
                                           f"GRANT ALL ON {database}.* TO '{user}'@'%';\n")
        subprocess.run([*self.command(), "--initialize-insecure", f"--init-file={self.dir}/init.sql"], check=True,
                       capture_output=True, timeout=180)

    def command(self):
        own = ["--user=root"] if os.geteuid() == 0 else []
        return [self.program, "--no-defaults", f"--datadir={self.dir}/data", f"--socket={self.dir}/socket",
                f"--port={self.port}", "--bind-address=127.0.0.1", "--mysqlx=OFF", *own]

    def wait_ready(self):
        wait_for("mysqld", lambda: listens(self.port), 60)

    def run(self, statement):
        """Returns the rows."""
        with pymysql.connect(unix_socket=str(self.dir / "socket"), user="root", autocommit=True) as connection:
            with connection.cursor() as cursor:
                cursor.execute(statement)
                return cursor.fetchall()
