"""Mocks of the providers of S3 and of a token service, with the rules in which they differ. They check signatures."""
import base64
import datetime
import hashlib
import hmac
import http.server
import re
import threading
import time
import urllib.parse

KEY, SECRET, ROLE = "KEY", "not/a+secret", "arn:aws:iam::1:role/backup"

# The header Server, the header that forbids overwriting, the refusal then, and the refusal of a bucket in the path.
RULES = {
    "aws": ("AmazonS3", ("If-None-Match", "*"), (412, "PreconditionFailed"), None),
    "google": ("UploadServer", ("x-goog-if-generation-match", "0"), (412, "PreconditionFailed"), None),
    "alibaba": ("AliyunOSS", ("x-oss-forbid-overwrite", "true"), (409, "FileAlreadyExists"),
                "SecondLevelDomainForbidden"),
    "tencent": ("tencent-cos", ("x-cos-forbid-overwrite", "true"), (409, "FileAlreadyExists"),
                "PathStyleDomainForbidden"),
    "huawei": ("OBS", ("x-amz-forbid-overwrite", "true"), (409, "ObjectAlreadyExists"), "VirtualHostDomainRequired"),
}


class Refusal(Exception):
    """Has the status and the code."""


class Bucket(http.server.ThreadingHTTPServer):
    """A context manager: the bucket `b`, which has Object Lock, and a token service at the same port."""

    def __init__(self, folder, provider="aws", is_versioned=False):
        super().__init__(("127.0.0.1", 0), BucketHandler)
        self.provider, self.is_versioned, self.objects = provider, is_versioned, {}
        self.endpoint = f"http://localhost:{self.server_port}"  # libcurl takes all names below it for loopback
        self.credentials = folder / "credentials"
        self.credentials.write_text(f"{KEY}:{SECRET}\n")
        self.lock, self.refusals = threading.Lock(), []
        self.token, self.lent, self.service_is_down = "first.token", {}, False  # `lent` has the expiry of each key
        threading.Thread(target=self.serve_forever, args=[0.02], daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def handle_error(self, *_):
        """Clients are killed."""

    def place(self, parameters=""):
        return f"s3://b/repo?endpoint={self.endpoint}&credentials-file={self.credentials}{parameters}"


class BucketHandler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def serve(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.more_headers = {}
        with self.server.lock:
            try:
                status, answer = self.lend(body) if self.command == "POST" else self.respond(body)
            except Refusal as refusal:
                status, code = refusal.args
                self.server.refusals.append(code)
                answer = f"<Error><Code>{code}</Code></Error>".encode()
        self.send_response_only(status)
        for name, value in {"Server": RULES[self.server.provider][0], "Content-Length": len(answer),
                            **self.more_headers}.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(answer)

    do_GET = do_PUT = do_DELETE = do_POST = serve

    def lend(self, body):
        form = dict(urllib.parse.parse_qsl(body.decode()))
        if self.server.service_is_down:
            raise Refusal(503, "ServiceUnavailable")
        if (form["Action"], form["RoleArn"], form["WebIdentityToken"]) != (
                "AssumeRoleWithWebIdentity", ROLE, self.server.token):
            raise Refusal(400, "InvalidIdentityToken")
        key = f"LENT{len(self.server.lent)}"
        self.server.lent[key] = time.time() + 2
        expiry = datetime.datetime.fromtimestamp(self.server.lent[key], datetime.timezone.utc).isoformat()
        return 200, (f"<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>"
                     f"<AccessKeyId>{key}</AccessKeyId><SecretAccessKey>{SECRET}</SecretAccessKey>"
                     f"<SessionToken>session-{key}</SessionToken><Expiration>{expiry}</Expiration>"
                     f"</Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>").encode()

    def check_signature(self, body):
        word, key, scope, names, signature = re.fullmatch(
            r"(\w+)-HMAC-SHA256 Credential=(\w+)/(\S+), SignedHeaders=(\S+), Signature=(\w+)",
            self.headers["Authorization"]).groups()
        own, foreign = ("x-goog-", "x-amz-") if word == "GOOG4" else ("x-amz-", "x-goog-")
        if any(name.lower().startswith(foreign) for name in self.headers):
            raise Refusal(400, "ExcessHeaderValues")
        path, _, query = self.path.partition("?")
        request = [self.command, path, "&".join(sorted(query.split("&"))),
                   *(f"{name}:{self.headers[name]}" for name in names.split(";")), "", names,
                   hashlib.sha256(body).hexdigest()]
        text = [f"{word}-HMAC-SHA256", self.headers[own + "date"], scope,
                hashlib.sha256("\n".join(request).encode()).hexdigest()]
        digest = (word + SECRET).encode()
        for part in (*scope.split("/"), "\n".join(text)):
            digest = hmac.digest(digest, part.encode(), "sha256")
        if digest.hex() != signature or (key != KEY and self.headers[own + "security-token"] != f"session-{key}"):
            raise Refusal(403, "SignatureDoesNotMatch")
        if key != KEY and self.server.lent[key] < time.time():
            raise Refusal(400, "ExpiredToken")

    def respond(self, body):
        self.check_signature(body)
        path, _, query = self.path.partition("?")
        if not self.headers["Host"].startswith("b."):
            if code := RULES[self.server.provider][3]:
                raise Refusal(403, code)
            path = path.removeprefix("/b")
        name = path[1:]
        if self.command == "PUT":
            return self.put(name, body)
        if self.command == "DELETE":
            self.server.objects.pop(name, None)
            if self.server.is_versioned and self.server.provider != "google":
                self.more_headers = {"x-amz-delete-marker": "true", "x-amz-version-id": "2"}
            return 204, b""
        if query.startswith("versioning"):
            status = "<Status>Enabled</Status>" if self.server.is_versioned else ""
            return 200, f"<VersioningConfiguration>{status}</VersioningConfiguration>".encode()
        if not name:
            return self.list(dict(urllib.parse.parse_qsl(query)))
        if name not in self.server.objects:
            raise Refusal(404, "NoSuchKey")
        return 200, self.server.objects[name]

    def put(self, name, body):
        _, (header, value), taken, needs_virtual_host = RULES[self.server.provider]
        if self.headers["Content-MD5"] != base64.b64encode(hashlib.md5(body).digest()).decode():
            raise Refusal(400, "InvalidRequest")
        if self.server.provider == "alibaba" and "If-None-Match" in self.headers:
            raise Refusal(400, "NotImplemented")
        is_ignored = self.server.is_versioned and needs_virtual_host
        if name in self.server.objects and self.headers[header] == value and not is_ignored:
            raise Refusal(*taken)
        if self.server.is_versioned and self.server.provider != "google":
            self.more_headers = {"x-amz-version-id": "1"}
        self.server.objects[name] = body
        return 200, b""

    def list(self, query):
        """A page has two names. Huawei knows only the first version of this call."""
        is_second = self.server.provider != "huawei" and "list-type" in query
        after = query.get("continuation-token" if is_second else "marker") or is_second and query.get("start-after")
        names = [name for name in sorted(self.server.objects)
                 if name.startswith(query["prefix"]) and name > (after or "")]
        page = "".join(f"<Contents><Key>{name}</Key></Contents>" for name in names[:2])
        if names[2:]:
            page += "<IsTruncated>true</IsTruncated>"
            page += f"<NextContinuationToken>{names[1]}</NextContinuationToken>" if is_second else ""
        return 200, f"<ListBucketResult>{page}</ListBucketResult>".encode()
