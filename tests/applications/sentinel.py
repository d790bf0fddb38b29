"""Usage: sentinel.py redis-py PORT.... See "Sentinel" in README.md."""
import os
import sys
import time

import redis
from redis.sentinel import Sentinel

library, *ports = sys.argv[1:]
login = {"password": os.environ.get("REDIS_PASSWORD")}
sentinel = Sentinel([("127.0.0.1", int(port)) for port in ports], min_other_sentinels=2, sentinel_kwargs=login, **login)
master = sentinel.master_for(os.environ["MASTER_NAME"])


def store(word):
    while True:
        try:
            master.sadd(library, word)
            return master.info("server")["tcp_port"]
        except redis.RedisError as error:
            print(repr(error), file=sys.stderr)
            time.sleep(0.05)


for line in sys.stdin:
    print(store(line.strip()), flush=True)
