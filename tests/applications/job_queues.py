"""Usage: job_queues.py LIBRARY produce|work. See "Job queues" in README.md."""
import asyncio
import os
import sys

URL = os.environ["REDIS_URL"]


def finish(number):
    with open(os.environ["FINISHED_JOBS"], "a") as finished:
        finished.write(f"{number}\n")


def run_rq(is_producer):
    import redis
    import rq

    connection = redis.Redis.from_url(URL)
    queues = [rq.Queue(name, connection=connection) for name in ("high", "default")]
    if is_producer:
        for number in map(int, sys.stdin):
            queues[number % 2].enqueue("job_queues.finish", number)
    else:
        rq.Worker(queues, connection=connection).work()


def run_celery(is_producer):
    import celery

    app = celery.Celery(broker=URL, backend=URL)
    task = app.task(name="finish")(finish)
    if is_producer:
        for number in map(int, sys.stdin):
            task.delay(number)
    else:
        app.worker_main(["worker", "--concurrency", "2"])


def run_channels(is_producer):
    from channels_redis.core import RedisChannelLayer

    async def produce(layer):
        await layer.group_add("workers", "jobs")
        for number in map(int, sys.stdin):
            message = {"type": "job", "number": number}
            await (layer.group_send("workers", message) if number % 2 else layer.send("jobs", message))

    async def work(layer):
        while True:
            finish((await layer.receive("jobs"))["number"])

    asyncio.run((produce if is_producer else work)(RedisChannelLayer(hosts=[URL])))


if __name__ == "__main__":
    {"rq": run_rq, "celery": run_celery, "channels": run_channels}[sys.argv[1]](sys.argv[2] == "produce")
