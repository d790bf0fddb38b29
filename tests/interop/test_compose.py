"""compose.yaml: read by Compose itself, and run as processes beside MySQL 8, RabbitMQ 4 and Prometheus."""
import json
import subprocess

import yaml

from cluster import ROOT, wait_for
from compose import SERVICES, Stack
from compose_steps import curl, follow_one_write, wait_archived, wait_logged, write
from conda_forge import install
from servers import ComposeRabbitMq4, MySql8
from test_deploy import alert_rules, dashboard_queries


def test_old_and_new_compose_read_the_file_as_the_other_tests_do():
    for version in ("1.29", "5"):  # Debian 12 has 1.29
        done = subprocess.run([install("docker-compose", version) / "bin/docker-compose", "config"], cwd=ROOT,
                              capture_output=True, text=True, timeout=60)
        assert (done.returncode, done.stderr) == (0, ""), done.stderr
        services = yaml.safe_load(done.stdout)["services"]
        assert services.keys() == SERVICES.keys()
        for name, service in services.items():
            for key in ("command", "environment"):
                assert service.get(key) == SERVICES[name].get(key), (version, name, key)


def test_writes_reach_mysql_8_through_rabbitmq_4_also_after_an_outage():
    with Stack(mysql=MySql8.of_container, rabbitmq=ComposeRabbitMq4) as stack:
        follow_one_write(stack)
        stack.services["mysql"].run("SET GLOBAL read_only = ON")
        write(stack, "during", "outage")
        wait_logged(stack, "during", "outage")
        wait_for("the report", lambda: "--read-only" in stack.log("flux-cdc-consumer"))
        assert stack.log("flux-cdc-consumer").count("reading the queue") == 1
        stack.services["mysql"].run("SET GLOBAL read_only = OFF")
        wait_archived(stack, "during", "outage")


def test_prometheus_scrapes_the_stack_and_answers_each_query_of_the_dashboard():
    with Stack() as stack:
        def ask(path, *arguments):
            return json.loads(curl(*arguments, stack.url(9090) + "/api/v1/" + path))["data"]

        def query(text):
            return ask("query", "--data-urlencode", "query=" + text.replace("$__rate_interval", "1m"))["result"]

        write(stack, "hello", "world")
        wait_for("three nodes and a gateway", lambda: len(query("up == 1")) == 4, 60)
        for text in dashboard_queries():
            wait_for(f"result of {text}", lambda: query(text), 60)
        rules = [rule for group in ask("rules")["groups"] for rule in group["rules"]]
        assert {rule["name"]: rule["health"] for rule in rules} == {rule["alert"]: "ok" for rule in alert_rules()}
        assert [rule["name"] for rule in rules if rule["state"] == "firing"] == []
