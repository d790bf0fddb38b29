"""Goal: the users of a Redis come with their passwords and rights, from the server or from its ACL file."""
import hashlib

from cluster import Cluster
from test_queues import Client
from transfers import Source

USERS = """\
# The shop
user default on nopass ~* &* +@all
user app on >app-secret ~app:* %R~cfg:* &news +@all -@dangerous -del (~log:* +append +del)

user reader on >first >second <first ~* +@read +acl|whoami
user cleaner on >c ~* +@all -acl
user gone off >x ~* +@all
"""
CALLS = ("GET app:1", "SET app:1 v", "DEL app:1", "DEL log:1", "GET cfg:1", "SET cfg:1 v", "PUBLISH news a",
         "PUBLISH other a", "KEYS none", "ACL WHOAMI")
LOGINS = (("app", "app-secret"), ("reader", "second"), ("reader", "first"), ("cleaner", "c"), ("gone", "x"))


def rights_at(port):
    rights = {}
    for login in LOGINS:
        client = Client(port)
        rights[login] = client("AUTH", *login) == "OK" and ["NoPermission" in str(client(line)) for line in CALLS]
    return rights


def test_users_have_the_rights_that_they_had_however_they_come():
    with Cluster(1) as cluster:
        file, root = cluster.dir / "users.acl", Client(cluster.nodes[0].resp)
        file.write_text(USERS.removeprefix("# The shop\n"))
        with Source("--aclfile", str(file)) as source:
            wanted = rights_at(source.port)
            for saved in (None, USERS.encode(), USERS.replace("\n", " \r\n").replace(" on ", "\ton ").encode("utf-16")):
                file.write_bytes(saved or b"")
                words = ["import", "--users", *([str(file)] if saved else ["--follow", source.address])]
                assert "Would import 4 users" in cluster.ctl(*words, "--dry-run") and root("ACL USERS") == ["default"]
                told = cluster.ctl(*words)
                assert "Imported 4 users" in told and "default keeps its rules" in told
                assert rights_at(cluster.nodes[0].resp) == wanted
                assert "-acl -flux.backup -flux.cluster -flux.restore" in str(root("ACL GETUSER cleaner"))
                assert "Imported 0 users" in cluster.ctl(*words)
                assert root("ACL DELUSER app reader cleaner gone") == 4


def test_only_a_user_who_may_change_users_gets_the_commands_for_the_cluster_by_any_selector():
    with Cluster(1) as cluster:
        file, root = cluster.dir / "users.acl", Client(cluster.nodes[0].resp)
        file.write_text("user admin on nopass +@all -acl (+acl|setuser)\nuser app on nopass +get (~app:* +@all -acl)\n")
        cluster.ctl("import", "--users", str(file))
        assert "flux" not in str(root("ACL GETUSER admin"))
        assert "-acl -flux.backup -flux.cluster -flux.restore" in str(root("ACL GETUSER app"))


def test_a_mistake_changes_no_user_and_shows_no_password():
    with Cluster(1) as cluster:
        file, root = cluster.dir / "users.acl", Client(cluster.nodes[0].resp)
        assert root("ACL SETUSER old on nopass +@all -acl") == "OK"
        for line, words in (("user b on >top secret", "line 2: rule 3 of b"), (">secret", "line 2"),
                            ("user a >secret", "an earlier line"), ("user b (~x >secret", "not closed"),
                            ("user b #secret", "64 characters"), ("user old on +@all -acl", "other rights"),
                            ("user b +@all (-flushal)", "-flushal of b; --skip-unsupported")):
            file.write_text(f"user a on nopass db=1 +@json\n{line}\n")
            refusal = cluster.ctl("import", "--users", str(file), ok=False)
            assert words in refusal and "secret" not in refusal, refusal
            assert root("ACL USERS") == ["default", "old"]
        assert "left out" in cluster.ctl("import", "--users", str(file), "--skip-unsupported")
        assert "user a on nopass resetchannels db=1 -@all +@json" in root("ACL LIST")
        file.write_text("")
        assert "no line" in cluster.ctl("import", "--users", str(file), ok=False)


def test_a_user_who_may_not_list_or_read_keys_cannot_do_so_with_the_commands_of_fluxkv():
    with Cluster(1) as cluster:
        file, port = cluster.dir / "users.acl", cluster.nodes[0].resp
        rules = {"reader": "+@read db=0", "blind": "+@read -scan -keys -@json", "counter": "+@read -get"}
        file.write_text("".join(f"user {name} on >secret ~* {each}\n" for name, each in rules.items()))
        assert "The user blind may not run JSON.GET" in cluster.ctl("import", "--users", str(file))
        for name in rules:
            assert (Client(port)(f"ACL DRYRUN {name} FLUX.SCAN a z") == "OK") == (name == "reader"), name
            assert ("-flux.watch" in str(Client(port)(f"ACL GETUSER {name}"))) == (name != "reader"), name


def test_passwords_and_roles_are_checked_before_the_first_user_is_created():
    with Cluster(1) as cluster:
        file, port = cluster.dir / "users.acl", cluster.nodes[0].resp
        digest = hashlib.sha256(b"old").hexdigest()
        for mistake in ">y <z", f">y !{digest}", "as:nobody":
            file.write_text(f"user a on >x +@all\nuser b on {mistake}\n")
            for flags in (), ("--dry-run",):
                cluster.ctl("import", "--users", str(file), *flags, ok=False)
        assert Client(port)("ACL USERS") == ["default"]
        file.write_text(f"user a on >old !{digest} >new as:role\nuser b on #{digest} >new <old\n"
                        "user c on nopass >old <old\nuser role off +ping\n")
        cluster.ctl("import", "--users", str(file))
        logins = {(name, secret) for name in "abc" for secret in ("old", "new")
                  if Client(port)("AUTH", name, secret) == "OK"}
        assert logins == {("a", "new"), ("b", "new")}
