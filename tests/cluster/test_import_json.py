"""Goal: JSON documents come from a server with a module for them, by a file, by RESTORE and live, and go back."""
import json
import subprocess

from cluster import ROOT, Cluster
from transfers import LATER, Follow, Source, raw_client

DOCUMENTS = {b"doc:1": b'{"name":"Ada","tags":[1,2]}', b"doc:empty": b"[]",
             b"doc:large": json.dumps(list(range(800_000)), separators=(",", ":")).encode()}


def source_with_module(cluster, encoding, **options):
    module = cluster.dir / "json_module.so"
    if not module.exists():
        subprocess.run(["c++", "-std=c++23", "-shared", "-fPIC", "-static-libstdc++", "-o", module,
                        ROOT / "tests/cluster/json_module.cc"], check=True, timeout=120)
    return Source("--loadmodule", str(module), str(encoding), **options)


def put_documents(source):
    for key, text in DOCUMENTS.items():
        source.client.execute_command("JSON.SET", key, "$", text)
    source.run(f"PEXPIREAT doc:1 {LATER}")


def assert_has_documents(client):
    assert {key: client.execute_command("JSON.GET", key) for key in DOCUMENTS} == DOCUMENTS
    assert client.execute_command("PEXPIRETIME", "doc:1") == LATER


def documents_of(client):
    return sorted(client.execute_command("SCAN", 0, "TYPE", "ReJSON-RL", "COUNT", 1000)[1])


def test_documents_come_by_a_file_and_go_back_when_the_export_is_told():
    with Cluster(1, flags=["--groups", "3"]) as cluster:
        ours, file = raw_client(cluster.nodes[0].resp), str(cluster.dir / "out.rdb")
        with source_with_module(cluster, 3) as source:
            put_documents(source)
            source.run("MSET cached {} doc:count 7 doc:odd {no")
            assert "Imported 6 keys" in cluster.ctl("import", source.save())
            ours.restore("restored", 0, source.client.dump("doc:1"))
        assert_has_documents(ours)
        assert documents_of(ours) == sorted([*DOCUMENTS, b"restored"])
        assert ours.getdel("restored") == DOCUMENTS[b"doc:1"]
        told = cluster.ctl("export", file)
        assert "4 strings with a JSON object" in told and "--json PATTERN" in told
        told = cluster.ctl("export", "--json", "doc:*", "--json", "none", file, "--replace")
        assert "3 documents" in told and "1 string with a JSON object" in told
        with source_with_module(cluster, 3, file=file) as back:
            assert_has_documents(back.client)
            assert back.run("MGET cached doc:count doc:odd") == [b"{}", b"7", b"{no"]


def test_a_file_with_documents_in_another_encoding_names_the_way():
    with Cluster(1) as cluster, source_with_module(cluster, 4) as source:
        put_documents(source)
        assert "--follow asks a running server" in cluster.ctl("import", source.save(), ok=False)
        told = cluster.ctl("import", "--follow", source.address, "--dry-run", "--work-dir", str(cluster.dir / "work"))
        assert "no place" not in told and raw_client(cluster.nodes[0].resp).dbsize() == 0


def test_documents_of_any_encoding_are_followed_and_cut_over():
    for encoding, is_filled in ((3, True), (4, True), (4, False)):
        with Cluster(1) as cluster, source_with_module(cluster, encoding) as source:
            if is_filled:
                put_documents(source)
            with Follow(cluster, source.address) as follow:
                follow.wait_caught_up()
                put_documents(source)
                # The copy of the command has no spaces, so it differs from the document until that is fetched.
                source.client.execute_command("JSON.SET", "spaced", "$", '{"a": 1}')
                source.client.restore("restored", 0, source.client.dump("doc:empty"))
                assert "Compared 5 keys" in follow.cut_over()
                assert ("SCAN" in follow.output()) == (encoding == 4 and is_filled)
            assert_has_documents(raw_client(cluster.nodes[0].resp))
            assert raw_client(cluster.nodes[0].resp).get("spaced") == b'{"a": 1}'
            assert documents_of(raw_client(cluster.nodes[0].resp)) == sorted([*DOCUMENTS, b"restored", b"spaced"])


def test_a_document_that_json_commands_would_refuse_comes_only_on_request_and_as_a_string():
    beyond = {b"large": (b'["' + b"x" * (17 << 20) + b'"]', "more than 16 MiB"),
              b"deep": (b"[" * 129 + b"]" * 129, "more than 128 levels")}
    for encoding in 3, 4:
        with Cluster(1) as cluster, source_with_module(cluster, encoding) as source:
            for key, (text, _) in {**beyond, b"fine": (b"[" * 128 + b"]" * 128, "")}.items():
                source.client.execute_command("JSON.SET", key, "$", text)
            if encoding == 3:
                refusal = cluster.ctl("import", source.save(), ok=False)
                assert all(why in refusal for _, why in beyond.values()), refusal
                for key in beyond:
                    restoring = raw_client(cluster.nodes[0].resp).pipeline().restore(key, 0, source.client.dump(key))
                    assert "16 MiB and 128 levels" in str(restoring.execute(raise_on_error=False))
            with Follow(cluster, source.address, "--skip-unsupported") as follow:
                follow.wait_caught_up()
                assert "--skip-unsupported" in follow.cut_over()
                assert all(why in follow.output() for _, why in beyond.values()), follow.output()
            ours = raw_client(cluster.nodes[0].resp)
            assert documents_of(ours) == [b"fine"] and all(ours.get(key) == text for key, (text, _) in beyond.items())


def test_documents_of_another_fluxkv_stay_documents():
    with Cluster(1) as source, Cluster(1) as cluster:
        for key, text in DOCUMENTS.items():
            raw_client(source.nodes[0].resp).execute_command("JSON.SET", key, "$", text)
        with Follow(cluster, f"127.0.0.1:{source.nodes[0].resp}", "--scan") as follow:
            follow.wait_caught_up()
        assert documents_of(raw_client(cluster.nodes[0].resp)) == sorted(DOCUMENTS)


def test_a_path_that_the_source_may_read_differently_is_not_repeated():
    for encoding in 3, 4:
        with Cluster(1) as cluster, source_with_module(cluster, encoding) as source, \
                Follow(cluster, source.address) as follow:
            follow.wait_caught_up()
            paths = ["$.a[*]", "$.a[?(@!=2)]", "$..a", "$.a[-1]", "$.a[0:1]", "$['a','b']", ".*"]
            for path in paths:
                source.client.execute_command("JSON.SET", path, "$", '{"a":[1]}')
            follow.wait_applied(source)
            for path in paths:
                source.client.execute_command("JSON.SET", path, path, "7")
            follow.wait_applied(source)
            assert raw_client(cluster.nodes[0].resp).mget(paths) == [b"7"] * len(paths)


def test_an_export_leaves_the_documents_as_strings_that_would_keep_a_server_from_starting():
    fine = [r'"\ud83d\ude00 \\ud83d \"1e999"', "[1e308,-1.5E+308,1e-999,0.0,true]", '{"\\u00e4":"\\\\"}']
    refused = [r'"Hi \ud83d"', r'"\udc00"', r'{"\ud83d\u0041":1}', r'"\ud83d\ud83d"', "[1e999]", "0e999", "-2E+308",
               "9" * 400]
    with Cluster(1) as cluster:
        ours, file = raw_client(cluster.nodes[0].resp), str(cluster.dir / "out.rdb")
        for text in fine + refused:
            ours.execute_command("JSON.SET", text, "$", text)
        assert f"{len(refused)} documents as strings" in cluster.ctl("export", "--json", "*", file)
        with source_with_module(cluster, 3, file=file) as back:
            assert [back.client.type(text) for text in fine + refused] == \
                [b"ReJSON-RL"] * len(fine) + [b"string"] * len(refused)
