"""Goal: on a bad day, the backup tools delete nothing by mistake, do all that was asked or say what is missing, and
outlive passing faults."""
import time

import redis

from backups import Repository, fill, fluxkv
from cluster import Cluster, wait_for
from test_backup import client_of, now


def test_no_spelling_of_keep_deletes_backups_by_mistake():
    with Cluster(1) as cluster, Repository() as repository:
        for value in range(2):
            client_of(cluster).set("key", value)
            repository.create(cluster)
        config = repository.dir / "backup.yaml"
        config.write_text("keep: 0\n")
        assert "everything is kept" in repository.backup("prune", "--config", config, "--yes")
        assert "everything is kept" in repository.backup("prune", "--keep", "0d", "--yes")
        config.write_text("keep: 6M\n")
        for words in (["prune", "--keep", "1M", "--yes"], ["prune", "--config", config], ["run", "--keep", "1M"]):
            assert "months or minutes" in repository.backup(*words, code=2), words
        assert len(repository.list()["spans"]) == 2


def test_a_restore_that_would_repeat_a_unique_value_is_refused():
    with Cluster(1, flags=["--groups", "2"]) as cluster, Repository() as repository:
        client = client_of(cluster)
        pipeline = client.pipeline(transaction=False)
        for i in range(3000):
            pipeline.hset(f"user:{i}", "mail", f"{i}@example.org")
        pipeline.hset("twin:1", "mail", "same").hset("twin:2", "mail", "SAME").execute()
        repository.create(cluster)
        client.delete("twin:1", "twin:2", "user:999", "user:5")
        client.execute_command("FT.CREATE users PREFIX 2 user: twin: SCHEMA mail TAG UNIQUE")
        client.hset("user:new", "mail", "999@example.org")
        for flags in ([], ["--existing", "replace"]):
            said = repository.restore(cluster, "--prefix", "user:", "--yes", *flags, code=1)
            assert "'user:999' and 'user:new' have the same mail" in said, said
        assert "'twin:1' and 'twin:2'" in repository.restore(cluster, "--prefix", "twin:", "--yes", code=1)
        assert client.exists("user:5", "user:999", "twin:1") == 0
        # A key that stays brings no value, and a key that is replaced gives its value up.
        client.hset("user:999", "mail", "changed")
        assert "Restored 1 key " in repository.restore(cluster, "--prefix", "user:", "--yes")
        client.delete("user:new")
        client.hset("user:7", "mail", "999@example.org")
        repository.restore(cluster, "--prefix", "user:", "--existing", "replace", "--yes")
        assert client.hget("user:7", "mail") == b"7@example.org"
        cluster.ctl("index", "verify", "users")
        with Cluster(1) as fresh:
            client_of(fresh).execute_command("FT.CREATE twins PREFIX 1 twin: SCHEMA mail TAG UNIQUE")
            assert "drop the index" in repository.restore(fresh, "--yes", code=1)
            assert client_of(fresh).keys() == []
