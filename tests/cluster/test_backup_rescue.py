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
