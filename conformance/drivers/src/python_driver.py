# SPDX-License-Identifier: Apache-2.0
# Drives rocketmq-python-client, the gRPC client.
import asyncio
import os
import threading
import time
import traceback

from driver import callback, serve
from rocketmq import (ClientConfiguration, ConsumeResult, Credentials, FilterExpression, LitePushConsumer, Message, MessageListener,
                      Producer, PushConsumer, SimpleConsumer, TransactionChecker, TransactionResolution)
from rocketmq.grpc_protocol import FilterType
from rocketmq.v5.client.connection import RpcClient

producers = {}
consumers = {}


def configuration(command):
    credentials = Credentials(command.get("user"), command.get("password"))
    return ClientConfiguration(command["address"], credentials, command.get("namespace", ""), request_timeout=int(command["timeout"]) // 1000)


class Checker(TransactionChecker):
    def __init__(self, command):
        self.command = command

    def check(self, message):
        resolutions = {"commit": TransactionResolution.COMMIT, "rollback": TransactionResolution.ROLLBACK}
        return resolutions.get(callback("check", self.command, " ".join(message.keys)), TransactionResolution.TRANSACTION_RESOLUTION_UNSPECIFIED)


def startup(client):
    # If the first route arrives before the client has registered its callback, the client opens its Telemetry stream in this
    # thread. Without an event loop that fails, and the client starts without its settings.
    asyncio.set_event_loop(RpcClient.get_channel_io_loop())
    client.startup()


def start_producer(command):
    producer = Producer(configuration(command), (command["topic"],), checker=Checker(command), tls_enable="tls" in command)
    startup(producer)
    producers[command["name"]] = producer


def consume(command, m):
    return callback("consume", command, " ".join(m.keys), m.tag, m.properties.get("color"), m.body,
                    messageId=m.message_id, attempt=m.delivery_attempt, lite=m.lite_topic or "")


class Listener(MessageListener):
    def __init__(self, command):
        self.command = command

    def consume(self, m):
        return ConsumeResult.SUCCESS if consume(self.command, m) == "success" else ConsumeResult.FAILURE


def receive(command, consumer):
    while True:
        try:
            for m in consumer.receive(int(command["batch"]), int(command["invisible"]) // 1000) or []:
                result, _, invisible = consume(command, m).partition(" ")
                if invisible:
                    consumer.change_invisible_duration(m, int(invisible) // 1000)
                if result == "success":
                    consumer.ack(m)
        except Exception:
            traceback.print_exc()
            if "strict" in command:
                os._exit(1)
            time.sleep(1)


def new_consumer(command):
    expression = FilterExpression(command["sql"], FilterType.SQL) if "sql" in command else FilterExpression(command["tags"])
    subscriptions = {command["topic"]: expression}
    if command["kind"] == "simple":
        return SimpleConsumer(configuration(command), command["group"], subscriptions, await_duration=10, tls_enable="tls" in command)
    if command["kind"] == "lite":
        return LitePushConsumer(configuration(command), command["group"], command["topic"], Listener(command))
    return PushConsumer(configuration(command), command["group"], Listener(command), subscriptions, tls_enable="tls" in command)


def start_consumer(command):
    consumer = consumers[command["name"]] = new_consumer(command)
    startup(consumer)
    if command["kind"] in ("simple", "lite"):
        consumer._init_settings_event.wait()  # until then the lite quota is 0, and the Java Proxy fails a receive
    if command["kind"] == "simple":
        threading.Thread(target=receive, args=(command, consumer)).start()
    if "lite" in command:
        subscribe(command)


def subscribe(command):
    consumers[command["name"]].subscribe_lite(command["lite"])


def unsubscribe(command):
    consumers[command["name"]].unsubscribe_lite(command["lite"])


def new_message(command):
    message = Message()
    message.topic, message.tag, message.keys, message.body = command["topic"], command["tag"], command["key"], command["body"].encode()
    message.add_property("color", command["color"])
    if "shard" in command:
        message.message_group = command["shard"]
    if "due" in command:
        message.delivery_timestamp = int(command["due"])
    if "priority" in command:
        message.priority = int(command["priority"])
    if "lite" in command:
        message.lite_topic = command["lite"]
    return message


def send(command):
    producer, message = producers[command["name"]], new_message(command)
    transaction = producer.begin_transaction() if command["mode"] == "transaction" else None
    receipt = producer.send_async(message).result() if command["mode"] == "async" else producer.send(message, transaction)
    if command["mode"] == "recall":
        producer.recall_message(command["topic"], receipt.recall_handle)
    if transaction:
        outcome = callback("execute", command, command["key"])
        if outcome != "unknown":
            getattr(transaction, outcome)()
    return receipt.message_id


serve(producer=start_producer, consumer=start_consumer, send=send, subscribe=subscribe, unsubscribe=unsubscribe)
