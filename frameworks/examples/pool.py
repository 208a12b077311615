"""A pool of workers that follows the length of the list `jobs` in the Redis `queue`."""

import math
import socket

from meros import Change, Framework, Task

WORK = "trap 'stop=1' TERM; until [ $stop ]; do redis-cli -h queue lpop jobs; sleep 1; done"
WORKER = Task(WORK, image="redis", cpus=0.1, mem=32)

pool = Framework("pool")


@pool.every(seconds=2)
def follow_queue() -> None:
    with socket.create_connection(("queue", 6379), timeout=2) as redis:
        redis.sendall(b"LLEN jobs\r\n")
        length = int(redis.recv(100)[1:])
    pool.want("worker", WORKER, count=min(math.ceil(length / 100), 4))


@pool.on_change
def report(change: Change) -> None:
    print(change.task_id, change.state, change.message, flush=True)


pool.run()
