"""Goal: each row of the table for operators works over HTTP, gRPC and fluxctl, and a drain can be taken back."""
import json

from google.protobuf import json_format
from google.protobuf.descriptor import FieldDescriptor

from cluster import Cluster, http, wait_for
from test_grpc import Stub, cluster_pb, refusal
from upgrade.fixtures import open_fixture

JSON_TYPES = {FieldDescriptor.TYPE_UINT32: "integer", FieldDescriptor.TYPE_UINT64: "integer",
              FieldDescriptor.TYPE_BOOL: "boolean", FieldDescriptor.TYPE_STRING: "string",
              FieldDescriptor.TYPE_MESSAGE: "object"}


def get(node, path):
    return json.loads(http("GET", node.http, path)[1])


def schema_of(part):
    return part["content"]["application/json"]["schema"]


def differences(message, schema, where):
    """Yields each field of the schema that the message lacks, or has with another type."""
    for name, expected in schema["properties"].items():
        field = message.fields_by_name.get(name)
        is_list = expected["type"] == "array"
        element = expected["items"] if is_list else expected
        if field is None:
            yield f"{where} lacks {name}"
        elif (JSON_TYPES[field.type], field.label == field.LABEL_REPEATED) != (element["type"], is_list):
            yield f"{where}.{name} has another type"
        elif field.message_type:
            yield from differences(field.message_type, element, f"{where}.{name}")


def test_the_messages_of_grpc_have_the_fields_of_the_table():
    with Cluster(1) as cluster:
        paths = get(cluster.nodes[0], "/openapi.json")["paths"]
    choices = {field.name: field.message_type for field in cluster_pb.ChangeRequest.DESCRIPTOR.oneofs[0].fields}
    wrong = []
    for path, methods in paths.items():
        if "post" not in methods or not path.startswith("/cluster/"):
            continue
        schema = schema_of(methods["post"]["requestBody"])
        if schema.get("properties", {}).pop("expected_config", None) is None:
            continue
        name = path.removeprefix("/cluster/").replace("/", "_").replace("-", "_")
        assert name in choices, f"ChangeRequest lacks {name}"
        message = choices.pop(name)
        wrong += differences(message, schema, name)
        for field in message.fields:
            rule = schema["properties"].get(field.name)
            if rule is None:
                wrong.append(f"{name}.{field.name} is not in the table")
                continue
            # Protobuf sends no 0 and no false, unless the field is declared optional.
            may_be_zero = rule["type"] == "boolean" or rule.get("minimum") == 0
            if may_be_zero and (field.name in schema["required"] or rule.get("default")) and not field.containing_oneof:
                wrong.append(f"{name}.{field.name} must be optional")
    assert not choices, f"the table lacks {list(choices)}"
    for path, message in (("/cluster", cluster_pb.ClusterStatus), ("/status", cluster_pb.NodeInfo)):
        wrong += differences(message.DESCRIPTOR, schema_of(paths[path]["get"]["responses"]["200"]), message.__name__)
    assert not wrong, wrong


def change_over_grpc(node, **change):
    request = json_format.ParseDict(change, cluster_pb.ChangeRequest())
    return Stub(node).cluster("Change", request, cluster_pb.ChangeResponse)


def test_grpc_carries_large_numbers_zeros_and_empty_lists():
    with Cluster(1, flags=["--region", "west"]) as cluster:
        node = cluster.nodes[0]

        def view():
            return Stub(node).cluster("Query", cluster_pb.QueryRequest(), cluster_pb.ClusterStatus)

        wait_for("the region", lambda: view().nodes[0].region == "west")
        for change, has_effect in [
                ({"keyspace_feed": {"keyspace": "default", "bytes_max": 2**33}},
                 lambda: view().keyspaces[0].feed.bytes_max == 2**33),
                ({"keyspace_feed": {"keyspace": "default", "on": False}},
                 lambda: not view().keyspaces[0].HasField("feed")),
                ({"keyspace_eviction": {"keyspace": "default", "policy": "allkeys-lru"}},
                 lambda: view().keyspaces[0].eviction == "allkeys-lru"),
                ({"scrub_every": {"every_ms": 0}}, lambda: get(node, "/cluster/scrubs")["every_ms"] == 0),
                ({"scrub_now": {"group": 0}},
                 lambda: any(group["id"] == 0 for group in get(node, "/cluster/scrubs")["groups"])),
                ({"placement_prefer_leaders": {"regions": ["west"]}}, lambda: view().leader_regions == ["west"]),
                ({"placement_prefer_leaders": {}}, lambda: not view().leader_regions),
                ({"replication_copies": {"copies": 2}}, lambda: view().standby_copies == 2),
                ({"replication_mode": {"mode": "async"}}, lambda: get(node, "/cluster/replication")["mode_revision"]),
                ({"backup_forget": {}}, lambda: True),
                ({"node_add": {"name": "n2", "peer_address": "127.0.0.1:1", "role": "reader"}},
                 lambda: view().nodes[-1].role == "reader"),
                ({"node_role": {"node": 2, "role": "standby"}}, lambda: view().nodes[-1].role == "standby")]:
            change_over_grpc(node, **change)
            wait_for(f"effect of {change}", has_effect)
        for change, reason in [({}, "INVALID_ARGUMENT"), ({"scrub_every": {}}, "INVALID_ARGUMENT"),
                               ({"promote": {}}, "INVALID_ARGUMENT"), ({"promote": {"region": "east"}}, "NOT_FOUND"),
                               ({"scrub_repair": {"group": 9, "trust": 1}}, "NOT_FOUND")]:
            assert refusal(lambda: change_over_grpc(node, **change))[1] == reason, change


def test_a_drained_node_is_taken_back_through_every_door():
    with Cluster(3, flags=["--groups", "3", "--replication", "2"]) as cluster:
        first, _, last = cluster.nodes

        def seen():
            return next(node for node in get(first, "/cluster")["nodes"] if node["name"] == last.name)

        def settle():
            wait_for("the end of all plans", lambda: all(
                plan["state"] in ("done", "cancelled") for plan in get(first, "/cluster")["plans"]), 60)

        def undrain_over_http():
            assert http("POST", first.http, "/cluster/node/undrain", {"node": seen()["id"]})[0] == 200

        cluster.ctl("balance", "off")
        cluster.ctl("put", "city", "Oslo")
        wait_for("all groups", lambda: [group["state"] for group in get(first, "/cluster")["groups"]].count("serving")
                 >= 3 and all(group["state"] != "creating" for group in get(first, "/cluster")["groups"]))
        assert "is not drained" in cluster.ctl("node", "undrain", last.name, ok=False)
        assert "there is no node" in cluster.ctl("node", "undrain", "n9", ok=False)
        for undrain in (lambda: cluster.ctl("node", "undrain", last.name), undrain_over_http,
                        lambda: change_over_grpc(first, node_undrain={"node": seen()["id"]})):
            settle()
            cluster.ctl("node", "drain", last.name, "--yes", "--wait")
            wait_for("the drain", lambda: (seen()["state"], seen()["replicas"]) == ("draining", 0))
            undrain()
            wait_for("an active node", lambda: seen()["state"] == "active")
            cluster.ctl("rebalance", "--wait")
            wait_for("replicas on the node", lambda: seen()["replicas"] > 0)
        # The node votes in the controller again.
        wait_for("a vote in the controller", lambda: len(first.status()["groups"][0]["voters"]) == 3)
        assert cluster.ctl("get", "city", through=[last]) == "Oslo\n"


def test_a_drain_is_not_done_while_the_controller_needs_the_vote():
    with Cluster(3, flags=["--replication", "1"]) as cluster:
        cluster.ctl("balance", "off")
        cluster.ctl("put", "city", "Oslo")
        holder = get(cluster.nodes[0], "/cluster")["groups"][1]["voters"][0]
        away, drained = (node for node in cluster.nodes if node.name != f"n{holder}")
        away.kill()
        cluster.ctl("keyspace", "create", "other")
        assert "still needs its vote" in cluster.ctl("node", "drain", drained.name, "--yes", "--wait", ok=False)
        away.start()
        wait_for("the vote to move", lambda: len(get(drained, "/cluster")["groups"][0]["voters"]) == 2)


def test_undrain_needs_cluster_version_3():
    cluster, _ = open_fixture("37846e7/memory-log")
    with cluster:
        cluster.start()
        assert "needs cluster version 3" in cluster.ctl("node", "undrain", "1", ok=False)
        cluster.finalize()
        assert "is not drained" in cluster.ctl("node", "undrain", "1", ok=False)


test_the_messages_of_grpc_have_the_fields_of_the_table.quick = True
