"""Goal: the image and compose.yaml work under Docker as docs/operations/containers.md says, and start under Podman."""
import json
import re
import shlex

import images
from cluster import ROOT, wait_for
from compose import OUR_IMAGE, SERVICES, health_check
from manual import Page

PAGE = Page("operations/containers.md")
# Debian has no substitutes for Jaeger and Grafana.
UP = PAGE.command("docker-compose up").replace("--build", "--no-build") + " gateway cdc-consumer backup prometheus"
REDIS = "redis-cli -p 6390"


def machine():
    return images.docker_guest(images.image() / "fluxkv.tar", ROOT / "compose.yaml", ROOT / "deploy")


def allow_more_time(guest):
    """Writes an override file, which changes only times and the use of the processors."""
    services = {name: {"healthcheck": {"interval": "45s", "timeout": "180s", "start_period": "1800s"}}
                for name, service in SERVICES.items() if health_check(service)}
    for node in ("n1", "n2", "n3"):
        services[node]["environment"] = {"FLUXKV_ELECTION_TIMEOUT": "3s", "FLUXKV_HEARTBEAT_INTERVAL": "500ms"}
    # RabbitMQ has by far the longest start, and the idle servers must not take its time.
    services["rabbitmq"] |= {"cpu_shares": 8192, "environment": {"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS": "+S 1"}}
    guest.run(f"echo '{json.dumps({'services': services})}' >compose.override.yaml\n"
              "printf '%s\\n' COMPOSE_PROJECT_NAME=stack COMPOSE_HTTP_TIMEOUT=900 >.env; sync")


def load_the_image(guest):
    guest.run(f"docker load -i fluxkv.tar; docker tag {OUR_IMAGE} fluxkv; sync")


def at_terminal(command):
    return f"script --quiet --flush --return --command {shlex.quote(command)} /run/screen"


def wait_healthy(guest):
    guest.wait("docker ps --format '{{.Names}} {{.Status}}'", lambda output: output.count("(healthy)") == 9, 1800)


def follow_a_write(guest, value, log="docker logs -f"):
    assert json.loads(guest.run(PAGE.command("curl -X POST").replace("world", value))) == {"success": True}
    guest.wait(PAGE.command(log).replace(" -f", ""), lambda output: f'"value":"{value}"' in output)
    screen = guest.run(at_terminal(PAGE.command("cat /passwords").replace("SERVICE", "mysql")))
    password = re.search("[0-9a-f]{32}", screen)[0]
    typing = f"timeout 300 sh -c 'until grep -qs password: /run/screen; do sleep 1; done'; echo {password}"
    guest.wait(f"rm /run/screen; ({typing}) | {at_terminal(PAGE.command('kv_current'))}",
               lambda output: re.search(f"hello.*{value}", output))


def start_the_stack(guest):
    guest.run(UP, 1800)
    wait_healthy(guest)
    assert "127.0.0.1:8080" in guest.run(PAGE.command("docker-compose ps"))
    assert "n3" in guest.run(at_terminal(PAGE.command("exec n1")))
    guest.wait("curl -fsS localhost:9090/api/v1/targets", lambda output: output.count('"health":"up"') == 4)
    assert "--endpoints" not in guest.run("docker logs stack_gateway_1 2>&1")


def open_the_console(guest):
    address = re.search(r"<(http:\S+/console/)>", PAGE.text)[1]
    assert "<title>" in guest.wait(f"curl -fsS -H 'Sec-Fetch-Site: none' {address}")


def archive_a_write(guest):
    follow_a_write(guest, "world")


def cut_the_power(guest):
    def acknowledged():
        return [int(number) for number in re.findall(r"^(\d+)\n", guest.serial.read_text(), re.M)]

    guest.run(f"{REDIS} --raw -r 100000 incr counter >/dev/ttyS1 &")
    wait_for("200 writes", lambda: len(acknowledged()) >= 200, 600)
    guest.cut_power()
    last = acknowledged()[-1]
    guest.boot()
    kept = guest.wait(f"{REDIS} incrby counter 0", str.isdigit, 1800)  # before a `docker` command could start Docker
    assert int(kept) >= last, (kept, last)
    wait_healthy(guest)
    follow_a_write(guest, "rebooted", "docker logs --tail")


def kill_a_node(guest):
    # After `docker kill`, Docker would not restart the container.
    guest.run("kill -9 $(pgrep --parent $(docker inspect --format '{{.State.Pid}}' stack_n2_1))")
    guest.wait(f"{REDIS} set hello killed", lambda output: output == "OK")
    guest.wait("docker inspect --format '{{.RestartCount}} {{.State.Health.Status}}' stack_n2_1",
               lambda output: output == "1 healthy")


def undo_a_flushall(guest):
    assert guest.run(f"{REDIS} flushall; {REDIS} dbsize").split() == ["OK", "0"]
    guest.run(at_terminal(PAGE.command("--until-flush")))
    assert guest.run(f"{REDIS} get hello") == "killed"


def return_at_other_addresses(guest):
    address = "docker exec stack_n1_1 hostname -i"
    before = guest.run(address)
    guest.run(PAGE.command("docker-compose down"))
    guest.run(f"docker network create --subnet {before.rpartition('.')[0]}.0/24 taken; {UP}", 1800)
    wait_healthy(guest)
    assert guest.run(address) != before and guest.run(f"{REDIS} get hello") == "killed"
    follow_a_write(guest, "moved")


def test_compose_keeps_the_data():
    with machine() as guest:
        guest.follow(allow_more_time, load_the_image, start_the_stack, open_the_console, archive_a_write,
                     cut_the_power, kill_a_node, undo_a_flushall, return_at_other_addresses)


def test_a_full_container_refuses_writes_and_lives():
    with machine() as guest:
        load_the_image(guest)
        guest.run(PAGE.command("docker run").replace(" -d ", " -d -m 256m "))
        guest.wait(PAGE.command("docker exec"))
        guest.run("redis-cli set hello world")
        refusal = guest.attempt("redis-benchmark -q -t set -c 4 -d 50000 -n 10000 -r 100000000", 1800)[2]
        assert "OOM" in refusal, refusal
        assert guest.run("redis-cli get hello; redis-cli flushall").split() == ["world", "OK"]
        guest.wait("redis-cli set hello again", lambda output: output == "OK")
        assert guest.run("docker inspect --format '{{.State.Status}} {{.State.OOMKilled}}' fluxkv") == "running false"


def test_large_values_of_many_clients_stay_within_a_container():
    with machine() as guest:
        load_the_image(guest)
        guest.run(PAGE.command("docker run").replace(" -d ", " -d -m 512m -e FLUXKV_REQUEST_TIMEOUT=300s "))
        guest.wait(PAGE.command("docker exec"))
        guest.run("redis-benchmark -q -t set -c 4 -d 50000 -n 3000 -r 100000000", 1800)
        for clients, size in (300, 900_000), (8, 30_000_000):
            guest.run(f"redis-benchmark -q -t set,get -c {clients} -n {clients} -d {size}", 1800)
        assert guest.run("head -c 100M /dev/urandom | redis-cli -x set large", 1800).split()[0] in ("OK", "OOM")
        assert guest.run("docker inspect --format '{{.State.Status}} {{.State.OOMKilled}}' fluxkv") == "running false"


def test_podman_runs_the_nodes():
    with machine() as guest:
        allow_more_time(guest)
        guest.run("systemctl stop docker.socket docker; iptables --policy FORWARD ACCEPT\n"
                  "systemctl start podman.socket; podman load -i fluxkv.tar\n"
                  "docker-compose --host unix:///run/podman/podman.sock up --no-build -d n1 n2 n3")
        guest.wait("podman exec stack_n2_1 fluxctl put hello world")
        assert "n1" in guest.run("podman logs stack_n1_1 2>&1")
        open_the_console(guest)
