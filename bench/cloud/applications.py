"""Usage: applications.py APPLICATION PORT RATE SECONDS

Requests arrive at random, RATE a second on average, whether or not earlier ones are done. Prints JSON: how many were
done in a second, and the milliseconds from each arrival to its end.
"""
import concurrent.futures
import contextlib
import importlib
import json
import os
import random
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

USERS = 1000
THREADS = 8
WARM_UP_SECONDS = 1
Serve = Callable[[], object]


@contextlib.contextmanager
def django_sessions(url: str) -> Iterator[Serve]:
    importlib.import_module("django.conf").settings.configure(
        SECRET_KEY="bench", CACHES={"default": {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": url}})
    store = importlib.import_module("django.contrib.sessions.backends.cache").SessionStore
    keys: list[str | None] = [None] * USERS

    def view() -> None:
        user = random.randrange(USERS)
        session = store(keys[user])
        session["views"] = session.get("views", 0) + 1
        session.save()
        keys[user] = session.session_key
    yield view


def double(number: int) -> int:
    return 2 * number


def celery_app(url: str) -> Any:
    app = importlib.import_module("celery").Celery(broker=url, backend=url)
    app.task(name="double")(double)
    return app


@contextlib.contextmanager
def celery(url: str) -> Iterator[Serve]:
    """A request sends a task and waits for its result. Celery's results are not safe among threads."""
    own = threading.local()

    def call() -> None:
        own.app = getattr(own, "app", None) or celery_app(url)
        assert own.app.send_task("double", [21]).get(timeout=60) == 42
    with subprocess.Popen([sys.executable, __file__, "worker", url], stdout=subprocess.DEVNULL,
                          env=os.environ | {"C_FORCE_ROOT": "1", "PYTHONWARNINGS": "ignore"}) as worker:
        try:
            call()
            yield call
        finally:
            worker.terminate()


def drive(serve: Serve, rate: float, seconds: float) -> dict[str, object]:
    def arrive(due: float) -> tuple[float, float]:
        serve()
        return due, time.monotonic()
    due = time.monotonic()
    first, last = due + WARM_UP_SECONDS, due + WARM_UP_SECONDS + seconds
    requests = []
    with concurrent.futures.ThreadPoolExecutor(THREADS) as pool:
        while (due := due + random.expovariate(rate)) < last:
            time.sleep(max(due - time.monotonic(), 0))
            requests.append(pool.submit(arrive, due))
    times = [request.result() for request in requests]
    return {"rate": sum(first <= end < last for _, end in times) / seconds,
            "waits": [(end - due) * 1000 for due, end in times if due >= first]}


def main(name: str, *arguments: str) -> None:
    if name == "worker":
        celery_app(arguments[0]).worker_main(["worker", "--concurrency", "2", "--without-mingle"])
        return
    port, rate, seconds = arguments
    with {"django": django_sessions, "celery": celery}[name](f"redis://127.0.0.1:{port}") as serve:
        print(json.dumps(drive(serve, float(rate), float(seconds))))


if __name__ == "__main__":
    main(*sys.argv[1:])
