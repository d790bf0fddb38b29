"""Goal: backups go to real servers of S3 and come back, also when one is away for a while."""
import base64
import contextlib
import http.server
import json
import subprocess
import threading
import time

import redis

from backups import Repository, contents, fill, fluxkv
from cluster import Cluster, wait_for
from servers import MinIo, SeaweedFs
from test_s3_providers import log_of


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
            assert "Deleted" in repository.backup("prune", "--keep", "1ms", "--yes")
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


def check_locked_bucket_with_virtual_host(server):
    retention = (b"<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>"
                 b"<Mode>GOVERNANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>")
    assert server.ask("PUT", "", bucket="locked", headers=["x-amz-bucket-object-lock-enabled: true"])[0] == 200
    assert server.ask("PUT", "?object-lock=", retention, bucket="locked")[0] == 200
    with Cluster(1) as cluster:
        client = redis.Redis(port=cluster.nodes[0].resp)
        for bucket in (server.BUCKET, "locked"):
            place = server.repository(bucket=bucket).replace("127.0.0.1", "localhost") + "&addressing=virtual"
            with Repository(place) as repository:
                for _ in range(2):
                    fill(client, 3000, value_bytes=1000)
                    repository.create(cluster)
                log = log_of("backup", "prune", *repository.flags, "--keep", "1ms", "--yes")
                assert ("pruning frees no space" in log) == (bucket == "locked"), log
                wanted = contents(cluster)
                client.flushall()
                repository.restore(cluster, "--all-keyspaces", "--yes")
                assert contents(cluster) == wanted


def test_minio_with_object_lock_and_virtual_hosts():
    with MinIo() as minio:
        check_locked_bucket_with_virtual_host(minio)


def test_seaweedfs_with_object_lock_and_virtual_hosts():
    with SeaweedFs() as seaweed:
        check_locked_bucket_with_virtual_host(seaweed)


@contextlib.contextmanager
def issuer_of_tokens(folder):
    """Plays the part of a Kubernetes cluster. Yields the URL of its OpenID configuration, and the file of a token."""
    def encoded(data):
        return base64.urlsafe_b64encode(data).rstrip(b"=").decode()

    def openssl(*words, text=b""):
        return subprocess.run(["openssl", *words], input=text, capture_output=True, check=True).stdout

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response_only(200)
            self.end_headers()
            self.wfile.write(json.dumps({"issuer": url, "jwks_uri": url + "/keys", "keys": [public]}).encode())

    key = folder / "issuer.key"
    openssl("genrsa", "-out", key, "2048")
    modulus = bytes.fromhex(openssl("rsa", "-in", key, "-noout", "-modulus").decode().split("=")[1])
    public = {"kty": "RSA", "alg": "RS256", "kid": "1", "n": encoded(modulus), "e": "AQAB"}
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        url = f"http://127.0.0.1:{server.server_port}"
        claims = {"iss": url, "sub": "backup", "aud": "minio", "exp": int(time.time()) + 3600, "policy": "readwrite"}
        text = ".".join(encoded(json.dumps(part).encode()) for part in ({"alg": "RS256", "kid": "1"}, claims))
        (folder / "token").write_text(f"{text}.{encoded(openssl('dgst', '-sha256', '-sign', key, text=text.encode()))}")
        threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
        try:
            yield url + "/.well-known/openid-configuration", folder / "token"
        finally:
            server.shutdown()


def test_minio_gives_credentials_for_a_web_identity():
    with Cluster(1) as cluster, issuer_of_tokens(cluster.dir) as (url, token):
        with MinIo(MINIO_IDENTITY_OPENID_CONFIG_URL=url, MINIO_IDENTITY_OPENID_CLIENT_ID="minio") as minio:
            place = f"{minio.repository().split('&')[0]}&sts-endpoint={minio.endpoint}&web-identity-token-file={token}"
            with Repository(place) as repository:
                repository.create(cluster)
                assert "All is well" in repository.backup("verify")
                forged = token.read_text()[:-8] + "forgery0"
                token.write_text(forged)
                said = repository.backup("list", code=1)
                assert "getting credentials from" in said and forged not in said
