"""Usage: applications.py PORT PORT PORT. Prints a line for each library."""
import sys
import threading
import traceback
from concurrent.futures import ThreadPoolExecutor

import beaker.session
import cachelib
import celery
import celery.contrib.testing.worker
import dogpile.cache
import flask
import flask_session
import limits
import redis
from django.conf import settings
from django.core.cache import caches

URLS = [f"redis://127.0.0.1:{port}" for port in sys.argv[1:]]
CLIENTS = [redis.Redis.from_url(url) for url in URLS]
settings.configure(CACHES={url: {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": url} for url in URLS})


def race(things, count, task):
    """Runs `count` tasks on several threads, each with the next of the things."""
    with ThreadPoolExecutor(6) as pool:
        return list(pool.map(task, (things[i % len(things)] for i in range(count))))


def check_redis_py():
    def add_under_lock(client):
        with client.lock("py:lock", timeout=60, sleep=0.005) as lock:
            count = int(client.get("py:count") or 0)
            lock.extend(10)
            client.set("py:count", count + 1)

    def add_watched(pipeline):
        count = int(pipeline.get("py:count"))
        pipeline.multi()
        pipeline.set("py:count", count + 1)

    race(CLIENTS, 15, add_under_lock)
    race(CLIENTS, 15, lambda client: client.transaction(add_watched, "py:count"))
    assert CLIENTS[0].get("py:count") == b"30"


def check_celery():
    """The result backend. job_queues.py checks the broker."""
    back, front = (celery.Celery(broker="memory://", backend=url) for url in URLS[:2])
    back.conf.broker_transport_options = {"polling_interval": 0.02}

    sent = threading.Event()

    @back.task(name="divide")
    def divide(a, b):
        assert sent.wait(20)  # the caller subscribes to the result when it sends the task
        return a / b

    with celery.contrib.testing.worker.start_worker(back, perform_ping_check=False, loglevel="critical"):
        good, bad = front.send_task("divide", (6, 3)), front.send_task("divide", (1, 0))
        sent.set()
        assert good.get(timeout=20) == 2
        assert isinstance(bad.get(timeout=20, propagate=False), ZeroDivisionError)
    assert CLIENTS[2].ttl(f"celery-task-meta-{good.id}") > 0


def check_beaker():
    def open_session(url, name=None):
        return beaker.session.Session({}, id=name, type="ext:redis", url=url, use_cookies=False, timeout=600)

    first = open_session(URLS[0])
    first["cart"] = ["tea"]
    first.save()
    second = open_session(URLS[1], first.id)
    assert second.pop("cart") == ["tea"]
    second.save()
    assert "cart" not in open_session(URLS[2], first.id)


def check_django_redis():
    a, b, c = (caches[url] for url in URLS)
    a.set_many({"hits:1": 0, "hits:2": 0}, 600)
    assert sorted(race([a, b, c], 30, lambda cache: cache.incr("hits:1"))) == list(range(1, 31))
    assert 0 < b.ttl("hits:1") <= 600
    assert c.delete_pattern("hits:*") == 2 and a.get("hits:1") is None


def check_flask_session():
    def count_views():
        flask.session["views"] = flask.session.get("views", 0) + 1
        return str(flask.session["views"])

    cookie = ""
    for views, client in enumerate(CLIENTS, 1):
        app = flask.Flask("site")
        app.config.update(SESSION_TYPE="redis", SESSION_REDIS=client)
        flask_session.Session(app)
        app.get("/")(count_views)
        response = app.test_client(use_cookies=False).get("/", headers={"Cookie": cookie})
        cookie = response.headers["Set-Cookie"].split(";")[0]
        assert response.text == str(views)


def check_limits():
    storages = [limits.storage.storage_from_string(url) for url in URLS]
    limit = limits.parse("20/hour")
    for strategy in (limits.strategies.FixedWindowRateLimiter, limits.strategies.MovingWindowRateLimiter):
        limiters, user = [strategy(storage) for storage in storages], strategy.__name__
        assert sum(race(limiters, 60, lambda limiter: limiter.hit(limit, user))) == 20
        limiters[0].clear(limit, user)
        assert limiters[1].hit(limit, user)


def check_dogpile_cache():
    arguments = {"distributed_lock": True, "thread_local_lock": False, "lock_sleep": 0.005}
    regions = [dogpile.cache.make_region().configure("dogpile.cache.redis", arguments={"url": url, **arguments})
               for url in URLS]
    computed, callers = [], threading.Semaphore(0)

    def compute():
        computed.append(1)
        for _ in range(6):  # the value is missing until all callers have come
            assert callers.acquire(timeout=20)
        return 42

    def ask(region):
        callers.release()
        return region.get_or_create("dogpile", compute)

    assert race(regions, 6, ask) == [42] * 6
    assert len(computed) == 1


def check_cachelib():
    a, b, c = (cachelib.RedisCache(client, key_prefix="cachelib:") for client in CLIENTS)
    a.set_many({"n": 1, "page": ["x"]})
    assert b.get_many("n", "page") == [1, ["x"]] and not b.add("n", 7)
    assert c.clear() and not a.has("n")


def passes(name, check):
    try:
        check()
    except Exception:
        print("FAILED", name, traceback.format_exc())
        return False
    print("ok", name)
    return True


CHECKS = {name.removeprefix("check_"): check for name, check in globals().items() if name.startswith("check_")}
sys.exit(not all([passes(name, check) for name, check in CHECKS.items()]))
