"""A RocketMQ 5 gRPC application with default settings. Arguments and output are those of java/GrpcClient.java."""
import os
import sys
import threading
import time
import traceback
from concurrent.futures import ThreadPoolExecutor, as_completed

from rocketmq import (ClientConfiguration, ConsumeResult, Credentials, FilterExpression, Message, MessageListener,
                      Producer, PushConsumer, SimpleConsumer, TransactionChecker, TransactionResolution)

ENDPOINT, PREFIX, COUNT = sys.argv[1], sys.argv[2], int(sys.argv[3])
CONFIG = ClientConfiguration(ENDPOINT, Credentials())


def emit(*words):
    os.write(1, (" ".join(map(str, words)) + "\n").encode())


def topic(name):
    return f"{PREFIX}-{name}"


def message(name, body, **fields):
    result = Message()
    result.topic, result.body = topic(name), body.encode()
    for field, value in fields.items():
        setattr(result, field, value)
    return result


def consume(name, expected, handle):
    """Returns when `expected` distinct messages have been handled. A handler fails a message by returning False."""
    seen, done = set(), threading.Event()

    class Listener(MessageListener):
        def consume(self, view):
            body = view.body.decode()
            if handle(body, view) is False:
                return ConsumeResult.FAILURE
            seen.add(body)
            if len(seen) == expected:
                done.set()
            return ConsumeResult.SUCCESS

    PushConsumer(CONFIG, topic(name), Listener(), {topic(name): FilterExpression()}).startup()
    done.wait()


def normal():
    def handle(body, view):
        if body == "normal-3" and view.delivery_attempt == 1:
            return False
        emit("received", body, view.tag, next(iter(view.keys)), view.delivery_attempt)

    for at in range(COUNT):
        producer.send(message("normal", f"normal-{at}", tag=["even", "odd"][at % 2], keys=f"key-{at}"))
    consume("normal", COUNT, handle)
    simple = SimpleConsumer(CONFIG, topic("simple"), {topic("normal"): FilterExpression("even")}, 5)
    simple.startup()
    acknowledged = set()
    while len(acknowledged) < (COUNT + 1) // 2:
        for view in simple.receive(16, 20) or []:
            body = view.body.decode()
            if body == "normal-4" and view.delivery_attempt == 1:
                simple.change_invisible_duration(view, 10)
                continue
            simple.ack(view)
            emit("simple", body, view.delivery_attempt)
            acknowledged.add(body)


def ordered():
    for at in range(COUNT):
        producer.send(message("fifo", f"shard{at % 3} {at // 3}", message_group=f"shard{at % 3}"))
    consume("fifo", COUNT, lambda body, _: emit("ordered", body))


def delayed():
    due = int(time.time()) + 15
    receipt = producer.send(message("delay", "recalled", delivery_timestamp=due))
    producer.recall_message(topic("delay"), receipt.recall_handle)
    producer.send(message("delay", "delayed", delivery_timestamp=due + 1))
    consume("delay", 1, lambda body, _: emit(body, int((time.time() - due - 1) * 1000)))


def transactions():
    def begin(body):
        transaction = producer.begin_transaction()
        producer.send(message("transaction", body), transaction)
        return transaction

    begin("committed").commit()
    begin("rolled-back").rollback()
    begin("forgotten")
    consume("transaction", 2, lambda body, _: emit("settled", body))


class Checker(TransactionChecker):
    def check(self, view):
        emit("checked", view.body.decode())
        return TransactionResolution.COMMIT


# The consumers are not shut down, because that waits for their long polls.
try:
    producer = Producer(CONFIG, tuple(map(topic, ["normal", "fifo", "delay", "transaction"])), checker=Checker())
    producer.startup()
    pool = ThreadPoolExecutor(4)
    for step in as_completed([pool.submit(step) for step in (normal, ordered, delayed, transactions)]):
        step.result()
    os._exit(0)
except Exception:
    traceback.print_exc()
    os._exit(1)
