"""Goal: backups go to a real server of S3 and come back, also when it is away for a while."""
import redis

from backups import Repository, contents, fill, fluxkv
from cluster import Cluster, wait_for
from servers import MinIo


def test_B15_a_backup_follows_a_cluster_while_the_server_restarts():
    with MinIo() as minio, Repository(minio.repository("some/path")) as repository:
        with Cluster(3, flags=["--groups", "2"]) as source, Cluster(1, "rocksdb") as target:
            client = redis.Redis(port=source.nodes[0].resp)
            fill(client, 30_000, value_bytes=1000)
            with repository.agent(source, "--base-every", "20s", interval="10ms"):
                minio.end()
                fill(client, 1000, "meanwhile")
                minio.start()
                # More links than a page of a listing has.
                wait_for("many links", lambda: client.incr("count") and minio.ask(
                    "GET", "some/path/log/000000001/000000001010")[0] == 200, 120)
            assert len(repository.list()["spans"]) == 1
            assert "All is well" in repository.backup("verify", "--replay")
            repository.create(source)
            assert "Deleted" in repository.backup("prune", "--keep", "0", "--yes")
            repository.restore(target, "--yes")
            assert contents(target) == contents(source)


def test_B16_wrong_credentials_and_a_missing_bucket_are_named():
    with MinIo() as minio:
        def init(place, code=1):
            return fluxkv("backup", "init", place, "--no-encryption", code=code)
        assert "bucket does not exist" in init(minio.repository().replace(minio.BUCKET, "typo"))
        assert "credentials-file" in init(minio.repository().split("&")[0], code=2)
        minio.credentials.write_text(minio.credentials.read_text().replace(minio.SECRET, "a-wrong-secret"))
        said = init(minio.repository())
        assert "SignatureDoesNotMatch" in said and "a-wrong-secret" not in said
