# Sends a pipeline and, with mode cp, a transaction. Usage: pipeline.py PORT MODE
# Then it writes until it is killed, and prints a line for each success.
import sys
import time

import redis

port, mode = int(sys.argv[1]), sys.argv[2]
client = redis.Redis(port=port, decode_responses=True)

pipeline = client.pipeline(transaction=False)
for i in range(1000):
    pipeline.set(f"pipeline {i}", i)
for i in range(1000):
    pipeline.get(f"pipeline {i}")
replies = pipeline.execute()
assert replies == [True] * 1000 + [str(i) for i in range(1000)], replies[:3]

if mode == "cp":
    transaction = client.pipeline()  # the default: MULTI and EXEC
    replies = transaction.set("k", 1).incr("k").execute()
    assert replies == [True, 2], replies

while True:
    try:
        if mode == "cp":
            client.pipeline().incr("x").incr("y").execute()
        else:
            client.set("x", 1)
            assert client.get("x") == "1"
        print("done", flush=True)
    except redis.RedisError as error:
        print(error, file=sys.stderr)
        time.sleep(0.01)
