"""Goal: the generated files are current, the completion works, and the links of all pages lead somewhere."""
import os
import re
import subprocess
import sys
import tempfile

from cluster import ROOT
from project_files import NAMES


def test_generated_files_are_current():
    done = subprocess.run([sys.executable, "-m", "reference", "--check"], capture_output=True, text=True, timeout=120,
                          env={**os.environ, "PYTHONPATH": str(ROOT / "scripts")})
    assert done.returncode == 0, done.stdout + done.stderr


def test_every_metric_of_the_sources_is_listed():
    """The generator finds only the metrics that its servers show, so a new one may need a setting there."""
    sources = "".join((ROOT / name).read_text() for name in NAMES if re.fullmatch(r"src/.*(?<!_test)\.cc", name))
    metrics = set(re.findall(r'(?:gauge|counter|summary_seconds|per_group|add)\(\s*"(fluxkv_\w+)"', sources))
    listed = set(re.findall(r"^\| `(\w+)`", (ROOT / "docs/reference/metrics.md").read_text(), re.M))
    assert len(metrics) > 40 and metrics <= listed, metrics - listed


def test_bash_completes():
    """Types each line into an interactive bash, in which the programs only print their arguments."""
    lines = {
        "fluxkv ser\t--listen-r\t": "server --listen-resp",
        "fluxkv server --engine r\t": "server --engine rocksdb",
        "fluxkv server --fsync=e\t": "server --fsync=everysec",
        "fluxkv server --config se\t": "server --config settings.yaml",
        "fluxkv server --name se\t": "server --name se",
        "fluxkv gateway --cache\t": "gateway --cache-bytes",
        "fluxkv gateway --eng\t": "gateway --eng",
        "fluxctl no\tdr\tn2 --y\t": "node drain n2 --yes",
        "fluxctl --endpoints 127.0.0.1:1 --user node sh\tsp\t": "--endpoints 127.0.0.1:1 --user node shard split",
        "fluxctl --user=node sh\t": "--user=node shard",
        "fluxctl status --out\tj\t": "status --output json",
        "fluxctl balance l\t": "balance load",
        "fluxctl wal dump se\t": "wal dump settings.yaml",
        "fluxctl get '$(touch x)]' --a\t": "get $(touch x)] --at",
    }
    script = "".join(f"source '{ROOT}/packaging/completion/{name}.bash'; {name}() {{ echo \"$*\"; }}\n"
                     for name in ("fluxkv", "fluxctl"))
    script += "touch settings.yaml\n" + "".join(f"{line}\n" for line in lines)
    environment = {"PATH": os.environ["PATH"], "TERM": "dumb", "HISTFILE": "", "INPUTRC": os.devnull}
    with tempfile.TemporaryDirectory(prefix="fluxkv-completion-") as folder:
        done = subprocess.run(["bash", "--norc", "-i"], input=script, cwd=folder, env=environment,
                              capture_output=True, text=True, timeout=30, start_new_session=True)
        assert os.listdir(folder) == ["settings.yaml"]
    assert done.stdout.splitlines() == list(lines.values()), (done.stdout, done.stderr)


def prose(path):
    return re.sub(r"^```.*?^```", "", path.read_text(), flags=re.M | re.S)


def anchors(path):
    headings = re.findall(r"^#+ (.*)", prose(path), re.M)
    return {re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings}


def test_links_lead_somewhere():
    broken, linked = [], set()
    for name in (name for name in NAMES if name.endswith(".md")):
        page = ROOT / name
        for link in re.findall(r"\]\((?!\w+://)([^)\s]+)\)", re.sub(r"`[^`\n]*`", "", prose(page))):
            file, _, anchor = link.partition("#")
            target = (page.parent / file).resolve() if file else page
            if file:
                linked.add(target)
            if not target.exists() or anchor and anchor not in anchors(target):
                broken.append(f"{name}: {link}")
    assert not broken, "\n".join(broken)
    orphans = [page for page in (ROOT / "docs").rglob("*.md") if not {page, page.parent} & linked]
    assert not orphans, f"no page links to {orphans}"


test_generated_files_are_current.quick = True
test_links_lead_somewhere.quick = True
