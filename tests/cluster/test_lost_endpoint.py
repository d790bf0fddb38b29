"""Goal: a tool that runs for long goes on when the one node that it was given is gone."""
import os
import types

import redis

from backups import Repository
from cluster import Cluster, wait_for


def test_the_agent_outlives_its_node_with_no_other_right_than_to_back_up():
    with Cluster(3) as cluster, Repository() as repository:
        given, other = cluster.follower(), cluster.leader()
        client = redis.Redis(port=other.resp)
        client.execute_command("ACL SETUSER agent on >secret +flux.backup")
        wait_for("the user", lambda: all("agent" in redis.Redis(port=n.resp).acl_users() for n in cluster.nodes))
        environment = {**os.environ, "FLUXKV_BACKUP_PASSWORD": "secret"}
        with repository.agent(types.SimpleNamespace(nodes=[given]), "--user", "agent", env=environment):
            given.kill()
            before = repository.list()["spans"][0]["newest_cut"]
            cluster.ctl("put", "key", "written without the node")
            wait_for("a cut", lambda: repository.list()["spans"][0]["newest_cut"] > before)
        repository.restore(cluster, "-k", "default", "--as", "copy", "--yes")
        assert redis.Redis(port=other.resp, db="copy").get("key") == b"written without the node"
