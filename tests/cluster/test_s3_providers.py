"""Goal: backups work in S3 as its providers have it, as far as mocks of their rules show."""
import os
import subprocess
import time
import unittest.mock

import redis

from backups import Repository, contents, fluxkv
from buckets import ROLE, RULES, SECRET, Bucket
from cluster import BIN, Cluster, wait_for


def log_of(*arguments):
    return subprocess.run([BIN / "fluxkv", *map(str, arguments)], capture_output=True, text=True, timeout=60,
                          check=True).stderr


def test_each_provider_takes_backups_and_gives_them_back():
    with Cluster(1) as cluster:
        client = redis.Redis(port=cluster.nodes[0].resp)
        for provider, (*_, needs_virtual_host) in RULES.items():
            with Bucket(cluster.dir, provider) as bucket:
                if needs_virtual_host:
                    assert "addressing=virtual" in fluxkv("backup", "init", bucket.place(), "--no-encryption", code=1)
                with Repository(bucket.place("&addressing=virtual" if needs_virtual_host else "")) as repository:
                    for _ in range(2):
                        client.incr(provider)
                        repository.create(cluster)
                    assert "versioning" not in log_of("backup", "prune", *repository.flags, "--keep", "1ms", "--yes")
                    wanted = contents(cluster)
                    client.flushall()
                    repository.restore(cluster, "--all-keyspaces", "--yes")
                    assert contents(cluster) == wanted


def test_a_bucket_with_versions_is_named_by_init_and_by_prune():
    with Cluster(1) as cluster:
        for provider in ("aws", "google"):
            with Bucket(cluster.dir, provider, is_versioned=True) as bucket:
                repository = Repository(bucket.place())
                with repository.folder:
                    assert log_of("backup", "init", *repository.flags).count("pruning frees no space") == 1
                    for _ in range(2):
                        repository.create(cluster)
                    pruned = log_of("backup", "prune", *repository.flags, "--keep", "1ms", "--yes")
                    assert pruned.count("pruning frees no space") == 1
        with Bucket(cluster.dir, "alibaba", is_versioned=True) as bucket:
            refusal = fluxkv("backup", "init", bucket.place("&addressing=virtual"), "--no-encryption", code=1)
            assert "never had versioning" in refusal and not bucket.objects


def test_an_agent_renews_the_credentials_of_its_pod():
    with Cluster(1) as cluster, Bucket(cluster.dir) as bucket:
        client, token = redis.Redis(port=cluster.nodes[0].resp), cluster.dir / "token"
        token.write_text(bucket.token + "\n")

        def write_until(what, condition):
            wait_for(what, lambda: client.incr("n") and condition())

        with unittest.mock.patch.dict(os.environ, AWS_WEB_IDENTITY_TOKEN_FILE=str(token), AWS_ROLE_ARN=ROLE):
            place = f"s3://b/repo?endpoint={bucket.endpoint}"
            assert "credentials-file" in fluxkv("backup", "init", place, "--no-encryption", code=2)
            with Repository(f"{place}&sts-endpoint={bucket.endpoint}") as repository:
                with repository.agent(cluster):
                    first_expiry = max(bucket.lent.values())
                    write_until("a renewal", lambda: max(bucket.lent.values()) > first_expiry)
                    with bucket.lock:
                        bucket.service_is_down = True
                        bucket.token = "second.token"
                        token.write_text(bucket.token)
                    write_until("the end of the credentials", lambda: time.time() > max(bucket.lent.values()))
                    bucket.service_is_down, stored = False, len(bucket.objects)
                    write_until("more objects", lambda: len(bucket.objects) > stored + 1)
                assert len(repository.list()["spans"]) == 1
                log = repository.log.read_text()
                assert "using the old ones" in log
                assert not any(secret in log for secret in (SECRET, ".token", "session-"))
