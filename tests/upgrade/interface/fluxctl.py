"""The output of fluxctl: JSON fields, and the headings of tables."""
import re

from .fields import fields_in_text

# The words after a colon are arguments that the list leaves out.
READS = ["status", "node list", "group list", "shard list", "shard hot", "keyspace list", "plan list", "plan show: 1",
         "plan limits", "config show", "config history", "get: color", "scan: color --values"]
READS_SINCE_1 = ["slow", "stream list", "history: e1 -k events", "watch: -k events --from 0 --count 30"]
CHANGES = ["del: color", "keyspace create: other --shards 1",
           "keyspace drop: other --yes", "balance: off", "group auto: off", "transfer-leader",
           "verify: --seconds 0.3 --quiet", "bench: --seconds 0.3 --warmup 0 --key-space 10 --quiet"]


def gather(cluster):
    reads = READS + ([] if cluster.release.is_version_0 else READS_SINCE_1)
    for node in cluster.nodes:  # only leaders report their peers
        yield from fields_in_text("fluxctl status", cluster.ctl("-o", "json", "status", through=[node]))
    for command in ["put: color red", *reads, *CHANGES]:
        yield from output_of(cluster, command, has_tables=command in reads)


def output_of(cluster, command, has_tables=True):
    """With `has_tables` the command runs twice."""
    source, words = "fluxctl " + command.partition(":")[0], command.replace(":", "", 1).split()
    yield from fields_in_text(source, cluster.ctl("-o", "json", *words))
    if has_tables:
        yield from tables(source, cluster.ctl(*words))


def tables(source, text):
    """Yields the headings, and a line for each table whose first row has no more columns than headings."""
    for head, row in re.findall(r"^([A-Z][^a-z\n]*  [^a-z\n]*)\n(.*)", text, re.M):
        headings = re.split(r"  +", head.strip())
        yield from (f"{source} heading {heading}" for heading in headings)
        if len(re.split(r"  +", row.strip())) <= len(headings):
            yield f"{source} table {headings[0]} has a heading for each column"
